/* What happens to an instance when its deadline (scaling/instance_watch.h) has come. */
#ifndef SCHEDULER_CORE_INVOCATIONS_INSTANCE_DEADLINES_H
#define SCHEDULER_CORE_INVOCATIONS_INSTANCE_DEADLINES_H

#include "scheduler/core/base/parts.h"

/* Looks at the instances whose time has come. */
void instance_watch_round(struct core *c, struct core_time now);

#endif
