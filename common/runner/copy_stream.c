#include "common/runner/copy_stream.h"

#include "common/file.h"
#include "common/runner/exec_message.h"

#include <endian.h>
#include <string.h>
#include <sys/stat.h>

struct status copy_stream_put(struct buffer *out, const struct copy_entry *entry)
{
    const struct exec_message m = {.path = entry->name,
                                   .mode = entry->mode,
                                   .size = S_ISREG(entry->mode) ? entry->size : 0,
                                   .seconds = entry->seconds > 0 ? (uint64_t)entry->seconds : 0,
                                   .from = entry->link};
    const size_t start = out->size;
    uint32_t size = 0;
    TRY(buffer_append(out, &size, sizeof size));
    TRY(exec_message_encode(&m, out));
    size = htole32((uint32_t)(out->size - start - sizeof size));
    memcpy(out->data + start, &size, sizeof size);
    return status_ok();
}

struct status copy_stream_read(int fd, uint8_t head[static COPY_HEAD_BYTES_MAX],
                               struct copy_entry *out, struct errmsg *msg)
{
    uint32_t size = 0;
    const ssize_t got = file_read(fd, &size, sizeof size);
    if (got == 0) {
        return status_of(STATUS_NOT_FOUND);
    }
    size = le32toh(size);
    if (got != (ssize_t)sizeof size || size > COPY_HEAD_BYTES_MAX ||
        file_read(fd, head, size) != (ssize_t)size) {
        return status_fail(msg, STATUS_INVALID, "the stream of files is damaged");
    }
    struct arena lists = {};
    struct exec_message m;
    const struct status s = exec_message_decode(bytes_of(head, size), &lists, &m, msg);
    arena_close(&lists);
    TRY(s);
    if (!S_ISREG(m.mode) && !S_ISDIR(m.mode) && !S_ISLNK(m.mode)) {
        return status_fail(msg, STATUS_INVALID, "%.200s is not a file, directory or link", m.path);
    }
    *out = (struct copy_entry){m.path, (uint32_t)m.mode, m.size, (int64_t)m.seconds, m.from};
    return status_ok();
}
