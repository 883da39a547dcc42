/* A function that evicts instances for a new revision or a replacement starts an instance in their
 * capacity, even if no invocation needs it. The evicted instance may have been its last, and with
 * that instance the rollout's demand ends:
 *
 *     evicted -> the victims end, and their GPUs are checked -> a start -> an instance is ready
 *         +----> the starts fail (trials.h); after a rollback, the previous revision starts
 *         +----> no start has succeeded or failed for EVICTION_WAIT_US after the grant has ended
 *
 * Only the leader that has evicted knows of it. A later leader learns it from a trial start. */
#ifndef SCHEDULER_CORE_HEALTH_EVICTION_WAIT_H
#define SCHEDULER_CORE_HEALTH_EVICTION_WAIT_H

#include "scheduler/core/base/parts.h"

/* Long enough for an agent to reconnect, or to take a GPU back from a memory snapshot. */
enum { EVICTION_WAIT_US = 30000000 };

/* All zeros: the function has evicted nothing under this leader. */
struct eviction_wait {
    struct digest revision; /* for which it has evicted; zeros once an instance has been ready */
    uint64_t until_us;      /* when the wait for the capacity ends; 0: it has ended */
    bool is_replaced;       /* an instance has become ready after the eviction */
};

/* Called before the function evicts instances for its next start. */
void eviction_begin(struct core_time now, struct function_state *f);
/* Keeps the wait open for the next try, or for the rollback. */
void eviction_start_failed(struct core_time now, struct function_state *f);
/* Called when an instance of the current revision is ready. */
void eviction_end(struct function_state *f);
/* Renews or ends the wait. */
void eviction_round(struct core_time now, struct function_state *f);

/* Whether the function wants an instance in the capacity that it has freed. */
bool eviction_is_awaited(const struct function_state *f);
/* Whether instances were evicted for the current revision, and none of it has been ready since. */
bool eviction_is_for_current(const struct function_state *f);

#endif
