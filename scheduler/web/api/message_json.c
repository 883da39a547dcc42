#include "scheduler/web/api/message_json.h"

#include "common/percent.h"
#include "common/units.h"
#include "scheduler/web/api/params.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { KEY_BYTES = 64, NUMBER_BYTES = 24, PARAMETERS_MAX = 64 };
enum { BODY_OFFSET = offsetof(struct message, query) }; /* as of every member of the union */

static char id_prefix_of(const struct message_field *f)
{
    return strcmp(f->name, "instance") == 0 ? INSTANCE_PREFIX : INVOCATION_PREFIX;
}

static struct status nomem(struct errmsg *msg)
{
    return status_fail(msg, STATUS_NOMEM, "out of memory");
}

/* ---- Reading ---- */

static bool is_text(const struct json_in *value)
{
    return value->kind == JSON_IN_STRING &&
           strlen((const char *)value->text.data) == value->text.size;
}

/* NULL: the key names no field. */
static const struct message_field *field_find(const struct message_fields *all,
                                              const struct json_in *member)
{
    for (const struct message_field *f = all->each; f->name != nullptr; f++) {
        char coded[KEY_BYTES];
        (void)snprintf(coded, sizeof coded, "%s" MESSAGE_JSON_BASE64, f->name);
        if (json_in_is(member, f->name) || (f->kind == FIELD_BYTES && json_in_is(member, coded))) {
            return f;
        }
    }
    return nullptr;
}

static struct status key_refuse(const struct json_in *member, const char *known, struct errmsg *msg)
{
    char quoted[QUOTE_STRING_BYTES];
    text_quote((const char *)member->key.data, member->key.size, quoted);
    return status_fail(msg, STATUS_INVALID, "unexpected key \"%s\"; allowed, once each: %s", quoted,
                       known[0] != '\0' ? known : "none");
}

static struct status field_refuse(const struct message_field *first, const struct json_in *member,
                                  struct errmsg *msg)
{
    char known[ERRMSG_BYTES_MAX] = "";
    size_t used = 0;
    for (const struct message_field *f = first; f->name != nullptr && used < sizeof known; f++) {
        used += (size_t)snprintf(known + used, sizeof known - used, "%s%s", used == 0 ? "" : ", ",
                                 f->name);
    }
    return key_refuse(member, known, msg);
}

static struct status number_read(const struct message_field *f, const struct json_in *value,
                                 void *to, struct errmsg *msg)
{
    const uint64_t max = f->kind == FIELD_U32 ? UINT32_MAX : UINT64_MAX;
    if (value->kind != JSON_IN_WHOLE || value->number > max) {
        return status_fail(msg, STATUS_INVALID, "a whole number up to %" PRIu64 " is expected",
                           max);
    }
    if (f->kind == FIELD_U32) {
        *(uint32_t *)to = (uint32_t)value->number;
    } else {
        *(uint64_t *)to = value->number;
    }
    return status_ok();
}

static struct status scalar_read(const struct message_field *f, const struct json_in *value,
                                 struct arena *a, void *to, struct errmsg *msg)
{
    if (f->kind == FIELD_U32 || f->kind == FIELD_U64) {
        return number_read(f, value, to, msg);
    }
    if (f->kind == FIELD_BOOL) {
        *(bool *)to = value->number != 0;
        return value->kind == JSON_IN_BOOL
                   ? status_ok()
                   : status_fail(msg, STATUS_INVALID, "true or false is expected");
    }
    if (f->kind == FIELD_BYTES && value->kind == JSON_IN_STRING) {
        *(struct bytes *)to = value->text;
        return json_in_is(value, f->name) ? status_ok() : json_in_base64(value, a, to, msg);
    }
    if (!is_text(value)) {
        return status_fail(msg, STATUS_INVALID, "a string%s is expected",
                           f->kind == FIELD_BYTES ? "" : " without NUL");
    }
    const char *text = (const char *)value->text.data;
    if (f->kind == FIELD_STR) {
        *(const char **)to = text;
        return status_ok();
    }
    return f->kind == FIELD_ID ? id_parse(text, id_prefix_of(f), to, msg)
                               : digest_parse(text, to, msg);
}

static struct status object_read(const struct message_fields *all, const struct json_in *object,
                                 struct arena *a, char *to, struct errmsg *msg);

static struct status nested_read(const struct message_field *f, const struct json_in *value,
                                 struct arena *a, char *to, struct errmsg *msg)
{
    const struct message_fields *of = f->of();
    const bool list = f->kind == FIELD_LIST;
    if (list && value->kind != JSON_IN_LIST) {
        return status_fail(msg, STATUS_INVALID, "%s: a list is expected", f->name);
    }
    char *items = arena_zalloc(a, list ? value->count + 1 : 1, of->bytes);
    if (items == nullptr) {
        return nomem(msg);
    }
    memcpy(to + f->offset, (const void *)&items, sizeof items);
    if (!list) {
        return status_prefix(msg, object_read(of, value, a, items, msg), "%s", f->name);
    }
    size_t count = 0;
    for (const struct json_in *k = value->first; k != nullptr; k = k->next, count++) {
        TRY(status_prefix(msg, object_read(of, k, a, items + count * of->bytes, msg), "%s[%zu]",
                          f->name, count));
    }
    memcpy(to + f->count_offset, &count, sizeof count);
    return status_ok();
}

static bool is_given(const struct message_fields *all, const struct message_field *f,
                     const struct json_in *from, const struct json_in *until)
{
    while (from != until && field_find(all, from) != f) {
        from = from->next;
    }
    return from != until;
}

/* `to` is all zeros. */
static struct status object_read(const struct message_fields *all, const struct json_in *object,
                                 struct arena *a, char *to, struct errmsg *msg)
{
    if (object->kind != JSON_IN_OBJECT) {
        return status_fail(msg, STATUS_INVALID, "an object is expected");
    }
    for (const struct message_field *f = all->each; f->name != nullptr; f++) {
        if (f->kind == FIELD_STR) {
            *(const char **)(void *)(to + f->offset) = "";
        }
    }
    for (const struct json_in *k = object->first; k != nullptr; k = k->next) {
        const struct message_field *f = field_find(all, k);
        if (f == nullptr || is_given(all, f, object->first, k)) {
            return field_refuse(all->each, k, msg);
        }
        TRY(f->of != nullptr ? nested_read(f, k, a, to, msg)
                             : status_prefix(msg, scalar_read(f, k, a, to + f->offset, msg), "%s",
                                             (const char *)k->key.data));
    }
    for (const struct message_field *f = all->each; f->name != nullptr; f++) {
        if (f->kind == FIELD_NESTED && !is_given(all, f, object->first, nullptr)) {
            return status_fail(msg, STATUS_INVALID, "%s is missing", f->name);
        }
    }
    return status_ok();
}

struct status message_json_read(const struct json_in *object, enum message_type type,
                                struct arena *a, struct message *out, struct errmsg *msg)
{
    struct message m;
    memset(&m, 0, sizeof m);
    m.type = type;
    TRY(object_read(message_fields_of(type), object, a, (char *)&m + BODY_OFFSET, msg));
    *out = m;
    return status_ok();
}

/* ---- Queries ---- */

/* Turns NAME=VALUE, in place, into the member that a JSON body would have. */
static struct status parameter_read(char *name, struct json_in *out, struct errmsg *msg)
{
    const struct message_fields *query = message_fields_of(MESSAGE_QUERY);
    char *value = name + strcspn(name, "=");
    if (*value == '=') {
        *value++ = '\0';
    }
    *out = (struct json_in){
        .kind = JSON_IN_STRING, .key = bytes_of(name, 0), .text = bytes_of(value, 0)};
    if (!percent_decode(name, &out->key.size) || !percent_decode(value, &out->text.size)) {
        return status_fail(msg, STATUS_INVALID, "two digits must follow '%%'");
    }
    const struct message_field *f = field_find(query, out);
    if (f == nullptr || f == query->each) { /* The first field, `what`, is in the path. */
        return field_refuse(query->each + 1, out, msg);
    }
    if (f->kind == FIELD_BOOL && is_text(out) &&
        (strcmp(value, "true") == 0 || strcmp(value, "false") == 0)) {
        out->kind = JSON_IN_BOOL;
        out->number = value[0] == 't';
    } else if ((f->kind == FIELD_U32 || f->kind == FIELD_U64) &&
               json_in_whole(out->text, &out->number)) {
        out->kind = JSON_IN_WHOLE;
    }
    return status_ok();
}

struct status message_json_read_query(const char *text, const char *what, struct arena *a,
                                      struct message *out, struct errmsg *msg)
{
    struct json_in object = {.kind = JSON_IN_OBJECT}, **next = &object.first;
    char *copy = arena_text(a, text, strlen(text)), *rest = nullptr;
    if (copy == nullptr) {
        return nomem(msg);
    }
    /* Beyond PARAMETERS_MAX, one of them has been repeated. */
    for (char *name = strtok_r(copy, "&", &rest);
         name != nullptr && object.count++ < PARAMETERS_MAX; name = strtok_r(nullptr, "&", &rest)) {
        *next = arena_alloc(a, sizeof **next);
        TRY(*next == nullptr ? nomem(msg) : parameter_read(name, *next, msg));
        next = &(*next)->next;
    }
    TRY(message_json_read(&object, MESSAGE_QUERY, a, out, msg));
    out->query.what = what;
    return status_ok();
}

/* ---- Actions ---- */

struct message_arguments {
    const char *known; /* NULL: any */
    struct arena *arena;
    struct admin *admin;
};

/* False: the action has no such argument. *word: what sets it, if it is a flag; else empty. */
static bool argument_find(const char *known, struct bytes key, struct bytes *word)
{
    *word = bytes_of(nullptr, 0);
    for (const char *at = known; at != nullptr && *at != '\0'; at += strspn(at, " ")) {
        const size_t name = strcspn(at, "= "), whole = strcspn(at, " ");
        if (bytes_equal(bytes_of(at, name), key)) {
            *word = name < whole ? bytes_of(at + name + 1, whole - name - 1) : *word;
            return true;
        }
        at += whole;
    }
    return known == nullptr;
}

static struct status argument_put(const struct message_arguments *all, const char *key,
                                  struct bytes word, const struct json_in *value,
                                  struct errmsg *msg)
{
    char number[NUMBER_BYTES];
    struct bytes text = value->text;
    if (word.size > 0) {
        if (value->kind != JSON_IN_BOOL && !(is_text(value) && bytes_equal(text, word))) {
            return status_fail(msg, STATUS_INVALID, "true or false is expected");
        }
        text = value->kind == JSON_IN_BOOL && value->number == 0 ? bytes_of("", 0) : word;
    } else if (value->kind == JSON_IN_WHOLE) {
        text = bytes_of(number, (size_t)snprintf(number, sizeof number, "%" PRIu64, value->number));
    } else if (!is_text(value)) {
        return status_fail(msg, STATUS_INVALID,
                           "a string without NUL or a whole number is expected");
    }
    const char *copy = arena_text(all->arena, (const char *)text.data, text.size);
    all->admin->args[all->admin->args_count++] = (struct pair){.key = key, .value = copy};
    return copy == nullptr ? nomem(msg) : status_ok();
}

static struct status argument_read(const struct message_arguments *all,
                                   const struct json_in *member, struct errmsg *msg)
{
    const char *key = (const char *)member->key.data;
    char quoted[QUOTE_STRING_BYTES];
    struct bytes word;
    bool repeated = false;
    for (size_t i = 0; i < all->admin->args_count; i++) {
        repeated = repeated || strcmp(all->admin->args[i].key, key) == 0;
    }
    if (repeated || strlen(key) != member->key.size ||
        !argument_find(all->known, member->key, &word)) {
        return key_refuse(member, all->known != nullptr ? all->known : "any", msg);
    }
    /* Only actions that take any argument read one more than once. */
    const bool list = member->kind == JSON_IN_LIST && all->known == nullptr;
    text_quote(key, member->key.size, quoted);
    for (const struct json_in *k = list ? member->first : member; k != nullptr;
         k = list ? k->next : nullptr) {
        TRY(status_prefix(msg, argument_put(all, key, word, k, msg), "%s", quoted));
    }
    return status_ok();
}

static struct status arguments_read(const struct message_arguments *all,
                                    const struct json_in *object, struct errmsg *msg)
{
    if (object->kind != JSON_IN_OBJECT) {
        return status_fail(msg, STATUS_INVALID, "an object is expected");
    }
    size_t count = 1;
    for (const struct json_in *k = object->first; k != nullptr; k = k->next) {
        count += k->kind == JSON_IN_LIST ? k->count + 1 : 1;
    }
    all->admin->args = arena_zalloc(all->arena, count, sizeof *all->admin->args);
    for (const struct json_in *k = object->first; k != nullptr; k = k->next) {
        TRY(all->admin->args == nullptr ? nomem(msg) : argument_read(all, k, msg));
    }
    return status_ok();
}

struct status message_json_read_action(const struct json_in *object, const char *arguments,
                                       struct arena *a, struct admin *out, struct errmsg *msg)
{
    struct admin read = {.name = nullptr};
    const struct message_arguments all = {
        .known = arguments == nullptr || strcmp(arguments, "*") == 0 ? nullptr : arguments,
        .arena = a,
        .admin = &read};
    for (const struct json_in *k = object->first; k != nullptr; k = k->next) {
        if (json_in_is(k, "args") && read.args == nullptr) {
            TRY(status_prefix(msg, arguments_read(&all, k, msg), "args"));
        } else if (!json_in_is(k, "name") || read.name != nullptr) {
            return key_refuse(k, "name, args", msg);
        } else if (!is_text(k)) {
            return status_fail(msg, STATUS_INVALID, "name: a string without NUL is expected");
        } else {
            read.name = (const char *)k->text.data;
        }
    }
    read.name = read.name != nullptr ? read.name : "";
    *out = read;
    return status_ok();
}

/* ---- Writing ---- */

bool message_json_omits(const struct message_field *f)
{
    return strcmp(f->name, "code") == 0 || strcmp(f->name, "leader") == 0;
}

static void scalar_write(struct json_out *o, const struct message_field *f, const void *from)
{
    char text[DIGEST_STRING_BYTES];
    switch (f->kind) {
    case FIELD_U32:
        json_out_number(o, f->name, *(const uint32_t *)from);
        break;
    case FIELD_U64:
        json_out_number(o, f->name, *(const uint64_t *)from);
        break;
    case FIELD_BOOL:
        json_out_bool(o, f->name, *(const bool *)from);
        break;
    case FIELD_STR:
        json_out_text(o, f->name, *(const char *const *)from);
        break;
    case FIELD_BYTES:
        (void)snprintf(text, sizeof text, "%s" MESSAGE_JSON_BASE64, f->name);
        json_out_base64(o, text, *(const struct bytes *)from);
        break;
    case FIELD_ID:
        json_out_id(o, f->name, *(const struct id128 *)from, id_prefix_of(f));
        break;
    default:
        digest_format(from, text);
        json_out_text(o, f->name, text);
        break;
    }
}

static void object_write(struct json_out *o, const char *key, const struct message_fields *all,
                         const char *from)
{
    json_out_begin(o, key, '{');
    for (const struct message_field *f = all->each; f->name != nullptr; f++) {
        if (f->of == nullptr) {
            if (!message_json_omits(f)) {
                scalar_write(o, f, from + f->offset);
            }
            continue;
        }
        const char *items;
        size_t count;
        memcpy((void *)&items, from + f->offset, sizeof items);
        if (f->kind == FIELD_NESTED) {
            object_write(o, f->name, f->of(), items);
            continue;
        }
        memcpy(&count, from + f->count_offset, sizeof count);
        json_out_begin(o, f->name, '[');
        for (size_t i = 0; i < count; i++) {
            object_write(o, nullptr, f->of(), items + i * f->of()->bytes);
        }
        json_out_end(o, ']');
    }
    json_out_end(o, '}');
}

void message_json_write(struct json_out *o, const struct message *m)
{
    object_write(o, nullptr, message_fields_of(m->type), (const char *)m + BODY_OFFSET);
}
