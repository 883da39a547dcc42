/* The alert minimums_block: the last instances of other namespaces' scaling.min keep a function
 * from every node. It names functions of those namespaces, so only cluster.read shows it.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_MINIMUM_ALERTS_H
#define SCHEDULER_CORE_MINIMUM_ALERTS_H

#include "scheduler/core/base/parts.h"

/* Checks the function and its sandboxes, during a pass of the alerts. */
void minimum_alerts_raise(struct core *c, struct core_time now, const struct function_state *f);

#endif
