/* Capacity that is left for children. An instance that waits for a child keeps its memory and its
 * GPUs, so parents must not fill the cluster or their quota.
 *
 * A function with `calls` starts an instance only if every path of its callees still fits beside
 * the instances that a child could not evict: those of parents, of higher priorities, and those
 * that scaling.min keeps. Then the parent that has started last can always finish. The rule does
 * not apply if the path would not fit without the parents either, even after the callees have
 * preempted the minimums that they outrank. */
#ifndef SCHEDULER_CORE_SCALING_HEADROOM_H
#define SCHEDULER_CORE_SCALING_HEADROOM_H

#include "scheduler/core/base/parts.h"

struct victim;

struct headroom {
    /* Until then it counts as calling without parents, which lend nothing. */
    uint64_t keeps_cpu_us;
    struct name callee; /* for which its last start left the capacity; empty: none */
};

/* Whether the next instance of the function may wait for children. */
bool headroom_applies(const struct function_state *f);

struct headroom_check {
    const struct core *core;
    const struct function_state *function;
    const struct victim *gone; /* instances that count as stopped */
    size_t gone_count;
    const struct function_state *lacking; /* set by a refusal: the callee that would not fit */
    uint64_t steps;                       /* grows by the effort */
};

/* Whether the function's next instance may start on that node, or within its quota. */
bool headroom_on_node(struct headroom_check *k, const struct node *n);
bool headroom_in_quota(struct headroom_check *k);
/* The callee that would not fit, on whichever node that instance started. NULL: all fit, or the
 * instance itself does not. */
const struct function_state *headroom_lacking(struct headroom_check *k);

/* Whether the instance counts as one of those that its function's scaling.min keeps. */
bool headroom_is_within_min(const struct instance *i);
/* Whether scaling.min protects the instance from f's callees, and would protect another instance
 * after its eviction. Headroom must apply to f. */
bool headroom_eviction_moves_minimum(const struct core *c, const struct instance *i,
                                     const struct function_state *f);

/* Whether g calls f, directly or through other functions. */
bool headroom_descends(const struct core *c, const struct function_state *f,
                       const struct function_state *g);

/* An idle instance may stop, despite scaling.min, for the first instance that waiting parents need.
 * A canary's does so at once. An ancestor's does so if no other victim is found soon. */
enum yield { YIELD_NOT, YIELD_AT_ONCE, YIELD_LAST };
enum yield headroom_yield(const struct core *c, const struct instance *i,
                          const struct function_state *f);

/* How many attempts the descendants of one attempt may need at a time in its namespace. */
uint32_t headroom_depth(const struct core *c, const struct function_state *f);

/* Whether each path of the function's callees would fit if no other parents ran. */
bool headroom_fits_alone(const struct core *c, const struct function_state *f);
/* Whether the function's callees fit only once its leaving instances have stopped. */
bool headroom_is_taken_by_old(struct headroom_check *k);

/* Whether only instances that are stuck (nested_deadlocks.h) keep the function's next instance
 * from the nodes, or from its quota. */
bool headroom_is_stuck(const struct core *c, const struct function_state *f, bool in_quota);
/* Whether that instance is held back for a callee that such instances keep from the nodes. */
bool headroom_callee_is_stuck(const struct core *c, const struct function_state *f);

#endif
