/* What counts as wrong: each function looks at one thing, and raises its alerts (alerts.h). */
#ifndef SCHEDULER_CORE_ALERT_CHECKS_H
#define SCHEDULER_CORE_ALERT_CHECKS_H

#include "scheduler/core/base/parts.h"

void alert_check_cluster(struct core *c, struct core_time now);
void alert_check_node(struct core *c, struct core_time now, const struct catalog_node *known);
void alert_check_function(struct core *c, struct core_time now, const struct function_state *f);
/* A function's durable invocations, which outlive it. */
void alert_check_jobs(struct core *c, struct core_time now, const struct job_function *jobs);

#endif
