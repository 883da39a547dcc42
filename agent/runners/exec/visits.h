/* Passes HTTP requests to the ports of a sandbox, with the relays of the server runner.
 *
 * Thread: the runner's only one. */
#ifndef AGENT_RUNNERS_EXEC_VISITS_H
#define AGENT_RUNNERS_EXEC_VISITS_H

#include "agent/runners/http/relays.h"

/* Poll relays.epoll_fd. */
struct visits {
    struct relays relays;
    struct backend none;
    uint64_t tick_ms;
};

/* count: how many requests may be open. False: errno. */
bool visits_open(struct visits *v, struct channel *channel, unsigned count);
void visits_close(struct visits *v);

/* True: the frame is only for a visit. A CANCEL may be for a command too. */
bool visits_take(struct visits *v, const struct runner_frame *frame, uint64_t now_ms);
/* When the descriptor is readable. */
void visits_serve(struct visits *v, uint64_t now_ms);
/* Returns when to call it again; UINT64_MAX: only after an event. */
uint64_t visits_tick(struct visits *v, uint64_t now_ms);

#endif
