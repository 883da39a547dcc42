/* Runs the checks of alert_checks.h: in slices on each tick, and all at once before a request reads
 * the alerts. */
#ifndef SCHEDULER_CORE_ALERT_PASSES_H
#define SCHEDULER_CORE_ALERT_PASSES_H

#include "scheduler/core/base/parts.h"

/* Does the next slice of a pass, when one is due. */
void alerts_tick(struct core *c, struct core_time now);

#endif
