/* How much of a function's waiting work may start now. These functions change nothing. */
#ifndef SCHEDULER_CORE_SCALING_DEMAND_H
#define SCHEDULER_CORE_SCALING_DEMAND_H

#include "scheduler/core/base/parts.h"

struct job_function;

/* The calls and durable invocations that wait for a slot. */
uint32_t function_demand(const struct core *c, const struct function_state *f);
/* Why no durable work starts and no schedule fires: the setting work.hold; NULL without it. */
const char *durable_hold(const struct core *c);
/* Whether that setting applies to the queue. Shells, sandboxes and builds pass it, as calls do. */
bool durable_is_paused(const struct core *c, const struct job_function *f);
/* What keeps work from starting, and what ends that; empty: no hold. */
void durable_hold_text(const struct core *c, char out[REASON_BYTES_MAX]);
/* Returns how many durable invocations could start if there were slots. */
uint32_t durable_demand(const struct core *c, const struct function_state *f);
/* limits.running, or less after timeouts behind queued calls (queued_children.h); 0: no limit. */
uint32_t durable_running_max(const struct function_state *f);
/* Returns how many attempts the function's own limits let start at that time. */
uint64_t durable_own_allowance(const struct core *c, uint64_t now_us,
                               const struct function_state *f);
/* Whether durable invocations of the function wait, and neither a hold nor a blockage stops
 * them. */
bool durable_may_start(const struct core *c, const struct function_state *f);
/* How many attempts of a function that calls others may start under namespace.NAME.running. */
uint64_t durable_parent_allowance(const struct core *c, const struct function_state *f);

/* During a hold, only so many of a function's awaited jobs are looked at. */
enum { DURABLE_AWAITED_MAX = 4096 };

#endif
