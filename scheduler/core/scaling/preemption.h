/* Evicts instances for functions that lack capacity.
 *
 *     search -> a plan is ready now: its victims stop together, and the scope is granted
 *            -> otherwise: the best plan's victims pause, and the claim watches the best scopes
 *     an instance becomes idle -> it is offered to the watchers, before it gets new work
 *
 * So the first instance that becomes idle is evicted, and nothing stops unless the claimant then
 * fits. */
#ifndef SCHEDULER_CORE_SCALING_PREEMPTION_H
#define SCHEDULER_CORE_SCALING_PREEMPTION_H

#include "scheduler/core/base/parts.h"

/* How many more instances f may evict others for now. A queue that would be gone before a start is
 * done justifies none. */
uint32_t preemption_wanted(const struct core *c, struct core_time now,
                           const struct function_state *f);
/* Searches for victims for f, whose claim is open, and sets the time of its next search. Spends
 * the core's effort. */
void preemption_search(struct core *c, struct core_time now, struct function_state *f);
/* Offers an instance whose last attempt has ended to the watchers of its node and quota. */
void preemption_offer(struct core *c, struct core_time now, struct instance *i);

#endif
