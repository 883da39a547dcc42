/* Orders that bring a revision's images to a node before an instance starts there
 * (proto/prefetch.h). A rollout that must evict old instances sends one to all their nodes, and an
 * old instance serves until the order of its node has ended. A pool sends one to its spare
 * machines.
 *
 *     FETCHING -> DONE: the node holds the images until the rollout has finished
 *         +-----> FAILED: the agent says so, or the fetch stalls; the start fetches what is missing
 *
 * Soft state. A new leader orders again, and the agent continues the fetch that it has. */
#ifndef SCHEDULER_CORE_SCALING_PREFETCH_H
#define SCHEDULER_CORE_SCALING_PREFETCH_H

#include "proto/prefetch.h"
#include "scheduler/core/model/fetch_meter.h"

/* A node has at most one for each function. */
struct prefetch_order {
    struct name function;
    struct digest revision;
    enum prefetch_state state;
    bool is_for_spare;
    bool is_held; /* the leader renews the agent's hold */
    uint64_t ordered_us, sent_us, ended_us;
    struct fetch_meter meter;
    struct prefetch_order *prev, *next;
};

/* For how long the instance is expected to serve until its node has the images of the function's
 * next instance. 0: it may be evicted for that instance. */
int64_t prefetch_wait_us(struct core_time now, const struct instance *i);
/* Orders the images of the function's next instance on the nodes of its old instances. */
void prefetch_for_rollout(struct core *c, struct core_time now, struct function_state *f);
/* Orders the images of the function's current revision on a node without instances, if they fit. */
void prefetch_for_spare(struct core *c, struct core_time now, struct node *n,
                        const struct function_state *f);
/* Takes the agent's reports, and renews, repeats or ends the node's orders. */
void prefetch_heartbeat(struct core *c, struct core_time now, struct node *n,
                        const struct heartbeat *h);
void prefetch_forget(struct node *n);

/* The node's unfinished order for the function; NULL: none. */
const struct prefetch_order *prefetch_running(struct core_time now, const struct node *n,
                                              const struct function_state *f);
/* An old instance that serves during such an order, while the function's next instance lacks
 * capacity; NULL: none. */
const struct instance *prefetch_awaited(struct core_time now, const struct function_state *f);
/* Describes the progress of the node's order for the function. False: none is running. */
bool prefetch_explain(struct core_time now, const struct node *n, const struct function_state *f,
                      char *out, size_t out_size);

#endif
