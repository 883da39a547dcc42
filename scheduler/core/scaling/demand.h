/* How much of a function's waiting work may start now. These functions change nothing. */
#ifndef SCHEDULER_CORE_SCALING_DEMAND_H
#define SCHEDULER_CORE_SCALING_DEMAND_H

#include "scheduler/core/base/parts.h"

/* The calls and durable invocations that wait for a slot. */
uint32_t function_demand(const struct core *c, const struct function_state *f);

#endif
