/* The instances of a function during a canary release.
 *
 * A function has one claim and one place in the fleet, and both are for the revision of f->next.
 * When the canary and the old revision both lack instances, they take turns. On a full cluster the
 * canary may evict old instances in proportion to its weight, but never the last one.
 *
 * A staged revision needs one instance, once. That trial may evict the last old instance, and gives
 * its capacity up when it has passed, so the functions of a deploy can take turns on few GPUs. */
#ifndef SCHEDULER_CORE_RELEASES_RELEASE_STARTS_H
#define SCHEDULER_CORE_RELEASES_RELEASE_STARTS_H

#include "scheduler/core/base/parts.h"

/* In all of these, the function has a canary. */

/* Called each round. Notes what keeps either side from starting, and sets f->next. */
void release_starts_tick(struct core *c, struct core_time now, struct function_state *f);
/* Only sets f->next. */
void release_starts_choose(struct core *c, struct core_time now, struct function_state *f);
/* How many instances the canary lacks. Those that start count as there. */
uint32_t release_starts_lacking(const struct core *c, const struct function_state *f);
/* Whether the canary has more ready instances than it needs. */
bool release_starts_exceed(const struct core *c, const struct function_state *f);
/* function_demand for the old revision. */
uint32_t release_starts_old_demand(const struct core *c, const struct function_state *f);
/* scaling.min for the old revision. */
uint32_t release_starts_old_min(const struct function_state *f);
/* Whether the canary's next instance may take the place of an old one. */
bool release_starts_may_evict(const struct function_state *f);
/* Whether the instance has passed the trial of a staged revision, and any claimant may evict it. */
bool release_starts_is_spare(struct core_time now, const struct instance *i);
/* Whether invocations wait that must run on the canary. */
bool release_starts_is_needed(const struct function_state *f);

#endif
