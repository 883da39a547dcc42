/* Bodies that the owner takes piece by piece. What has arrived waits in the exchange's body, where
 * it counts for its holder like any other body. */
#include "common/http/session.h"

#include "common/check.h"

#include <inttypes.h>

static struct http_exchange *exchange_of(struct http_request *r)
{
    return (struct http_exchange *)r;
}

void http_upload_begin(struct http_request *r)
{
    struct http_exchange *x = exchange_of(r);
    CHECK(x->owned && !x->answered && r->handler != nullptr && r->handler->on_upload != nullptr);
    r->upload = true;
    r->body = bytes_of(nullptr, 0);
    r->length = x->whole ? (int64_t)x->received : r->length;
    x->rate_ms = x->session->shared->now_ms;
}

void http_upload_proceed(struct http_request *r)
{
    struct http_exchange *x = exchange_of(r);
    if (x->expects && !x->answered) {
        x->session->protocol->proceed(x);
        x->session->shared->wake(x->session);
    }
    x->expects = false;
}

struct bytes http_upload_peek(const struct http_request *r)
{
    const struct http_exchange *x = (const struct http_exchange *)r;
    const size_t size = x->body.size - x->body_at;
    return bytes_of(size > 0 ? x->body.data + x->body_at : nullptr, size);
}

bool http_upload_is_done(const struct http_request *r)
{
    const struct http_exchange *x = (const struct http_exchange *)r;
    return x->taken == x->received && (x->whole || (int64_t)x->taken == r->length);
}

/* Moves the rest into a buffer of its own size, so that no uncounted capacity stays behind. */
static void body_shrink(struct http_exchange *x)
{
    const struct bytes rest = http_upload_peek(&x->request);
    struct buffer smaller = {};
    if (rest.size > 0 && !status_is_ok(buffer_append(&smaller, rest.data, rest.size))) {
        return;
    }
    x->session->shared->stats.bodies_bytes -= x->body_at;
    x->holder->bytes -= x->body_at;
    x->body_at = 0;
    buffer_close(&x->body);
    x->body = smaller;
}

void http_upload_consume(struct http_request *r, size_t size)
{
    struct http_exchange *x = exchange_of(r);
    const bool was_full = http_upload_is_full(x);
    CHECK(x->owned && r->upload && size <= x->body.size - x->body_at);
    x->body_at += size;
    x->taken += size;
    if (x->body_at == x->body.size) {
        http_body_drop(r);
    } else if (x->body_at >= x->body.size / 2) {
        body_shrink(x);
    }
    if (was_full && !http_upload_is_full(x)) {
        x->session->shared->wake(x->session);
    }
}

bool http_upload_is_full(const struct http_exchange *x)
{
    return http_upload_is_open(x) && !x->whole &&
           x->body.size - x->body_at >= HTTP_UPLOAD_AHEAD_BYTES;
}

void http_upload_judge(struct http_exchange *x)
{
    const int64_t now_ms = x->session->shared->now_ms;
    const struct http_limits *limits = &x->session->shared->config.limits;
    const uint64_t due_bytes = limits->rate_bytes * x->request.upload_idle_ms / limits->rate_ms;
    if (x->body.size > 0 || x->expects || x->received - x->rate_received >= due_bytes) {
        x->rate_received = x->received;
        x->rate_ms = now_ms;
    }
    const int64_t active_ms = x->written_ms > x->rate_ms ? x->written_ms : x->rate_ms;
    if ((uint64_t)(now_ms - active_ms) > x->request.upload_idle_ms) {
        http_exchange_refuse(x, HTTP_CAUSE_SLOW, 408,
                             "fewer than %" PRIu64 " bytes of the body have arrived in %" PRIu64
                             " ms",
                             due_bytes, x->request.upload_idle_ms);
    }
}
