/* A provider's output: whatever the decoder accepts is within the bounds, and safe to log. */
#include "cli/pool/provider.h"
#include "common/check.h"
#include "common/utf8.h"

#include <stdcountof.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void line_check(const char *text, size_t max)
{
    CHECK(strlen(text) <= max);
    for (size_t size; *text != '\0'; text += size) {
        size = utf8_size(text);
        CHECK(size > 0 && (uint8_t)*text >= ' ' && *text != 0x7F);
    }
}

static void answer_check(const struct provider_answer *a, enum provider_action action)
{
    line_check(a->error, strlen("capacity"));
    line_check(a->id, PROVIDER_ID_BYTES_MAX);
    line_check(a->message, PROVIDER_MESSAGE_BYTES_MAX);
    CHECK(a->retry_after_s <= PROVIDER_RETRY_AFTER_S_MAX);
    CHECK(a->machines_count <=
          (action == PROVIDER_LIST && a->error[0] == '\0' ? PROVIDER_MACHINES_MAX : 0));
    for (size_t i = 0; i < a->machines_count; i++) {
        const struct provider_machine *m = &a->machines[i];
        line_check(m->name, NAME_BYTES_MAX);
        CHECK(m->name[0] != '\0' && strchr(m->name, ' ') == nullptr && m->state != nullptr);
        line_check(m->id, PROVIDER_ID_BYTES_MAX);
        line_check(m->message, PROVIDER_MESSAGE_BYTES_MAX);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const enum provider_action actions[] = {PROVIDER_ADD, PROVIDER_LIST};
    for (size_t i = 0; i < countof(actions); i++) {
        struct arena a = {};
        struct provider_answer answer;
        struct errmsg msg = {.text = ""};
        if (status_is_ok(
                provider_answer_decode(bytes_of(data, size), actions[i], &a, &answer, &msg))) {
            answer_check(&answer, actions[i]);
        } else {
            CHECK(msg.text[0] != '\0');
        }
        arena_close(&a);
    }
    return 0;
}
