/* What a child inherits from the invocations above it. It is read from the ancestors that run, so
 * it ends at a call that a former leader has started. */
#ifndef SCHEDULER_CORE_INVOCATIONS_ANCESTORS_H
#define SCHEDULER_CORE_INVOCATIONS_ANCESTORS_H

#include "scheduler/core/scaling/awaited.h"

/* The running attempt above a; NULL if there is none, or if a is detached and not awaited. */
struct attempt *ancestors_parent(const struct core *c, const struct attempt *a);

/* For the children of an invocation, which may be zero, that runs on the instance. */
struct inheritance ancestors_inheritance(const struct core *c, struct core_time now,
                                         const struct instance *i, struct id128 invocation);

/* Whether the invocation or one above it is of the function. */
bool ancestors_include(const struct core *c, struct id128 invocation,
                       const struct function_state *f);

/* The place of a tree of invocations among the jobs that wait. */
struct turn {
    uint32_t priority, weight;
    uint64_t tenant; /* a hash; 0: not known */
};
struct turn ancestors_turn(const struct core *c, struct id128 invocation);
/* The key of the turn of a tenant or a user. */
uint64_t ancestors_turn_key(const char *tenant);

#endif
