/* When an instance is next checked. invocations/instance_deadlines.c does the check. */
#ifndef SCHEDULER_CORE_SCALING_INSTANCE_WATCH_H
#define SCHEDULER_CORE_SCALING_INSTANCE_WATCH_H

#include "scheduler/core/base/parts.h"

/* When the instance must be looked at; 0: in every round; UINT64_MAX: not before it changes. */
uint64_t instance_watch_due_us(const struct instance *i);
/* Sees to it that the instance is looked at by then. */
void instance_watch_set(struct core *c, struct instance *i);
/* When the leader gives up the instance's start. */
uint64_t instance_start_due_us(const struct instance *i);
/* When the leader repeats the instance's stop. */
uint64_t instance_stop_due_us(const struct instance *i);

#endif
