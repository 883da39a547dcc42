#include "cli/common/lines.h"

#include "common/text_file.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

enum { READ_BYTES = 256 << 10 };

void lines_close(struct lines *l)
{
    buffer_close(&l->read);
}

/* A whole line of what is read already. */
static bool lines_cut(struct lines *l, struct bytes *line)
{
    uint8_t *from = l->read.data + l->at;
    size_t rest = l->read.size - l->at;
    const uint8_t *end =
        rest > l->searched ? memchr(from + l->searched, '\n', rest - l->searched) : nullptr;
    if (end == nullptr && (!l->ended || rest == 0)) {
        l->searched = rest;
        return false;
    }
    size_t size = end != nullptr ? (size_t)(end - from) : rest;
    l->at += size + (end != nullptr);
    l->bytes += size + (end != nullptr);
    l->searched = 0;
    *line = l->number == 0 ? text_file_skip_utf8_mark(bytes_of(from, size)) : bytes_of(from, size);
    line->size -= line->size > 0 && line->data[line->size - 1] == '\r';
    l->number++;
    return true;
}

/* UTF-16, as PowerShell's > writes it, has other line ends. */
static bool is_utf16(const struct lines *l)
{
    const struct bytes rest = bytes_of(l->read.data + l->at, l->read.size - l->at);
    return l->number == 0 && text_file_mark(rest) == TEXT_MARK_UTF16;
}

/* False when nothing can be read now. */
static bool lines_readable(const struct lines *l, bool wait)
{
    struct pollfd p = {.fd = l->fd, .events = POLLIN};
    int got = poll(&p, 1, wait ? -1 : 0);
    return got > 0 || (got < 0 && errno != EINTR);
}

static struct status lines_read(struct lines *l, struct errmsg *msg)
{
    if (!l->peeking) {
        buffer_consume(&l->read, l->at);
        l->at = 0;
    }
    TRY(buffer_reserve(&l->read, READ_BYTES));
    ssize_t got = read(l->fd, l->read.data + l->read.size, READ_BYTES);
    if (got < 0 && errno != EINTR && errno != EAGAIN) {
        return status_fail(msg, status_from_errno(errno), "standard input: %s", strerror(errno));
    }
    l->read.size += got > 0 ? (size_t)got : 0;
    l->ended = got == 0;
    return status_ok();
}

enum lines_next lines_take(struct lines *l, bool wait, struct bytes *line, struct status *failed,
                           struct errmsg *msg)
{
    while (!lines_cut(l, line)) {
        if (l->ended) {
            return LINES_END;
        }
        if (l->read.size - l->at > l->line_bytes_max) {
            *failed = status_fail(msg, STATUS_INVALID, "line %" PRIu64 " has more than %zu bytes",
                                  l->number + 1, l->line_bytes_max);
            return LINES_FAILED;
        }
        if (!lines_readable(l, wait)) {
            return LINES_LATER;
        }
        struct status s = lines_read(l, msg);
        if (status_is_ok(s) && is_utf16(l)) {
            s = status_fail(
                msg, STATUS_INVALID,
                "standard input is UTF-16; convert it to UTF-8 with iconv -f UTF-16 -t UTF-8");
        }
        if (!status_is_ok(s)) {
            *failed = s;
            return LINES_FAILED;
        }
    }
    if (line->size > l->line_bytes_max) {
        *failed = status_fail(msg, STATUS_INVALID, "line %" PRIu64 " has more than %zu bytes",
                              l->number, l->line_bytes_max);
        return LINES_FAILED;
    }
    return LINES_LINE;
}

enum lines_next lines_peek(struct lines *l, size_t skipped, struct bytes *line,
                           struct status *failed, struct errmsg *msg)
{
    struct lines ahead = *l;
    enum lines_next next = LINES_LINE;
    ahead.peeking = true;
    for (size_t i = 0; i <= skipped && next == LINES_LINE; i++) {
        next = lines_take(&ahead, false, line, failed, msg);
    }
    l->read = ahead.read;
    l->ended = ahead.ended;
    return next;
}
