/* One client's socket: TLS, and the bytes to and from its session. Reads are worked on at once;
 * writes wait for the server's turn, so that all answers of a turn leave together. */
#include "common/http/server_internal.h"

#include "common/check.h"
#include "common/log.h"
#include "common/mem.h"

#include <linux/sockios.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>

enum {
    GREETING_BYTES_MAX = 32 << 10, /* wait for a step of the handshake: no more is read then */
    LINGER_SILENCE_MS = 3000,      /* outlasts a lost packet */
    LINGER_STOP_MS = 500,          /* in its place while the server stops */
    LINGER_MS_MAX = 30 * 1000, /* for a client that reads its answer only behind a large upload */
};

static uv_stream_t *stream_of(struct http_conn *c)
{
    return (uv_stream_t *)&c->tcp;
}

static int fd_of(const struct http_conn *c)
{
    uv_os_fd_t fd = -1;
    (void)uv_fileno((const uv_handle_t *)&c->tcp, &fd);
    return fd;
}

static void move(struct http_conn *c, enum http_conn_state to)
{
    static const uint8_t legal[] = {
        [HTTP_CONN_HANDSHAKE] =
            1 << HTTP_CONN_OPEN | 1 << HTTP_CONN_DRAINING | 1 << HTTP_CONN_CLOSED,
        [HTTP_CONN_OPEN] = 1 << HTTP_CONN_DRAINING | 1 << HTTP_CONN_CLOSED,
        [HTTP_CONN_DRAINING] = 1 << HTTP_CONN_LINGERING | 1 << HTTP_CONN_CLOSED,
        [HTTP_CONN_LINGERING] = 1 << HTTP_CONN_CLOSED,
        [HTTP_CONN_CLOSED] = 0,
    };
    CHECK((legal[c->state] & 1 << to) != 0);
    c->state = to;
    c->state_ms = c->server->shared.now_ms;
}

void http_conn_wake(struct http_session *session)
{
    struct http_conn *c = (struct http_conn *)session;
    if (c->state != HTTP_CONN_CLOSED) {
        http_queue_put(c, HTTP_QUEUE_DUE);
        http_server_wake(c->server);
    }
}

/* --- the end --- */

static void on_closed(uv_handle_t *handle)
{
    struct http_conn *c = handle->data;
    struct http_server *server = c->server;
    buffer_close(&c->writing);
    buffer_close(&c->greeting);
    tls_conn_close(&c->tls);
    mem_free(c);
    http_server_handle_closed(server);
}

static void held_set(struct http_conn *c, size_t held)
{
    struct http_stats *stats = &c->server->shared.stats;
    stats->answers_bytes = stats->answers_bytes - c->held + held;
    c->held = held;
}

void http_conn_close(struct http_conn *c)
{
    if (c->state == HTTP_CONN_CLOSED) {
        return;
    }
    move(c, HTTP_CONN_CLOSED);
    for (enum http_queue queue = 0; queue < HTTP_QUEUE_MAX_; queue++) {
        http_queue_drop(c, queue);
    }
    held_set(c, 0);
    http_session_close(&c->session);
    http_session_windows_free(&c->session);
    uv_close((uv_handle_t *)&c->tcp, on_closed);
    http_server_wake(c->server);
}

static void refusal_note(struct http_conn *c, enum http_cause cause, const char *reason)
{
    c->server->shared.stats.refusals_total[cause]++;
    LOG_DEBUG("http client refused", LOG_STR("address", c->address), LOG_STR("reason", reason));
}

void http_conn_refuse(struct http_conn *c, enum http_cause cause, const char *reason)
{
    refusal_note(c, cause, reason);
    http_conn_close(c);
}

/* --- reading --- */

static bool session_begin(struct http_conn *c)
{
    const unsigned char *name = nullptr;
    unsigned size = 0;
    if (c->secure) {
        SSL_get0_alpn_selected(c->tls.ssl, &name, &size);
    }
    bool h2 = bytes_equal(bytes_of(name, size), bytes_of("h2", 2));
    if (!status_is_ok(http_session_open(&c->session, &c->server->shared, h2 ? &http_h2 : &http_h1,
                                        c->address, c->secure))) {
        http_conn_close(c);
        return false;
    }
    c->session.side_port = c->side_port;
    move(c, HTTP_CONN_OPEN);
    return true;
}

static void decrypt(struct http_conn *c, struct bytes wire)
{
    uint8_t *plain = c->server->plain;
    tls_conn_feed(&c->tls, wire);
    for (;;) {
        size_t got;
        switch (tls_conn_step(&c->tls, plain, HTTP_READ_BYTES, &got)) {
        case TLS_WANTS:
            return;
        case TLS_SECURED:
            if (!session_begin(c)) {
                return;
            }
            break;
        case TLS_DATA:
            http_session_feed(&c->session, bytes_of(plain, got));
            /* With room left, OpenSSL has said already that it wants more. */
            if (got < HTTP_READ_BYTES && c->tls.in.size == 0 && c->tls.state == TLS_STATE_SECURED) {
                return;
            }
            break;
        case TLS_REFUSED:
            refusal_note(c, HTTP_CAUSE_TLS, c->tls.check.reason);
            move(c, HTTP_CONN_DRAINING);
            http_session_close(&c->session);
            break;
        case TLS_ENDED:
            http_conn_close(c);
            return;
        }
    }
}

void http_conn_greet(struct http_conn *c)
{
    http_queue_drop(c, HTTP_QUEUE_GREETING);
    decrypt(c, bytes_of(c->greeting.data, c->greeting.size));
    buffer_close(&c->greeting);
    http_conn_wake(&c->session);
}

static void on_room_wanted(uv_handle_t *handle, size_t, uv_buf_t *room)
{
    struct http_conn *c = handle->data;
    *room = uv_buf_init((char *)c->server->wire, HTTP_READ_BYTES);
}

static void on_read(uv_stream_t *stream, ssize_t size, const uv_buf_t *room);

static void reading_update(struct http_conn *c)
{
    bool wanted = !c->client_done && c->greeting.size < GREETING_BYTES_MAX &&
                  http_session_wants_input(&c->session);
    if (c->state == HTTP_CONN_CLOSED || wanted == c->reading) {
        return;
    }
    c->reading = wanted;
    if ((wanted ? uv_read_start(stream_of(c), on_room_wanted, on_read)
                : uv_read_stop(stream_of(c))) != 0) {
        http_conn_close(c);
    }
}

static void bytes_take(struct http_conn *c, struct bytes wire)
{
    if (c->state == HTTP_CONN_HANDSHAKE) {
        http_queue_put(c, HTTP_QUEUE_GREETING);
        if (!status_is_ok(buffer_append(&c->greeting, wire.data, wire.size))) {
            http_conn_close(c);
        }
    } else if (c->state == HTTP_CONN_OPEN && c->secure) {
        decrypt(c, wire);
    } else if (c->state == HTTP_CONN_OPEN) {
        http_session_feed(&c->session, wire);
    }
}

static void on_read(uv_stream_t *stream, ssize_t size, const uv_buf_t *room)
{
    struct http_conn *c = stream->data;
    if (size > 0) {
        c->server->shared.stats.received_bytes_total += (size_t)size;
        c->active_ms = c->server->shared.now_ms;
        bytes_take(c, bytes_of(room->base, (size_t)size));
    } else if (size == UV_EOF && (c->state == HTTP_CONN_OPEN || c->state == HTTP_CONN_DRAINING)) {
        c->client_done = true; /* It gets what is answered by now. */
    } else if (size < 0) {
        http_conn_close(c);
    }
    reading_update(c);
    http_conn_wake(&c->session);
}

/* --- writing --- */

static void on_written(uv_write_t *write, int error)
{
    struct http_conn *c = write->handle->data;
    buffer_close(&c->writing);
    c->active_ms = c->server->shared.now_ms;
    if (error != 0) {
        http_conn_close(c);
    }
    http_conn_wake(&c->session);
}

/* Moves the session's bytes behind those for the wire. */
static bool out_take(struct http_conn *c)
{
    struct buffer *plain = &c->session.out, *wire = &c->tls.out;
    struct status s = status_ok();
    if (plain->size == 0) {
        return true;
    }
    if (c->secure) {
        s = tls_conn_write(&c->tls, bytes_of(plain->data, plain->size));
    } else if (wire->size > 0) {
        s = buffer_append(wire, plain->data, plain->size);
    } else {
        struct buffer empty = *wire;
        *wire = *plain;
        *plain = empty;
    }
    http_buffer_clear(plain);
    return status_is_ok(s);
}

static bool wire_send(struct http_conn *c)
{
    struct buffer *wire = &c->tls.out;
    if (wire->size == 0 || c->writing.size > 0) {
        return true;
    }
    uv_buf_t all = {.base = (char *)wire->data, .len = wire->size};
    int rv = uv_try_write(stream_of(c), &all, 1);
    if (rv < 0 && rv != UV_EAGAIN) {
        return false;
    }
    size_t sent = rv < 0 ? 0 : (size_t)rv;
    c->handed += wire->size;
    c->server->shared.stats.sent_bytes_total += wire->size;
    if (sent == wire->size) {
        http_buffer_clear(wire);
        return true;
    }
    uv_buf_t rest = {.base = all.base + sent, .len = all.len - sent};
    c->writing = *wire;
    *wire = (struct buffer){};
    return uv_write(&c->write, stream_of(c), &rest, 1, on_written) == 0;
}

static size_t unsent(struct http_conn *c)
{
    return uv_stream_get_write_queue_size(stream_of(c)) + c->tls.out.size;
}

/* What the kernel has and the client has not acknowledged. */
static size_t undelivered(const struct http_conn *c)
{
    int bytes = 0;
    return ioctl(fd_of(c), SIOCOUTQ, &bytes) == 0 && bytes > 0 ? (size_t)bytes : 0;
}

/* An HTTP/1.0 client takes an orderly close for the end of the answer. */
static void resets_set(struct http_conn *c, bool resets)
{
    const struct linger linger = {.l_onoff = resets};
    if (c->resets != resets) {
        c->resets = resets;
        (void)setsockopt(fd_of(c), SOL_SOCKET, SO_LINGER, &linger, sizeof linger);
    }
}

static bool session_flush(struct http_conn *c)
{
    struct http_session *s = &c->session;
    bool full;
    if (s->exchanges != nullptr) {
        c->active_ms = c->server->shared.now_ms;
    }
    if (s->unframed) {
        resets_set(c, true);
    }
    do {
        if (!wire_send(c)) {
            return false;
        }
        s->unsent = unsent(c);
        http_session_pump(s);
        full = s->out.size + s->unsent >= HTTP_UNSENT_BYTES_MAX;
        if (s->broken || !out_take(c) || !wire_send(c)) {
            return false;
        }
    } while (full && c->writing.size == 0);
    s->unsent = unsent(c);
    if (s->served) {
        http_queue_drop(c, HTTP_QUEUE_HALF_OPEN);
    }
    if (!s->over && !c->client_done) {
        http_session_sent(s);
    } else if (s->unframed) {
        resets_set(c, true);
        return false;
    } else {
        move(c, HTTP_CONN_DRAINING);
        http_session_close(s);
        if (c->secure) {
            tls_conn_shutdown(&c->tls);
        }
    }
    return true;
}

static void linger_judge(struct http_conn *c)
{
    int64_t now_ms = c->server->shared.now_ms;
    int64_t silence_ms =
        c->server->state == HTTP_SERVER_RUNNING ? LINGER_SILENCE_MS : LINGER_STOP_MS;
    if (c->client_done || now_ms - c->state_ms > LINGER_MS_MAX ||
        (now_ms - c->active_ms > silence_ms && undelivered(c) == 0)) {
        http_conn_close(c);
    }
}

void http_conn_flush(struct http_conn *c)
{
    http_queue_drop(c, HTTP_QUEUE_DUE);
    if ((c->state == HTTP_CONN_OPEN && !session_flush(c)) || !wire_send(c)) {
        http_conn_close(c);
        return;
    }
    held_set(c, c->writing.size + c->tls.out.size + c->session.pending_bytes);
    if (c->held == 0) {
        c->rate_ms = -1;
        http_session_windows_free(&c->session);
    }
    reading_update(c);
    if (c->state == HTTP_CONN_DRAINING && c->held == 0) {
        move(c, HTTP_CONN_LINGERING);
        resets_set(c, false);
        (void)shutdown(fd_of(c), SHUT_WR);
        linger_judge(c);
    }
}

/* --- time --- */

static void rate_judge(struct http_conn *c)
{
    const struct http_shared *shared = &c->server->shared;
    const struct http_limits *limits = &shared->config.limits;
    uint64_t delivered = c->handed - uv_stream_get_write_queue_size(stream_of(c)) - undelivered(c);
    unsigned rate_ms = c->session.patient ? limits->idle_ms : limits->rate_ms;
    if (c->rate_ms < 0 || c->session.paced > 0 ||
        delivered >= c->rate_delivered + limits->rate_bytes) {
        c->rate_ms = shared->now_ms;
        c->rate_delivered = delivered;
    } else if (shared->now_ms - c->rate_ms > rate_ms) {
        http_conn_refuse(c, HTTP_CAUSE_NOT_READING, "it does not read its answers");
    }
}

void http_conn_tick(struct http_conn *c)
{
    const struct http_shared *shared = &c->server->shared;
    if (c->state == HTTP_CONN_HANDSHAKE) {
        if (shared->now_ms - c->state_ms > shared->config.limits.head_ms) {
            http_conn_refuse(c, HTTP_CAUSE_SLOW, "its handshake timed out");
        }
    } else if (c->state == HTTP_CONN_LINGERING) {
        linger_judge(c);
    } else {
        http_session_tick(&c->session);
        if (c->held > 0) {
            rate_judge(c);
        }
    }
}

void http_conn_stop(struct http_conn *c)
{
    if (c->state == HTTP_CONN_HANDSHAKE) {
        http_conn_close(c);
    } else {
        http_session_stop(&c->session);
    }
}

/* --- the beginning --- */

static bool address_read(struct http_conn *c)
{
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } peer;
    int size = sizeof peer;
    char host[INET6_ADDRSTRLEN];
    if (uv_tcp_getpeername(&c->tcp, &peer.any, &size) != 0 ||
        uv_ip_name(&peer.any, host, sizeof host) != 0) {
        return false;
    }
    if (peer.any.sa_family == AF_INET6) {
        (void)snprintf(c->address, sizeof c->address, "[%s]:%u", host, ntohs(peer.v6.sin6_port));
    } else {
        (void)snprintf(c->address, sizeof c->address, "%s:%u", host, ntohs(peer.v4.sin_port));
    }
    return true;
}

struct http_conn *http_conn_accept(struct http_listener *li)
{
    struct http_server *server = li->server;
    struct http_conn *c = mem_zalloc(1, sizeof *c);
    if (c == nullptr) {
        return nullptr;
    }
    li->waiting = false;
    c->server = server;
    c->secure = li->secure;
    c->side_port = li->side_port;
    c->state_ms = c->active_ms = server->shared.now_ms;
    c->rate_ms = -1;
    CHECK(uv_tcp_init(server->loop, &c->tcp) == 0);
    c->tcp.data = c;
    server->handles++;
    server->shared.stats.connections_total++;
    http_queue_put(c, HTTP_QUEUE_ALL);
    http_queue_put(c, HTTP_QUEUE_HALF_OPEN);
    if (uv_accept((uv_stream_t *)&li->tcp, stream_of(c)) != 0 || !address_read(c) ||
        !(c->secure ? status_is_ok(tls_conn_open(&c->tls, server->certificate->context, true,
                                                 &(struct tls_check){}))
                    : session_begin(c))) {
        http_conn_close(c);
    }
    reading_update(c);
    return c->state == HTTP_CONN_CLOSED ? nullptr : c;
}
