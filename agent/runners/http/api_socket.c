#include "agent/runners/http/api_socket.h"

#include "common/cleanup.h"
#include "common/mem.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>
#include <utlist.h>

enum {
    EVENT_LISTENER = API_EVENT_FIRST + API_CONNECTIONS_MAX, /* the first */
    BACKLOG = 1024,
    READ_BYTES = 64 << 10,
    TICK_MS = 1000,
};

struct api_connection {
    struct http_session session; /* first */
    int fd;
    unsigned number;
    uint32_t events; /* that epoll watches */
    size_t sent;     /* of session.out */
    bool is_woken;
    struct api_connection *prev, *next;
};

static void on_wake(struct http_session *session)
{
    struct api_socket *s = (struct api_socket *)session->shared;
    struct api_connection *c = (struct api_connection *)session;
    if (!c->is_woken) {
        c->is_woken = true;
        DL_APPEND(s->woken, c);
    }
}

static void wake_clear(struct api_socket *s, struct api_connection *c)
{
    if (c->is_woken) {
        c->is_woken = false;
        DL_DELETE(s->woken, c);
    }
}

static bool watch(const struct api_socket *s, int operation, int fd, uint32_t number,
                  uint32_t events)
{
    return epoll_ctl(s->epoll_fd, operation, fd,
                     &(struct epoll_event){.events = events, .data.u32 = number}) == 0;
}

static bool listener_is_for_url(const struct api_listener *l)
{
    return l->callee.function[0] != '\0';
}

static void listener_pause(struct api_socket *s, bool paused)
{
    for (unsigned i = 0; i < s->listeners_count && s->is_paused != paused; i++) {
        (void)watch(s, EPOLL_CTL_MOD, s->listeners[i].fd, EVENT_LISTENER + i, paused ? 0 : EPOLLIN);
    }
    s->is_paused = paused;
}

/* ---- Connections ---- */

static void connection_free(struct api_socket *s, struct api_connection *c)
{
    s->unsent_bytes -= c->session.unsent;
    http_session_close(&c->session);
    wake_clear(s, c);
    (void)close(c->fd);
    s->connections[c->number] = nullptr;
    s->count--;
    mem_free(c);
    listener_pause(s, false);
}

/* Without a place or a descriptor, the listener pauses until a connection ends or the next tick. */
static void connection_accept(struct api_socket *s, const struct api_listener *l)
{
    AUTO_CLOSE int fd = s->count < API_CONNECTIONS_MAX
                            ? accept4(l->fd, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC)
                            : -1;
    if (fd < 0) {
        listener_pause(s, s->count == API_CONNECTIONS_MAX || errno != EAGAIN);
        return;
    }
    unsigned number = 0;
    while (s->connections[number] != nullptr) {
        number++;
    }
    struct api_connection *c = mem_zalloc(1, sizeof *c);
    if (c == nullptr || !watch(s, EPOLL_CTL_ADD, fd, API_EVENT_FIRST + number, EPOLLIN) ||
        !status_is_ok(http_session_open(&c->session, &s->shared, &http_h1, "", false))) {
        mem_free(c);
        return;
    }
    if (listener_is_for_url(l)) {
        c->session.listener = &l->callee;
        (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    }
    c->fd = fd_steal(&fd);
    c->number = number;
    c->events = EPOLLIN;
    s->connections[number] = c;
    s->count++;
}

/* False: the client has left. */
static bool connection_read(struct api_connection *c)
{
    uint8_t data[READ_BYTES];
    const ssize_t size = recv(c->fd, data, sizeof data, 0);
    if (size > 0) {
        http_session_feed(&c->session, bytes_of(data, (size_t)size));
    }
    return size > 0 || (size < 0 && (errno == EAGAIN || errno == EINTR));
}

static void connection_write(struct api_socket *s, struct api_connection *c)
{
    struct http_session *session = &c->session;
    while (c->sent < session->out.size) {
        const ssize_t size =
            send(c->fd, session->out.data + c->sent, session->out.size - c->sent, MSG_NOSIGNAL);
        if (size < 0) {
            session->broken |= errno != EAGAIN && errno != EINTR;
            break;
        }
        c->sent += (size_t)size;
    }
    if (c->sent > 0 && c->sent == session->out.size) {
        c->sent = 0;
        http_buffer_clear(&session->out);
        on_wake(session); /* A pipelined request may have waited for this. */
    }
    s->unsent_bytes += session->out.size - session->unsent;
    session->unsent = session->out.size;
    session->broken |= session->unsent > 0 && s->unsent_bytes > API_UNSENT_BYTES_MAX;
}

static void connection_pump(struct api_socket *s, struct api_connection *c)
{
    struct http_session *session = &c->session;
    http_session_pump(session);
    wake_clear(s, c);
    connection_write(s, c);
    if (!session->broken && !session->over) {
        http_session_sent(session);
    }
    const uint32_t events = (http_session_wants_input(session) ? (uint32_t)EPOLLIN : 0) |
                            (session->unsent > 0 ? (uint32_t)EPOLLOUT : 0);
    if (session->broken || (session->over && session->unsent == 0) ||
        (events != c->events &&
         !watch(s, EPOLL_CTL_MOD, c->fd, API_EVENT_FIRST + c->number, events))) {
        connection_free(s, c);
    } else {
        c->events = events;
    }
}

void api_socket_on_event(struct api_socket *s, uint32_t number, uint32_t events)
{
    if (number >= EVENT_LISTENER) {
        connection_accept(s, &s->listeners[number - EVENT_LISTENER]);
        return;
    }
    struct api_connection *c = s->connections[number - API_EVENT_FIRST];
    if (c != nullptr) {
        c->session.broken |= (events & (EPOLLHUP | EPOLLERR)) != 0 ||
                             ((events & EPOLLIN) != 0 && !connection_read(c));
        on_wake(&c->session);
    }
}

/* ---- The socket ---- */

void api_socket_time(struct api_socket *s, uint64_t now_ms)
{
    s->calls.now_ms = now_ms;
    s->shared.now_ms = (int64_t)now_ms;
    /* A response then ends its connection: a snapshot should hold none, and idle connections must
     * not keep other clients out. */
    s->shared.stopping =
        s->calls.for_snapshot || s->count > API_CONNECTIONS_MAX / 2 || s->is_paused;
}

static void tick(struct api_socket *s)
{
    s->tick_ms = s->calls.now_ms + TICK_MS;
    listener_pause(s, false);
    for (unsigned i = 0; i < API_CONNECTIONS_MAX; i++) {
        if (s->connections[i] != nullptr) {
            http_session_tick(&s->connections[i]->session);
        }
    }
}

int api_socket_advance(struct api_socket *s)
{
    struct api_calls *calls = &s->calls;
    if (s->count == 0 && !s->is_paused && calls->open == nullptr) {
        return -1;
    }
    if (s->tick_ms <= calls->now_ms) {
        tick(s);
    }
    while (s->woken != nullptr || (calls->open != nullptr && calls->due_ms <= calls->now_ms)) {
        if (s->woken != nullptr) {
            connection_pump(s, s->woken);
        } else {
            api_calls_advance(calls);
        }
    }
    const uint64_t due_ms =
        calls->open != nullptr && calls->due_ms < s->tick_ms ? calls->due_ms : s->tick_ms;
    return (int)(due_ms - calls->now_ms);
}

void api_socket_init(struct api_socket *s, int epoll_fd)
{
    *s = (struct api_socket){.epoll_fd = epoll_fd};
    const struct http_config config = api_calls_http_config(&s->calls);
    http_shared_init(&s->shared, &config, on_wake);
}

/* Writes the bound address back. False, with errno. */
static bool listener_add(struct api_socket *s, const struct api_callee *callee,
                         struct sockaddr *address, socklen_t size)
{
    AUTO_CLOSE int fd = socket(address->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0 || bind(fd, address, size) != 0 || listen(fd, BACKLOG) != 0 ||
        getsockname(fd, address, &size) != 0 ||
        !watch(s, EPOLL_CTL_ADD, fd, EVENT_LISTENER + s->listeners_count, EPOLLIN)) {
        return false;
    }
    struct api_listener *l = &s->listeners[s->listeners_count++];
    l->fd = fd_steal(&fd);
    l->callee = *callee;
    return true;
}

struct status api_socket_listen(struct api_socket *s, const char *path, struct errmsg *msg)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (strlen(path) >= sizeof address.sun_path) {
        return status_fail(msg, STATUS_INVALID, "listen on %.128s: the path is too long", path);
    }
    memcpy(address.sun_path, path, strlen(path));
    if (!listener_add(s, &(struct api_callee){}, (struct sockaddr *)&address, sizeof address)) {
        return status_fail(msg, status_from_errno(errno), "listen on %s: %s", path,
                           strerror(errno));
    }
    (void)chmod(path, 0666); /* A server's workers may run as another user. */
    return status_ok();
}

struct status api_socket_listen_for(struct api_socket *s, const char *function,
                                    const char *secret_path, uint16_t *port, struct errmsg *msg)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    if (s->listeners_count == API_LISTENERS_MAX) {
        return status_fail(msg, STATUS_LIMIT, "there are too many base URLs");
    }
    struct api_callee callee = {};
    (void)snprintf(callee.function, sizeof callee.function, "%s", function);
    (void)snprintf(callee.secret_path, sizeof callee.secret_path, "%s", secret_path);
    if (!listener_add(s, &callee, (struct sockaddr *)&address, sizeof address)) {
        return status_fail(msg, status_from_errno(errno), "listen: %s", strerror(errno));
    }
    *port = ntohs(address.sin_port);
    return status_ok();
}

void api_socket_park(struct api_socket *s, bool parks)
{
    for (unsigned i = 0; i < s->listeners_count && s->is_parked != parks; i++) {
        if (listener_is_for_url(&s->listeners[i])) {
            (void)watch(s, parks ? EPOLL_CTL_DEL : EPOLL_CTL_ADD, s->listeners[i].fd,
                        EVENT_LISTENER + i, s->is_paused ? 0 : EPOLLIN);
        }
    }
    s->is_parked = parks;
}

void api_socket_raise_files_limit(void)
{
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
        files.rlim_cur = files.rlim_max;
        (void)setrlimit(RLIMIT_NOFILE, &files);
    }
}

void api_socket_close(struct api_socket *s)
{
    for (unsigned i = 0; i < API_CONNECTIONS_MAX && s->count > 0; i++) {
        if (s->connections[i] != nullptr) {
            connection_free(s, s->connections[i]);
        }
    }
    api_calls_close(&s->calls);
    while (s->listeners_count > 0) {
        cleanup_close(&s->listeners[--s->listeners_count].fd);
    }
}
