/* Relays invocations to the server as HTTP requests, and its responses back as items and results.
 *
 * A relay is the place of one invocation, and keeps its connection for the next one. A server may
 * close an idle connection at any moment. GET, HEAD and OPTIONS are then sent again. No other
 * request is ever sent twice, so it reuses a connection only if the server is known to keep them
 * open:
 *
 *     UNTRIED -> ON_TRIAL -> KEPT      the connection of the first such request has stayed open
 *     any state -> BROKEN              the server has closed a connection without announcing it
 *
 * An upload has a connection of its own, and asks for its body once the server has taken the head.
 *
 * Thread: the runner's only one. */
#ifndef AGENT_RUNNERS_HTTP_RELAYS_H
#define AGENT_RUNNERS_HTTP_RELAYS_H

#include "agent/runners/channel.h"
#include "agent/runners/http/backend.h"

enum { RELAYS_TICK_MS = 10 };

enum keep_alive { KEEP_ALIVE_UNTRIED, KEEP_ALIVE_ON_TRIAL, KEEP_ALIVE_KEPT, KEEP_ALIVE_BROKEN };

struct runner_relay;

/* The owner sets the first six fields, and keeps now_ms current. */
struct relays {
    struct channel *channel;
    struct backend *backend;
    int epoll_fd; /* an event's data.u32 is the number of a relay, below `count` */
    unsigned count;
    bool by_port; /* each request names its port (visit_port.h), and `backend` is all zeros */
    uint64_t now_ms;

    unsigned running;
    bool needs_tick;   /* relays_tick is due every RELAYS_TICK_MS */
    bool channel_lost; /* a frame could not be sent */
    bool unreachable;  /* the server has refused connections for seconds */

    uint64_t requests; /* so far */
    struct runner_relay *all;
    unsigned *free;      /* a stack, so that few connections serve a low load */
    bool starved;        /* a new connection has long waited for its first answer */
    bool has_yielded;    /* a connection was closed for it; the owner clears this in each turn */
    uint64_t refused_ms; /* since when connections are refused; 0: they are not */
    uint64_t probed_ms;  /* when $PORT was last tried in place of the exposed port */
    enum keep_alive keep_alive;
    int trial_fd;      /* the idle connection of the trial; -1: none */
    uint64_t trial_ms; /* since when */
};

void relays_open(struct relays *all);
void relays_close(struct relays *all);

/* Takes an INVOKE, CANCEL, CREDIT or ITEM. */
void relays_take(struct relays *all, const struct runner_frame *frame);
void relays_on_event(struct relays *all, unsigned number, uint32_t events);
void relays_tick(struct relays *all);

/* Closes the idle connections. */
void relays_rest(struct relays *all);
/* Relays what has arrived, and fails the other invocations with that text. */
void relays_abort(struct relays *all, const char *text);

#endif
