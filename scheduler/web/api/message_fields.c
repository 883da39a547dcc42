#include "scheduler/web/api/message_fields.h"

#include "common/check.h"

/* A row does not name its struct, so each table lies in a function with a variable of that type. */
#define AT(member) offsetof(__typeof__(*self), member)
#define ROW_F(kind, name) {#name, FIELD_##kind, AT(name), 0, nullptr},
#define ROW_L(type, name) {#name, FIELD_LIST, AT(name), AT(name##_count), fields_##type},
#define ROW_M(type, name) {#name, FIELD_NESTED, AT(name), 0, fields_##type},
#define TABLE(type, camel)                                                                         \
    __attribute__((unused)) static const struct message_fields *fields_##type(void)                \
    {                                                                                              \
        const struct type *self = nullptr;                                                         \
        static const struct message_field each[] = {                                               \
            FIELDS_##type(ROW_F, ROW_L, ROW_M){.name = nullptr}};                                  \
        static const struct message_fields all = {#camel, sizeof *self, each};                     \
        return &all;                                                                               \
    }
#define TABLE_OF_MESSAGE(type, camel, upper) TABLE(type, camel)

PARTS(TABLE)
MESSAGES(TABLE_OF_MESSAGE)

const struct message_fields *message_fields_of(enum message_type type)
{
#define ROW(name, camel, upper) [MESSAGE_##upper] = fields_##name,
    static const struct message_fields *(*const tables[MESSAGE_TYPE_COUNT_])(void) = {
        MESSAGES(ROW)};
#undef ROW
    CHECK(type > MESSAGE_NONE && type < MESSAGE_TYPE_COUNT_);
    return tables[type]();
}
