/* What the leader decides by time: every 50 ms, or up to 100 ms with thousands of awake functions,
 * and sooner when capacity has come free. */
#ifndef SCHEDULER_CORE_ROUNDS_H
#define SCHEDULER_CORE_ROUNDS_H

#include "scheduler/core/base/parts.h"

/* Runs a round if one is due. */
void rounds_tick(struct core *c, struct core_time now);
/* Whether a round would find nothing to do for the function, however much time passes. */
bool rounds_may_rest(const struct function_state *f);

#endif
