/* What happens to an instance by time alone. */
#ifndef SCHEDULER_CORE_SCALING_INSTANCE_WATCH_H
#define SCHEDULER_CORE_SCALING_INSTANCE_WATCH_H

#include "scheduler/core/base/parts.h"

/* When the instance must be looked at; 0: in every round; UINT64_MAX: not before it changes. */
uint64_t instance_watch_due_us(const struct instance *i);
/* Sees to it that the instance is looked at by then. */
void instance_watch_set(struct core *c, struct instance *i);
/* Looks at the instances whose time has come. */
void instance_watch_round(struct core *c, struct core_time now);

#endif
