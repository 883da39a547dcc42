/* Which instances of one scope (a node or a quota) free enough for a claimant's next instance
 * soonest. Planning changes nothing. */
#ifndef SCHEDULER_CORE_SCALING_PREEMPTION_PLAN_H
#define SCHEDULER_CORE_SCALING_PREEMPTION_PLAN_H

#include "scheduler/core/scaling/claims.h"
#include "scheduler/core/scaling/victims.h"

struct preemption_plan {
    struct capacity_scope *scope;
    struct victim *victims; /* in the order of victim_compare, with those that stop already */
    size_t count;
    int64_t ready_us; /* until all victims can be evicted; 0: now */
    int64_t lost_us;  /* the sum over the victims */
    struct resources freed;
    bool in_place; /* it passes another function's reservation: claim_grant_in_place */
};

/* False: the instances that may be evicted do not free enough, and there is nothing to close.
 * *steps grows by the effort. */
bool preemption_plan_open(struct preemption_plan *p, const struct claimant *k,
                          struct capacity_scope *scope, uint64_t *steps);
void preemption_plan_close(struct preemption_plan *p);
/* For qsort: the soonest first, then the least harmful. */
int preemption_plan_compare(const void *a, const void *b);
/* How many instances planning looks at in the scope. */
size_t preemption_plan_size(const struct capacity_scope *scope);

#endif
