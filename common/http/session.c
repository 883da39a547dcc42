#include "common/http/session.h"

#include <utlist.h>

void http_shared_init(struct http_shared *shared, const struct http_config *config,
                      void (*wake)(struct http_session *s))
{
    *shared = (struct http_shared){.config = *config, .wake = wake};
    struct http_limits *l = &shared->config.limits;
#define DEFAULT(field, value) l->field = l->field != 0 ? l->field : (value)
    DEFAULT(body_bytes_max, 16 << 20);
    DEFAULT(bodies_bytes_max, 256 << 20);
    DEFAULT(answers_bytes_max, 256 << 20);
    DEFAULT(heads_bytes_max, 128 << 20);
    DEFAULT(connections_max, 10000);
    DEFAULT(half_open_max, 1024);
    DEFAULT(head_ms, 10 * 1000);
    DEFAULT(idle_ms, 75 * 1000);
    DEFAULT(rate_ms, 10 * 1000);
    DEFAULT(rate_bytes, 10 << 10);
    DEFAULT(stop_ms, 20 * 1000);
#undef DEFAULT
}

void http_buffer_clear(struct buffer *b)
{
    b->size = 0;
    if (b->capacity > HTTP_KEPT_BYTES_MAX) {
        buffer_close(b);
    }
}

void http_session_put(struct http_session *s, const void *data, size_t size)
{
    if (!s->broken && !status_is_ok(buffer_append(&s->out, data, size))) {
        s->broken = true;
    }
    s->put_bytes += size;
}

struct status http_session_open(struct http_session *s, struct http_shared *shared,
                                const struct http_protocol *protocol, const char *address,
                                bool secure)
{
    *s = (struct http_session){.shared = shared,
                               .protocol = protocol,
                               .address = address,
                               .secure = secure,
                               .quiet_ms = shared->now_ms,
                               .head_ms = -1};
    if (!protocol->open(s)) {
        http_session_close(s);
        return status_of(STATUS_NOMEM);
    }
    return status_ok();
}

void http_session_close(struct http_session *s)
{
    if (s->protocol == nullptr) {
        return;
    }
    /* From on_gone the owner may answer other requests of this session: all are still whole. */
    struct http_exchange *x;
    DL_FOREACH(s->exchanges, x) {
        http_exchange_gone(x);
    }
    s->protocol->close(s);
    while (s->exchanges != nullptr) {
        http_exchange_free(s->exchanges);
    }
    buffer_close(&s->out);
    s->protocol = nullptr;
    s->over = true;
}

static bool session_runs(const struct http_session *s)
{
    return s->protocol != nullptr && !s->over && !s->broken;
}

void http_session_feed(struct http_session *s, struct bytes plain)
{
    if (session_runs(s) && plain.size > 0) {
        s->protocol->feed(s, plain);
    }
}

void http_session_pump(struct http_session *s)
{
    while (s->gone_due) {
        s->gone_due = false;
        struct http_exchange *x;
        DL_FOREACH(s->exchanges, x) {
            if (x->ended) {
                http_exchange_gone(x);
            }
        }
    }
    if (session_runs(s)) {
        s->protocol->pump(s);
    }
    s->turn++;
}

void http_session_sent(struct http_session *s)
{
    for (struct http_exchange *x = s->exchanges; x != nullptr && s->paced > 0; x = x->next) {
        if (x->undrained && x->owned && !x->ended && s->protocol->drained(x)) {
            x->undrained = false;
            x->request.handler->on_drained(&x->request);
        }
    }
}

bool http_session_wants_input(const struct http_session *s)
{
    return !session_runs(s) || s->protocol->wants_input(s);
}

/* The rate is the connection's: an HTTP/2 client may send its bodies one after the other. */
static bool body_is_slow(struct http_exchange *x)
{
    const struct http_session *s = x->session;
    const struct http_limits *limits = &s->shared->config.limits;
    if (!s->protocol->wants_input(s) || s->received - x->rate_received >= limits->rate_bytes) {
        x->rate_received = s->received;
        x->rate_ms = s->shared->now_ms;
    }
    return s->shared->now_ms - x->rate_ms > limits->rate_ms;
}

static void body_judge(struct http_exchange *x)
{
    const struct http_limits *limits = &x->session->shared->config.limits;
    if (body_is_slow(x)) {
        http_exchange_refuse(x, HTTP_CAUSE_SLOW, 408,
                             "the body arrives too slowly: less than %u bytes in %u ms",
                             limits->rate_bytes, limits->rate_ms);
    }
}

/* For an HTTP/2 stream whose answer has left before the end of its body. The body is dropped while
 * it arrives, because Java's HttpClient reads the answer only after its upload, and hangs on a
 * reset. The reset never comes at once, because curl 7.88 would drop the answer. */
static bool reset_is_due(struct http_exchange *x)
{
    const struct http_session *s = x->session;
    int64_t answered_ms = s->shared->now_ms - x->written_ms;
    bool silent = s->shared->now_ms - s->received_ms > HTTP_RESET_MS;
    bool endless = x->received > HTTP_DROP_BYTES_MAX && answered_ms > HTTP_DROP_MS_MAX;
    return (body_is_slow(x) || silent || endless) && answered_ms > HTTP_RESET_MS;
}

static void quiet_judge(struct http_session *s)
{
    const struct http_limits *limits = &s->shared->config.limits;
    int64_t now_ms = s->shared->now_ms;
    if (s->head_ms >= 0) {
        if (now_ms - s->head_ms > limits->head_ms) {
            s->head_ms = -1;
            s->protocol->head_late(s);
            s->shared->wake(s);
        }
    } else if (s->exchanges != nullptr || s->unsent > 0) {
        s->quiet_ms = now_ms;
    } else if (now_ms - s->quiet_ms > (s->served ? limits->idle_ms : limits->head_ms)) {
        http_session_stop(s);
    }
}

void http_session_tick(struct http_session *s)
{
    if (!session_runs(s)) {
        return;
    }
    struct http_exchange *x;
    DL_FOREACH(s->exchanges, x) {
        if (!x->whole && http_upload_is_open(x)) {
            http_upload_judge(x);
        } else if (!x->whole && (!x->answered || x->discard)) {
            body_judge(x);
        } else if (x->sent && s->head_ms < 0 && reset_is_due(x)) {
            /* Not within a head: its end would go unseen. */
            http_exchange_abort(x);
        }
        if (x->cut && !x->aborted) {
            s->protocol->end(x);
            s->shared->wake(s);
        }
        if (x->events && !x->ended && !x->undrained && !x->mid_event &&
            s->shared->now_ms - x->written_ms >= HTTP_SILENCE_MS) {
            http_stream_write(&x->request, bytes_of(":\n\n", 3));
        }
    }
    quiet_judge(s);
}

void http_session_stop(struct http_session *s)
{
    if (!session_runs(s) || s->stopping) {
        return;
    }
    s->stopping = true;
    struct http_exchange *x;
    DL_FOREACH(s->exchanges, x) {
        if (x->streamed && (!x->paced || x->tunnel)) {
            http_exchange_end(x);
        }
    }
    s->protocol->stop(s);
    s->shared->wake(s);
}
