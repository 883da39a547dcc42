/* The instances that keep a waiting function from a node or from its quota, each with its verdict.
 * Unlike a preemption plan, the list includes the instances that stay. It serves only explanations.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_QUERY_BLOCKERS_H
#define SCHEDULER_CORE_QUERY_BLOCKERS_H

#include "scheduler/core/scaling/victims.h"

/* How hard it is for the claimant to get an instance's capacity. */
enum firmness { FIRM_NOT, FIRM_FOR_NOW, FIRM_SHARE, FIRM_MINIMUM, FIRM_PRIORITY, FIRM_OWN };

struct blockers {
    const struct function_state *function;
    const struct node *node; /* NULL: the quota */
    struct victim *all;      /* the least firm first; the caller may reorder them */
    size_t count;
    struct fleet_hold **holds; /* scratch space */
};

enum firmness blocker_firmness(const struct victim *v);
/* Assesses each instance as if the evictable instances before it were gone. */
void blockers_open(struct blockers *b, const struct claimant *k, const struct node *n);
void blockers_close(struct blockers *b);
/* 0 if the function fits once the first `gone` instances have stopped. Otherwise, on a node, the
 * failing checks as fleet_failing returns them. */
uint32_t blockers_failing(const struct blockers *b, size_t gone);
/* How many of the first instances must stop; more than b->count if that would not suffice. */
size_t blockers_needed(const struct blockers *b);

#endif
