/* The Unix socket on which the processes of a `server:` function call other functions, by HTTP/1.1
 * (api_calls.h). It needs no token: only the cell can reach it.
 *
 *     api_socket_init -> api_socket_listen -> (events and answers -> api_socket_advance)* ->
 *     api_socket_close
 *
 * Thread: the runner's only one. */
#ifndef AGENT_RUNNERS_HTTP_API_SOCKET_H
#define AGENT_RUNNERS_HTTP_API_SOCKET_H

#include "agent/runners/http/api_calls.h"
#include "common/http/session.h"

enum {
    API_CONNECTIONS_MAX = 2048,       /* further clients wait in the listener's backlog */
    API_UNSENT_BYTES_MAX = 256 << 20, /* beyond it, a client that does not read is disconnected */
    API_EVENT_FIRST = 1 << 16,        /* data.u32 of its epoll events, from here on */
};

struct api_connection;

struct api_socket {
    struct http_shared shared; /* first: a session finds its socket by it */
    struct api_calls calls;
    int epoll_fd, listen_fd;
    bool is_paused; /* the listener is not watched */
    unsigned count;
    size_t unsent_bytes;
    uint64_t tick_ms;
    struct api_connection *woken; /* with something to send */
    struct api_connection *connections[API_CONNECTIONS_MAX];
};

/* The struct may not move. The owner then sets the first three fields of `calls`. */
void api_socket_init(struct api_socket *s, int epoll_fd);
/* INVALID for a path that is too long, or what the system says. */
NODISCARD struct status api_socket_listen(struct api_socket *s, const char *path,
                                          struct errmsg *msg);
void api_socket_close(struct api_socket *s);

/* Before the events and answers of a turn. */
void api_socket_time(struct api_socket *s, uint64_t now_ms);
void api_socket_on_event(struct api_socket *s, uint32_t number, uint32_t events);
/* Does what is due. Returns the milliseconds until the next call is needed; -1: only after an
 * event. */
int api_socket_advance(struct api_socket *s);

#endif
