#include "agent/runners/http/request_body.h"

#include "common/runner/upload.h"

#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

void request_body_init(struct request_body *b, const struct runner_frame *invoke)
{
    static const char header[] = "\r\n" UPLOAD_CHUNKED_HEADER;
    const struct bytes head = invoke->data;
    *b = (struct request_body){.follows = runner_flags_are_upload(invoke->flags)};
    b->chunked = b->follows && head.size > 0 &&
                 memmem(head.data, head.size, header, strlen(header)) != nullptr;
}

void request_body_close(struct request_body *b)
{
    buffer_close(&b->pending);
    *b = (struct request_body){};
}

struct status request_body_add(struct request_body *b, const struct runner_frame *item)
{
    const struct bytes data = item->data;
    if (b->ended) {
        return status_ok();
    }
    if ((item->status & RUNNER_KIND_MASK) == ITEM_KIND_END) {
        TRY(b->chunked ? buffer_printf(&b->pending, "0\r\n\r\n") : status_ok());
        b->ended = true;
        return status_ok();
    }
    if (!b->chunked || data.size == 0) { /* An empty chunk would end the body. */
        return buffer_append(&b->pending, data.data, data.size);
    }
    TRY(buffer_printf(&b->pending, "%zx\r\n", data.size));
    TRY(buffer_append(&b->pending, data.data, data.size));
    return buffer_append(&b->pending, "\r\n", 2);
}

bool request_body_write(struct request_body *b, int fd)
{
    while (b->written < b->pending.size) {
        const ssize_t n = write(fd, b->pending.data + b->written, b->pending.size - b->written);
        if (n < 0) {
            return false;
        }
        b->written += (size_t)n;
    }
    b->pending.size = b->written = 0;
    return true;
}

void request_body_abort(const struct request_body *b, int fd)
{
    const struct linger reset = {.l_onoff = 1};
    if (fd >= 0 && b->follows && (!b->ended || b->pending.size > 0)) {
        (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    }
}
