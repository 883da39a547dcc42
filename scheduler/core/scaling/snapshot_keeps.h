/* Tells agents when to keep the snapshots and standby instances of functions with
 * scaling.idle: auto (placement/tier_plan.h). Agents see no gaps between invocations, so the leader
 * plans for them. */
#ifndef SCHEDULER_CORE_SCALING_SNAPSHOT_KEEPS_H
#define SCHEDULER_CORE_SCALING_SNAPSHOT_KEEPS_H

#include "scheduler/core/base/parts.h"

/* The instance has ended and is about to be removed. Sends a plan if it was its revision's last on
 * the node. */
void snapshot_keeps_plan(struct core *c, struct core_time now, const struct instance *i);

#endif
