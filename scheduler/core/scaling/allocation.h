/* Gives capacity to the functions that lack instances, in the order of fair_share.h: first free
 * capacity, one instance at a time, then capacity that others hold (preemption.h). */
#ifndef SCHEDULER_CORE_SCALING_ALLOCATION_H
#define SCHEDULER_CORE_SCALING_ALLOCATION_H

#include "scheduler/core/base/parts.h"

/* All zeros is the initial state. */
struct allocation {
    uint32_t waiting; /* functions that have found no capacity since the last round began */
    /* Capacity that was freed since then belongs to the next round. */
    uint64_t fleet_gains;
    bool released;
    bool over_quota;          /* a namespace may hold more than its quota */
    uint64_t enforced_us;     /* the last round of quotas_enforce */
    int64_t reclaim_after_us; /* placement.reclaim_after; 0: never */
    struct node *cursor;      /* where a new claim's first search begins */
};

/* Serves all functions that are awake. */
void allocation_round(struct core *c, struct core_time now);
/* Serves one function without waiting for the round, unless that could pass over another. */
void allocation_request(struct core *c, struct core_time now, struct function_state *f);
/* An instance of f has left the node: the capacity goes to the function it was freed for. */
void allocation_instance_gone(struct core *c, struct core_time now, struct function_state *f,
                              struct node *n);
/* A start of f has failed on the node. */
void allocation_start_failed(struct function_state *f, struct node *n);
/* Whether f waits for capacity that it needs to serve at all, or has a right to. False for a
 * backlog that has its share. */
bool allocation_is_short(const struct function_state *f);

#endif
