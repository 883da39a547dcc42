/* The listeners, the turn in which connections are served, and the limits of all together. */
#include "common/http/server_internal.h"

#include "common/check.h"
#include "common/mem.h"
#include "common/service_ready.h"

#include <errno.h>
#include <limits.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>
#include <utlist.h>

enum {
    TICK_MS_MAX = 250,
    HANDSHAKES_PER_TURN = 4,
    HALF_OPEN_SAFE_MS = 1000,  /* so long a half-open connection gives its place to no other */
    DESCRIPTORS_SPARED = 64,   /* of the process's limit, for all that is no client */
    NOT_SENT_BYTES = 64 << 10, /* the kernel takes no more ahead of the client's window */
    HOST_BYTES = 256,
};

/* --- the queues --- */

static void queue_count(struct http_server *s, enum http_queue queue, int change)
{
    if (queue == HTTP_QUEUE_ALL) {
        s->shared.stats.connections += (uint64_t)change;
    } else if (queue == HTTP_QUEUE_HALF_OPEN) {
        s->shared.stats.half_open += (uint64_t)change;
    }
}

void http_queue_put(struct http_conn *c, enum http_queue queue)
{
    if (c->queues[queue].prev == nullptr) {
        DL_APPEND2(c->server->queues[queue], c, queues[queue].prev, queues[queue].next);
        queue_count(c->server, queue, 1);
    }
}

void http_queue_drop(struct http_conn *c, enum http_queue queue)
{
    if (c->queues[queue].prev != nullptr) {
        DL_DELETE2(c->server->queues[queue], c, queues[queue].prev, queues[queue].next);
        c->queues[queue].prev = nullptr;
        queue_count(c->server, queue, -1);
    }
}

/* `visit` may close the connection that it is given, and no other. */
static void each(struct http_server *s, void (*visit)(struct http_conn *c))
{
    for (struct http_conn *c = s->queues[HTTP_QUEUE_ALL], *next; c != nullptr; c = next) {
        next = c->queues[HTTP_QUEUE_ALL].next;
        visit(c);
    }
}

/* --- the cut of an exercise --- */

/* The kernel silently drops packets below the minimum TTL, and clients send with less than 255.
 * Unlike a firewall rule, this needs no privilege. */
static void socket_cut(int fd, bool is_cut)
{
    const int ttl_min = is_cut ? UINT8_MAX : 0;
    (void)setsockopt(fd, IPPROTO_IP, IP_MINTTL, &ttl_min, sizeof ttl_min);
    (void)setsockopt(fd, IPPROTO_IPV6, IPV6_MINHOPCOUNT, &ttl_min, sizeof ttl_min);
}

static void handle_cut(const uv_tcp_t *tcp, bool is_cut)
{
    uv_os_fd_t fd = -1;
    if (uv_fileno((const uv_handle_t *)tcp, &fd) == 0) {
        socket_cut(fd, is_cut);
    }
}

static void conn_cut(struct http_conn *c)
{
    handle_cut(&c->tcp, c->server->is_cut);
    c->was_cut = true;
}

/* As after a reboot. Its client's TCP has backed off, and would not be heard for long. */
static void conn_close_if_cut(struct http_conn *c)
{
    if (c->was_cut) {
        http_conn_close(c);
    }
}

void http_server_cut(struct http_server *s, bool is_cut)
{
    s->is_cut = is_cut;
    s->has_cut_conns = true;
    for (const struct http_listener *li = s->listeners; li != nullptr; li = li->next) {
        handle_cut(&li->tcp, is_cut);
    }
    each(s, conn_cut);
    http_server_wake(s);
}

/* --- admission --- */

/* A crowd of honest clients does not push itself out: newcomers wait in the kernel's backlog while
 * all half-open connections are young, or wait for us. */
static bool half_open_make_room(struct http_server *s)
{
    if (s->shared.stats.half_open < s->shared.config.limits.half_open_max) {
        return true;
    }
    for (struct http_conn *c = s->queues[HTTP_QUEUE_HALF_OPEN]; c != nullptr;
         c = c->queues[HTTP_QUEUE_HALF_OPEN].next) {
        if (s->shared.now_ms - c->state_ms > HALF_OPEN_SAFE_MS && !c->session.served &&
            c->queues[HTTP_QUEUE_GREETING].prev == nullptr) {
            http_conn_refuse(c, HTTP_CAUSE_CROWD, "too many connections without a request");
            return true;
        }
    }
    return false;
}

static bool is_idle(const struct http_conn *c)
{
    return c->session.exchanges == nullptr && c->session.out.size == 0 && c->held == 0;
}

/* The newcomer is one of them, so there is one. */
static struct http_conn *longest_idle(struct http_server *s, struct http_conn *newcomer)
{
    struct http_conn *found = newcomer;
    for (struct http_conn *c = s->queues[HTTP_QUEUE_ALL]; c != newcomer;
         c = c->queues[HTTP_QUEUE_ALL].next) {
        if (is_idle(c) && (found == newcomer || c->active_ms < found->active_ms)) {
            found = c;
        }
    }
    return found;
}

/* The owner no longer counts such a connection, but a slow reader can keep it for long. */
static bool only_drains(const struct http_conn *c)
{
    const struct http_exchange *x = c->session.exchanges;
    while (x != nullptr && !x->owned) {
        x = x->next;
    }
    return x == nullptr && !is_idle(c) && c->session.served;
}

/* NULL: no connection only drains. */
static struct http_conn *slowest_draining(struct http_server *s)
{
    enum { BUCKETS = 251 };
    struct drainers {
        unsigned count;
        struct http_conn *slowest;
    } holders[BUCKETS] = {}, *most = holders;
    for (struct http_conn *c = s->queues[HTTP_QUEUE_ALL]; c != nullptr;
         c = c->queues[HTTP_QUEUE_ALL].next) {
        if (only_drains(c)) {
            struct drainers *h = &holders[c->session.holder % BUCKETS];
            h->slowest = h->count++ == 0 || c->active_ms < h->slowest->active_ms ? c : h->slowest;
            most = h->count > most->count ? h : most;
        }
    }
    return most->slowest;
}

/* A connection that has just been idle for a moment is probably about to send a request. */
static struct http_conn *displaced_by(struct http_server *s, struct http_conn *newcomer)
{
    struct http_conn *idle = longest_idle(s, newcomer);
    const bool young = idle == newcomer || s->shared.now_ms - idle->active_ms <= HALF_OPEN_SAFE_MS;
    struct http_conn *draining = young ? slowest_draining(s) : nullptr;
    return draining != nullptr ? draining : idle;
}

static void on_tick(uv_timer_t *timer);

static void ticker_start(struct http_server *s)
{
    if (!uv_is_active((uv_handle_t *)&s->ticker)) {
        CHECK(uv_timer_start(&s->ticker, on_tick, s->tick_ms, s->tick_ms) == 0);
    }
}

/* libuv accepts no further client until this one is taken. */
static void admit(struct http_listener *li)
{
    struct http_server *s = li->server;
    if (!li->waiting || s->state != HTTP_SERVER_RUNNING) {
        return;
    }
    ticker_start(s);
    struct http_conn *c = half_open_make_room(s) ? http_conn_accept(li) : nullptr;
    s->crowded = s->crowded || li->waiting;
    if (c != nullptr && s->shared.stats.connections > s->shared.config.limits.connections_max) {
        http_conn_refuse(displaced_by(s, c), HTTP_CAUSE_CROWD, "too many connections");
    }
}

static void on_client(uv_stream_t *stream, int error)
{
    struct http_listener *li = stream->data;
    if (error == 0) {
        li->waiting = true;
        admit(li);
    }
}

/* --- the turn --- */

static size_t answers_of(const struct http_conn *c)
{
    return c->held;
}

static size_t paced_answers_of(const struct http_conn *c)
{
    return c->session.patient ? c->held : 0;
}

/* Many stalled streams each hold little, and must not push out the larger answers of others. */
static bool paced_hold_half(const struct http_server *s)
{
    size_t bytes = 0;
    for (const struct http_conn *c = s->queues[HTTP_QUEUE_ALL]; c != nullptr;
         c = c->queues[HTTP_QUEUE_ALL].next) {
        bytes += paced_answers_of(c);
    }
    return bytes > s->shared.config.limits.answers_bytes_max / 2;
}

static size_t heads_of(const struct http_conn *c)
{
    return c->session.heads_bytes;
}

static void largest_refuse(struct http_server *s, size_t (*bytes_held)(const struct http_conn *c))
{
    struct http_conn *largest = s->queues[HTTP_QUEUE_ALL];
    for (struct http_conn *c = largest; c != nullptr; c = c->queues[HTTP_QUEUE_ALL].next) {
        largest = bytes_held(c) > bytes_held(largest) ? c : largest;
    }
    http_conn_refuse(largest, HTTP_CAUSE_MEMORY,
                     "memory is low, and this connection uses the most");
}

static void memory_bound(struct http_server *s)
{
    const struct http_limits *limits = &s->shared.config.limits;
    while (s->shared.stats.answers_bytes > limits->answers_bytes_max) {
        largest_refuse(s, paced_hold_half(s) ? paced_answers_of : answers_of);
    }
    while (s->shared.stats.heads_bytes > limits->heads_bytes_max) {
        largest_refuse(s, heads_of);
    }
}

static void flush_all(struct http_server *s)
{
    while (s->queues[HTTP_QUEUE_DUE] != nullptr) {
        http_conn_flush(s->queues[HTTP_QUEUE_DUE]);
        memory_bound(s);
    }
}

void http_server_handle_closed(struct http_server *s)
{
    if (--s->handles == 0) {
        if (s->done != nullptr) {
            s->done(s->shared.config.data);
        }
        http_certificate_free(s->certificate);
        mem_free(s);
    }
}

static void on_own_closed(uv_handle_t *handle)
{
    http_server_handle_closed(handle->data);
}

static void on_listener_closed(uv_handle_t *handle)
{
    struct http_listener *li = handle->data;
    struct http_server *s = li->server;
    mem_free(li);
    http_server_handle_closed(s);
}

static void listener_close(struct http_listener *li)
{
    DL_DELETE(li->server->listeners, li);
    uv_close((uv_handle_t *)&li->tcp, on_listener_closed);
}

static void stop_step(struct http_server *s)
{
    if (s->state == HTTP_SERVER_STOP_ASKED) {
        s->state = HTTP_SERVER_STOPPING;
        while (s->listeners != nullptr) {
            listener_close(s->listeners);
        }
        s->shared.stopping = true;
        s->grace_ms = s->shared.now_ms + s->tick_ms;
    }
    /* A client may be sending a request on a connection that looks idle. It would not know whether
     * the request was run, so connections stay for a moment, and their answers announce the end. */
    if (s->shared.now_ms > s->grace_ms) {
        s->grace_ms = INT64_MAX;
        each(s, http_conn_stop);
        flush_all(s);
    }
    if (s->shared.now_ms >= s->stop_ms) {
        each(s, http_conn_close);
    }
    if (s->queues[HTTP_QUEUE_ALL] == nullptr) {
        s->state = HTTP_SERVER_CLOSING;
        uv_close((uv_handle_t *)&s->turn, on_own_closed);
        uv_close((uv_handle_t *)&s->ticker, on_own_closed);
    }
}

/* Handshakes come behind the answers, and few at a time: each takes as long as many requests. */
static void on_turn(uv_idle_t *turn)
{
    struct http_server *s = turn->data;
    if (s->is_cut) {
        (void)uv_idle_stop(turn);
        return;
    }
    if (s->has_cut_conns) {
        s->has_cut_conns = false;
        each(s, conn_close_if_cut);
    }
    flush_all(s);
    for (unsigned i = 0; i < HANDSHAKES_PER_TURN && s->queues[HTTP_QUEUE_GREETING] != nullptr;
         i++) {
        http_conn_greet(s->queues[HTTP_QUEUE_GREETING]);
        flush_all(s);
    }
    struct http_listener *li = s->crowded ? s->listeners : nullptr;
    for (s->crowded = false; li != nullptr; li = li->next) {
        admit(li);
    }
    if (s->state != HTTP_SERVER_RUNNING) {
        stop_step(s);
    }
    if (s->queues[HTTP_QUEUE_DUE] == nullptr && s->queues[HTTP_QUEUE_GREETING] == nullptr) {
        (void)uv_idle_stop(turn);
    }
}

void http_server_wake(struct http_server *s)
{
    if (s->state != HTTP_SERVER_CLOSING) {
        (void)uv_idle_start(&s->turn, on_turn);
    }
}

static void on_tick(uv_timer_t *timer)
{
    struct http_server *s = timer->data;
    if (s->is_cut) {
        return;
    }
    if (s->queues[HTTP_QUEUE_ALL] == nullptr && !s->crowded) {
        (void)uv_timer_stop(timer);
    }
    s->shared.now_ms += s->tick_ms;
    each(s, http_conn_tick);
    http_server_wake(s);
}

/* --- the server --- */

static unsigned at_most(unsigned value, uint64_t most)
{
    return value <= most ? value : most > 0 ? (unsigned)most : 1;
}

struct status http_server_new(uv_loop_t *loop, const struct http_config *config,
                              struct http_server **out)
{
    CHECK(config->on_request != nullptr && config->headers_count < HTTP_ANSWER_HEADERS_MAX);
    struct http_server *s = mem_zalloc(1, sizeof *s);
    if (s == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    http_shared_init(&s->shared, config, http_conn_wake);
    struct http_limits *limits = &s->shared.config.limits;
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur > 2 * DESCRIPTORS_SPARED) {
        limits->connections_max =
            at_most(limits->connections_max, files.rlim_cur - DESCRIPTORS_SPARED);
    }
    s->tick_ms = at_most(at_most(TICK_MS_MAX, limits->head_ms / 4), limits->rate_ms / 4);
    s->loop = loop;
    CHECK(uv_idle_init(loop, &s->turn) == 0 && uv_timer_init(loop, &s->ticker) == 0);
    s->turn.data = s->ticker.data = s;
    s->handles = 2;
    *out = s;
    return status_ok();
}

static int on_server_name(SSL *ssl, int *alert, void *data)
{
    const struct http_config *config = &((struct http_server *)data)->shared.config;
    const char *name = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);
    const struct http_certificate *found = name != nullptr && config->certificate_find != nullptr
                                               ? config->certificate_find(config->data, name)
                                               : nullptr;
    *alert = SSL_AD_INTERNAL_ERROR;
    return found == nullptr || SSL_set_SSL_CTX(ssl, found->context) != nullptr
               ? SSL_TLSEXT_ERR_OK
               : SSL_TLSEXT_ERR_ALERT_FATAL;
}

/* OpenSSL calls this after on_server_name, and again at each step while it answers -1. */
static int on_certificate(SSL *ssl, void *data)
{
    const struct http_config *config = &((struct http_server *)data)->shared.config;
    const char *name = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name);
    int alert = 0;
    if (name != nullptr && config->certificate_is_pending != nullptr &&
        config->certificate_is_pending(config->data, name)) {
        return -1;
    }
    return on_server_name(ssl, &alert, data) == SSL_TLSEXT_ERR_OK;
}

static void handshake_resume(struct http_conn *c)
{
    if (c->state == HTTP_CONN_HANDSHAKE) {
        http_queue_put(c, HTTP_QUEUE_GREETING);
    }
}

void http_server_resume_handshakes(struct http_server *s)
{
    each(s, handshake_resume);
    http_server_wake(s);
}

struct status http_server_certificate_put(struct http_server *s, const char *chain_pem,
                                          const char *key_pem, struct errmsg *msg)
{
    struct http_certificate *c = nullptr;
    TRY(http_certificate_new(chain_pem, key_pem, &c, msg));
    (void)SSL_CTX_set_tlsext_servername_callback(c->context, on_server_name);
    (void)SSL_CTX_set_tlsext_servername_arg(c->context, s);
    SSL_CTX_set_cert_cb(c->context, on_certificate, s);
    http_certificate_free(s->certificate);
    s->certificate = c;
    return status_ok();
}

const struct http_certificate *http_server_certificate(const struct http_server *s)
{
    return s->certificate;
}

int64_t http_server_certificate_expiry_s(const struct http_server *s)
{
    return s->certificate != nullptr ? http_certificate_expiry_s(s->certificate) : 0;
}

const struct http_limits *http_server_limits(const struct http_server *s)
{
    return &s->shared.config.limits;
}

const struct http_stats *http_server_stats(const struct http_server *s)
{
    return &s->shared.stats;
}

void http_server_stop(struct http_server *s, void (*done)(void *data))
{
    if (s->state == HTTP_SERVER_RUNNING) {
        s->state = HTTP_SERVER_STOP_ASKED;
        s->stop_ms = s->shared.now_ms + s->shared.config.limits.stop_ms;
        s->done = done;
    } else {
        s->stop_ms = s->shared.now_ms;
    }
    http_server_wake(s);
}

/* --- listening --- */

static struct status address_resolve(const char *address, struct addrinfo **out, struct errmsg *msg)
{
    const char *colon = strrchr(address, ':');
    size_t digits = colon == nullptr ? 0 : strspn(colon + 1, "0123456789");
    if (digits == 0 || colon[1 + digits] != '\0' || strtoul(colon + 1, nullptr, 10) > UINT16_MAX) {
        return status_fail(msg, STATUS_INVALID, "the address has no port from 0 to 65535");
    }
    int size = (int)(colon - address);
    bool bracketed = size >= 2 && address[0] == '[' && colon[-1] == ']';
    char host[HOST_BYTES];
    if (size == 0 || size >= HOST_BYTES) {
        return status_fail(msg, STATUS_INVALID, "the address has no host of 1 to 255 bytes");
    }
    (void)snprintf(host, sizeof host, "%.*s", size - 2 * bracketed, address + bracketed);
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    int rv = getaddrinfo(host, colon + 1, &hints, out);
    return rv == 0 ? status_ok() : status_fail(msg, STATUS_INVALID, "%s", gai_strerror(rv));
}

union socket_address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

static bool is_loopback(const union socket_address *a)
{
    return a->any.sa_family == AF_INET6 ? IN6_IS_ADDR_LOOPBACK(&a->v6.sin6_addr)
                                        : ntohl(a->v4.sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
}

/* Accepted sockets inherit the options. With TCP_NOTSENT_LOWAT a client that does not read is
 * noticed after some 100 KiB instead of megabytes, and a fast one keeps its large window. kept: the
 * service manager holds the socket during a restart; it has room for a single socket. */
static struct status socket_listen(union socket_address *a, socklen_t size, bool kept, int *out,
                                   struct errmsg *msg)
{
    *out = kept ? service_socket_take(&a->any, size) : -1;
    if (*out >= 0) {
        return status_ok();
    }
    int on = 1, not_sent = NOT_SENT_BYTES;
    int fd = socket(a->any.sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) != 0 ||
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0 ||
        bind(fd, &a->any, size) != 0 || listen(fd, INT_MAX) != 0 ||
        getsockname(fd, &a->any, &size) != 0) {
        int error = errno;
        if (fd >= 0) {
            (void)close(fd);
        }
        return status_fail(msg, status_from_errno(error), "%s", strerror(error));
    }
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &not_sent, sizeof not_sent);
    if (kept) {
        service_socket_store(fd);
    }
    *out = fd;
    return status_ok();
}

static struct status listener_open(struct http_server *s, union socket_address *a, socklen_t size,
                                   bool secure, uint16_t side_port, struct errmsg *msg)
{
    int fd = -1;
    TRY(socket_listen(a, size, secure && side_port == 0, &fd, msg));
    socket_cut(fd, s->is_cut); /* A kept socket may come from a process that died during a cut. */
    struct http_listener *li = mem_zalloc(1, sizeof *li);
    if (li == nullptr) {
        (void)close(fd);
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    li->server = s;
    li->secure = secure;
    li->side_port = side_port;
    CHECK(uv_tcp_init(s->loop, &li->tcp) == 0 && uv_tcp_open(&li->tcp, fd) == 0);
    li->tcp.data = li;
    s->handles++;
    int rv = uv_listen((uv_stream_t *)&li->tcp, INT_MAX, on_client);
    if (rv != 0) {
        uv_close((uv_handle_t *)&li->tcp, on_listener_closed);
        return status_fail(msg, status_from_errno(-rv), "%s", uv_strerror(rv));
    }
    DL_APPEND(s->listeners, li);
    return status_ok();
}

static struct status listener_add(struct http_server *s, const char *address,
                                  enum http_transport transport, uint16_t *port, struct errmsg *msg)
{
    const bool secure = transport == HTTP_TLS;
    if (s->listeners_count == HTTP_LISTENERS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "more than %d listeners", HTTP_LISTENERS_MAX);
    }
    if (secure && s->certificate == nullptr) {
        return status_fail(msg, STATUS_INVALID, "there is no certificate");
    }
    struct addrinfo *found = nullptr;
    TRY(address_resolve(address, &found, msg));
    union socket_address a = {};
    socklen_t size = found->ai_addrlen;
    CHECK(size <= sizeof a);
    memcpy(&a, found->ai_addr, size);
    freeaddrinfo(found);
    if (transport == HTTP_PLAIN && !is_loopback(&a)) {
        return status_fail(msg, STATUS_INVALID, "HTTP without TLS is for loopback only");
    }
    TRY(listener_open(s, &a, size, secure, 0, msg));
    s->listeners_count++;
    if (port != nullptr) {
        *port = ntohs(a.any.sa_family == AF_INET6 ? a.v6.sin6_port : a.v4.sin_port);
    }
    return status_ok();
}

struct status http_server_listen(struct http_server *s, const char *address,
                                 enum http_transport transport, uint16_t *port, struct errmsg *msg)
{
    CHECK(s->state == HTTP_SERVER_RUNNING);
    struct status status = listener_add(s, address, transport, port, msg);
    return status_is_ok(status) ? status : status_prefix(msg, status, "listen on %.300s", address);
}

/* Returns the size of the address; 0: no listener has TLS. */
static socklen_t secure_address(const struct http_server *s, union socket_address *out)
{
    const struct http_listener *li;
    DL_SEARCH_SCALAR(s->listeners, li, secure, true);
    int size = sizeof *out;
    return li != nullptr && uv_tcp_getsockname(&li->tcp, &out->any, &size) == 0 ? (socklen_t)size
                                                                                : 0;
}

void http_server_address(const struct http_server *s, char out[HTTP_ADDRESS_BYTES])
{
    union socket_address a = {};
    if (secure_address(s, &a) == 0 || uv_ip_name(&a.any, out, HTTP_ADDRESS_BYTES) != 0) {
        out[0] = '\0';
    }
}

struct status http_server_side_open(struct http_server *s, uint16_t port, struct errmsg *msg)
{
    CHECK(port != 0);
    union socket_address a = {};
    const socklen_t size = s->state == HTTP_SERVER_RUNNING ? secure_address(s, &a) : 0;
    if (size == 0) {
        return status_fail(msg, STATUS_UNAVAILABLE, "the server is stopping");
    }
    *(a.any.sa_family == AF_INET6 ? &a.v6.sin6_port : &a.v4.sin_port) = htons(port);
    return listener_open(s, &a, size, true, port, msg);
}

void http_server_side_close(struct http_server *s, uint16_t port)
{
    CHECK(port != 0);
    struct http_listener *li;
    DL_SEARCH_SCALAR(s->listeners, li, side_port, port);
    if (li != nullptr) {
        listener_close(li);
    }
}
