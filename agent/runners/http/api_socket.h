/* The sockets on which an instance's processes call other functions, by HTTP/1.1 (api_calls.h): a
 * Unix socket for the API, and a port on the loopback for each callee. Only the cell can reach
 * them, so they need no token. A port also has a secret (api_urls.h).
 *
 *     api_socket_init -> api_socket_listen -> (events and answers -> api_socket_advance)* ->
 *     api_socket_close
 *
 * Thread: the runner's only one. */
#ifndef AGENT_RUNNERS_HTTP_API_SOCKET_H
#define AGENT_RUNNERS_HTTP_API_SOCKET_H

#include "agent/runners/http/api_calls.h"
#include "agent/runners/http/api_request.h"
#include "common/http/session.h"

enum {
    API_CONNECTIONS_MAX = 2048,       /* further clients wait in the listener's backlog */
    API_UNSENT_BYTES_MAX = 256 << 20, /* beyond it, a client that does not read is disconnected */
    API_LISTENERS_MAX = 65,
    API_EVENT_FIRST = 1 << 16, /* data.u32 of its epoll events, from here on */
};

struct api_connection;

struct api_listener {
    int fd;
    struct api_callee callee; /* zeros: the API */
};

struct api_socket {
    struct http_shared shared; /* first: a session finds its socket by it */
    struct api_calls calls;
    int epoll_fd;
    struct api_listener listeners[API_LISTENERS_MAX];
    unsigned listeners_count;
    bool is_paused; /* the listeners are not watched */
    bool is_parked;
    unsigned count;
    size_t unsent_bytes;
    uint64_t tick_ms;
    struct api_connection *woken; /* with something to send */
    struct api_connection *connections[API_CONNECTIONS_MAX];
};

/* The struct may not move. The owner then sets the first three fields of `calls`. */
void api_socket_init(struct api_socket *s, int epoll_fd);
/* INVALID for a path that is too long, or what the system says. */
struct status api_socket_listen(struct api_socket *s, const char *path, struct errmsg *msg);
/* Opens a free port whose requests go to the function, if their paths begin with secret_path, which
 * may be "". LIMIT, or what the system says. */
struct status api_socket_listen_for(struct api_socket *s, const char *function,
                                    const char *secret_path, uint16_t *port, struct errmsg *msg);
/* Around a memory snapshot: Debian 12's runsc cannot save a TCP socket that epoll watches. */
void api_socket_park(struct api_socket *s, bool parks);
/* Makes descriptors for the clients available. Processes that have started keep the soft limit. */
void api_socket_raise_files_limit(void);
void api_socket_close(struct api_socket *s);

/* Before the events and answers of a turn. */
void api_socket_time(struct api_socket *s, uint64_t now_ms);
void api_socket_on_event(struct api_socket *s, uint32_t number, uint32_t events);
/* Does what is due. Returns the milliseconds until the next call is needed; -1: only after an
 * event. */
int api_socket_advance(struct api_socket *s);

#endif
