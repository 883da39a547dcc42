/* Which holds a function that lacks capacity may end, and the notices to their owners.
 *
 * The policy's verdict comes first, as for any instance. But a hold cannot run again, so an equal
 * priority ends it only if its namespace has more than its fair share of a resource that the
 * function lacks. Shares and holdings count only the nodes and GPUs that the function can use. */
#ifndef SCHEDULER_CORE_HOLDS_HOLD_SHARES_H
#define SCHEDULER_CORE_HOLDS_HOLD_SHARES_H

#include "scheduler/core/scaling/preemption_plan.h"

/* Renews f->hold_shares every few seconds while holds run. Called before each search. */
void hold_shares_update(struct core *c, struct core_time now, struct function_state *f);
/* The time until the claimant may end the victim's hold, or PREEMPTION_NEVER. */
int64_t hold_shares_interrupt_us(const struct claimant *k, const struct victim *v);
/* Gives notice to the holds that the plan waits for. Those that the next plans will need get theirs
 * too, so that the grace periods overlap. */
void hold_shares_notify(struct core *c, const struct claimant *k, const struct preemption_plan *p);
/* Why f ends the hold on the instance. */
const char *hold_shares_reason(const struct function_state *f, const struct instance *i);

#endif
