/* Requests to skep-exec-runner, and its responses. What decodes can be encoded and decoded
 * again. */
#include "common/check.h"
#include "common/runner/exec_message.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena a = {0};
    struct buffer again = {0};
    struct exec_message m, back;
    struct errmsg msg = {.text = ""};
    if (status_is_ok(exec_message_decode(bytes_of(data, size), &a, &m, &msg))) {
        CHECK(m.out_size <= m.data.size);
        CHECK_IMPLIES(m.arg.count > 0, m.arg.items[m.arg.count] == NULL);
        CHECK(status_is_ok(exec_message_encode(&m, &again)));
        CHECK(status_is_ok(exec_message_decode(bytes_of(again.data, again.size), &a, &back, &msg)));
        CHECK(bytes_equal(m.data, back.data) && strcmp(m.path, back.path) == 0);
        CHECK(m.arg.count == back.arg.count && m.env.count == back.env.count && m.in == back.in);
    } else {
        CHECK(msg.text[0] != '\0');
    }
    buffer_close(&again);
    arena_close(&a);
    return 0;
}
