/* A call whose items are written to a descriptor as they arrive. A slow reader of that descriptor
 * must not stop the loop, which keeps the connection alive: the items wait in a buffer, and the
 * credit is raised when the buffer is empty. A gateway gives the credit itself, as its response is
 * read, so there the loop does stop once the buffer is large. */
#include "cli/client/client_internal.h"

#include "proto/items.h"

#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <string.h>
#include <sys/stat.h>

enum { WRITE_TURN_MS = 20, UNWRITTEN_BYTES_MAX = 4 << 20 };

struct client_stream {
    int fd;
    size_t (*write)(const void *data, size_t size);
    size_t write_bytes_max; /* that cannot block once fd is writable */
    struct id128 invocation;
    struct item_flow flow;
    struct item_flow input;
    struct bytes unsent;    /* of the input */
    bool is_asked, is_sent; /* likewise */
    struct buffer unwritten;
    size_t written; /* of that buffer */
    struct status failure;
    struct errmsg why;
};

static void stream_fail(struct client *c, enum status_code code, const char *what, const char *why)
{
    struct client_stream *s = c->stream;
    if (status_is_ok(s->failure)) {
        s->failure = status_fail(&s->why, code, "%s: %s", what, why);
    }
    client_finish(c, s->failure);
}

bool client_stream_answer(struct client *c, const struct message *m)
{
    struct client_stream *s = c->stream;
    if (m->type == MESSAGE_CREDIT) {
        s->invocation = m->credit.invocation;
        s->is_asked = true;
        (void)item_flow_credit(&s->input, m->credit.until);
        (void)item_flow_extend(&s->input, m->credit.extra);
    } else if (m->type != MESSAGE_ITEMS) {
        const char *text, *leader;
        const enum status_code code = client_answer_status(m, &text, &leader).code;
        const uint64_t offset = m->type == MESSAGE_CALL_REPLY ? m->call_reply.offset : 0;
        if (code == STATUS_OK
                ? offset == s->flow.offset
                : code != STATUS_NOT_LEADER || (s->flow.offset == 0 && !s->is_asked)) {
            return false;
        }
        stream_fail(c, STATUS_UNKNOWN, "the stream broke off",
                    code == STATUS_OK ? "its last items were lost" : text);
    } else if (!items_take(&s->flow, &m->items)) {
        stream_fail(c, STATUS_UNKNOWN, "the stream broke off", "an item was lost");
    } else {
        s->invocation = m->items.invocation;
        s->flow.consumed = c->gateway != nullptr ? s->flow.offset : s->flow.consumed;
        for (size_t i = 0; i < m->items.items_count; i++) {
            const struct bytes data = m->items.items[i].data;
            if (!status_is_ok(buffer_append(&s->unwritten, data.data, data.size))) {
                stream_fail(c, STATUS_NOMEM, "the stream broke off", "out of memory");
                break;
            }
        }
    }
    return true;
}

/* Writes for about WRITE_TURN_MS at most. */
static void unwritten_write(struct client *c)
{
    struct client_stream *s = c->stream;
    const uint64_t until_us = client_now_us() + WRITE_TURN_MS * UINT64_C(1000);
    while (s->written < s->unwritten.size) {
        struct pollfd p = {.fd = s->fd, .events = POLLOUT};
        if (client_now_us() >= until_us || poll(&p, 1, WRITE_TURN_MS) <= 0) {
            return;
        }
        const size_t rest = s->unwritten.size - s->written;
        const size_t size = rest < s->write_bytes_max ? rest : s->write_bytes_max;
        if (s->write(s->unwritten.data + s->written, size) < size) {
            stream_fail(c, STATUS_IO, "write the output", strerror(errno));
            break;
        }
        s->written += size;
    }
    s->written = s->unwritten.size = 0;
}

static void credit_give(struct client *c)
{
    struct client_stream *s = c->stream;
    if (!c->waiting || c->single.to == nullptr || !item_flow_consume(&s->flow, s->flow.offset)) {
        return;
    }
    const struct message m = {
        .type = MESSAGE_CREDIT,
        .credit = {.invocation = s->invocation,
                   .until = item_flow_until(&s->flow),
                   .extra = item_flow_extend(&s->flow, STREAM_WINDOW_EXTRA_MAX)}};
    if (!status_is_ok(c->transport->send(c, c->single.to, &m))) {
        message_hub_drop(&c->hub, (size_t)(c->single.to - c->servers), "cannot send");
    }
}

static void input_send(struct client *c)
{
    struct client_stream *s = c->stream;
    while (c->waiting && c->single.to != nullptr && s->is_asked && !s->is_sent &&
           item_flow_is_open(&s->input)) {
        const size_t size = s->unsent.size < ITEM_DATA_MAX ? s->unsent.size : ITEM_DATA_MAX;
        struct stream_item item = {.kind = size > 0 ? ITEM_KIND_BYTES : ITEM_KIND_END,
                                   .data = bytes_of(s->unsent.data, size)};
        const struct message m = {.type = MESSAGE_ITEMS,
                                  .items = {.invocation = s->invocation,
                                            .offset = s->input.offset,
                                            .items = &item,
                                            .items_count = 1}};
        if (!status_is_ok(c->transport->send(c, c->single.to, &m))) {
            message_hub_drop(&c->hub, (size_t)(c->single.to - c->servers), "cannot send");
            return;
        }
        s->input.offset += item_cost(size);
        s->unsent = bytes_of(s->unsent.data + size, s->unsent.size - size);
        s->is_sent = size == 0;
    }
}

struct status client_call(struct client *c, const struct client_call *call, struct arena *a,
                          struct message *answer, struct errmsg *msg)
{
    struct stat info;
    const bool file = fstat(call->fd, &info) == 0 && S_ISREG(info.st_mode);
    struct client_stream s = {.unsent = call->input,
                              .is_sent = call->input.size == 0,
                              .fd = call->fd,
                              .write = call->write,
                              .write_bytes_max = file ? SSIZE_MAX : PIPE_BUF};
    c->stream = &s;
    c->answer_arena = a;
    c->answer = answer;
    c->each = nullptr;
    client_begin(c, call->message, call->timeout_ms);
    while (!c->finished || s.unwritten.size > 0) {
        if (c->gateway == nullptr || s.unwritten.size < UNWRITTEN_BYTES_MAX) {
            (void)uv_run(&c->loop, s.unwritten.size > 0 ? UV_RUN_NOWAIT : UV_RUN_ONCE);
        }
        input_send(c);
        unwritten_write(c);
        if (s.unwritten.size == 0) {
            credit_give(c);
        }
    }
    c->stream = nullptr;
    buffer_close(&s.unwritten);
    if (!status_is_ok(s.failure)) {
        return status_fail(msg, s.failure.code, "%s", s.why.text);
    }
    const struct status ended = client_explain(c, msg);
    return status_is_ok(ended) || s.flow.offset == 0
               ? ended
               : status_prefix(msg, ended, "the stream broke off");
}
