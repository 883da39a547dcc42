/* Keeps the leader's unconfirmed clock in the replicated state: scheduler/state/access_clock.h. */
#ifndef SCHEDULER_CORE_CLUSTER_CLOCK_RECORD_H
#define SCHEDULER_CORE_CLUSTER_CLOCK_RECORD_H

#include "scheduler/core/base/parts.h"

/* Proposes COMMAND_CLOCK if one is due. The leader calls it after comparing its clock. */
void clock_record_update(struct core *c, struct core_time now);

#endif
