/* Finds the nodes on which a claimant could get capacity. A search plans on a bounded sample of the
 * nodes, so its cost does not grow with the cluster. */
#ifndef SCHEDULER_CORE_SCALING_PREEMPTION_SEARCH_H
#define SCHEDULER_CORE_SCALING_PREEMPTION_SEARCH_H

#include "scheduler/core/scaling/preemption_plan.h"

enum { SEARCH_NODES_MAX = 32 };

struct preemption_search {
    struct preemption_plan plans[SEARCH_NODES_MAX]; /* the best first */
    size_t count;
    uint64_t steps; /* the effort */
};

/* For a function above its namespace's quota, the only plan is one for the quota, and exists only
 * if a node could be found afterwards. */
void preemption_search_open(struct preemption_search *s, struct core *c, struct core_time now,
                            struct function_state *f);
void preemption_search_close(struct preemption_search *s);
/* As preemption_plan_open, but only as far as the scope's reservation allows. */
bool preemption_search_scope(struct preemption_plan *p, const struct claimant *k,
                             struct capacity_scope *scope, uint64_t *steps);

#endif
