/* Moves instances that scaling.min keeps off the nodes that an awaited child needs. Scale-in,
 * evictions and deploys can put such an instance in the capacity that was left for the child
 * (headroom.h), and the child may not evict it.
 *
 * A moving instance leaves (leaving.h), and serves until its replacement on another node is ready.
 * If the replacement does not start, the instance stays. */
#ifndef SCHEDULER_CORE_SCALING_MOVES_H
#define SCHEDULER_CORE_SCALING_MOVES_H

#include "scheduler/core/base/parts.h"

/* For each time, 0 means never. */
struct moves {
    /* Of a function whose instances move. */
    struct name child;
    uint64_t progress_us; /* when a replacement last had capacity in sight */
    uint64_t moved_us;    /* when a move last ended */
    uint64_t adopted_us;  /* when the leader adopted one of its current starts */
    /* Of a child. */
    uint64_t search_us;  /* the earliest time of its next search */
    uint64_t no_plan_us; /* of its last search, if that ordered nothing */
    uint64_t awaited_us; /* when an instance was last seen moving for it */
    uint64_t needed_us;  /* when a stuck parent last waited for its search */
    uint32_t plans;      /* that it has ordered in a row */
};

/* Orders the moves that f's first instance needs, if parents wait for that instance. A namespace
 * spends a bounded part of the core's effort on that. */
void moves_search(struct core *c, struct core_time now, struct function_state *f);
/* Cancels the instance's move if its replacement cannot start, or if the child no longer waits. */
void moves_look(struct core *c, struct core_time now, struct instance *i);

/* Whether the child waits for the replacement of a moving instance. */
bool moves_are_awaited(struct core_time now, const struct function_state *f);
/* Whether the child's search for moves is expected soon, or its moves go on. */
bool moves_are_pending(const struct core *c, const struct function_state *f);
/* Whether the child's search is due, but has not run since that time. False after 30 s. */
bool moves_search_is_overdue(const struct core *c, const struct function_state *f,
                             uint64_t since_us);
/* Whether an earlier leader may have ordered a move of f that still goes on. Agents report a move
 * only as a start above scaling.min. False after 5 minutes, since a start can hang. */
bool moves_may_be_adopted(const struct core *c, const struct function_state *f);
/* Whether an instance of f moves off that node, where f may then start no other. */
bool moves_vacate(const struct core *c, const struct function_state *f, const struct node *n);
/* Whether f's next instance replaces a moving instance that scaling.min needs. */
bool moves_lack_replacement(const struct function_state *f);

#endif
