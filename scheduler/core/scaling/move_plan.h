/* Which instances must move (moves.h) so that a child fits, together with its callee. The search is
 * greedy and bounded: it swaps no instances, and can miss a tight fit. Planning changes nothing. */
#ifndef SCHEDULER_CORE_SCALING_MOVE_PLAN_H
#define SCHEDULER_CORE_SCALING_MOVE_PLAN_H

#include "scheduler/core/base/parts.h"

enum { MOVE_PLAN_MAX = 32 };

struct move_plan {
    struct instance *moved[MOVE_PLAN_MAX];
    size_t count;   /* 0: evictions are enough, or no moves were found */
    uint64_t steps; /* the effort */
};

struct move_plan move_plan_find(const struct core *c, struct core_time now,
                                const struct function_state *child);
/* Whether a start of the function would replace a moving instance, and is likely to succeed. */
bool move_plan_can_replace(const struct core *c, struct core_time now,
                           const struct function_state *f);

#endif
