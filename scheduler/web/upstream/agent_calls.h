/* The calls that agents send to this gateway for their instances (proto/nested.h). Each becomes an
 * upstream request without a credential, and its answers go back over the agent's link.
 *
 *     call -> (items | credit, either way)* -> call_reply, or the agent's call_cancel
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_UPSTREAM_AGENT_CALLS_H
#define SCHEDULER_WEB_UPSTREAM_AGENT_CALLS_H

#include "scheduler/web/upstream/upstream.h"

struct agent_call;

/* Those of one link. The owner zeroes it, and sets the first five fields. */
struct agent_calls {
    struct upstream *upstream;
    uint64_t boot; /* of the agent */
    void *data;
    /* function: the caller, by whose namespace the message takes turns. False: it is not sent. */
    bool (*send)(void *data, const char *function, const struct message *m);
    /* Whether this gateway can serve the call. Otherwise the agent takes another way. */
    bool (*is_servable)(void *data, const struct call *call);

    struct agent_call *open;
};

/* Whether the agent has sent the message as a caller. */
bool agent_calls_is_own(const struct message *m);
void agent_calls_receive(struct agent_calls *all, const struct message *m);
/* Cancels the open calls. */
void agent_calls_close(struct agent_calls *all);

#endif
