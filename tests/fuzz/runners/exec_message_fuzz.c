/* Requests to skep-exec-runner, and its responses. What decodes can be encoded and decoded
 * again. The input is also read as a stream of files. */
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/runner/copy_stream.h"
#include "common/runner/exec_message.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void stream_read(struct bytes stream)
{
    uint8_t head[COPY_HEAD_BYTES_MAX];
    struct copy_entry entry;
    AUTO_CLOSE int fd = file_in_memory("stream", stream);
    CHECK(lseek(fd, 0, SEEK_SET) == 0);
    while (status_is_ok(copy_stream_read(fd, head, &entry, nullptr))) {
        CHECK(strlen(entry.name) + strlen(entry.link) < sizeof head);
        CHECK(entry.size <= INT64_MAX && entry.seconds >= 0);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena a = {};
    struct buffer again = {};
    struct exec_message m, back;
    struct errmsg msg = {.text = ""};
    if (status_is_ok(exec_message_decode(bytes_of(data, size), &a, &m, &msg))) {
        CHECK(m.out_size <= m.data.size);
        CHECK_IMPLIES(m.arg.count > 0, m.arg.items[m.arg.count] == nullptr);
        CHECK(status_is_ok(exec_message_encode(&m, &again)));
        CHECK(status_is_ok(exec_message_decode(bytes_of(again.data, again.size), &a, &back, &msg)));
        CHECK(bytes_equal(m.data, back.data) && strcmp(m.path, back.path) == 0);
        CHECK(m.arg.count == back.arg.count && m.env.count == back.env.count && m.in == back.in);
    } else {
        CHECK(msg.text[0] != '\0');
    }
    stream_read(bytes_of(data, size));
    buffer_close(&again);
    arena_close(&a);
    return 0;
}
