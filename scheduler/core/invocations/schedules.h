/* Fires the functions' schedules. */
#ifndef SCHEDULER_CORE_INVOCATIONS_SCHEDULES_H
#define SCHEDULER_CORE_INVOCATIONS_SCHEDULES_H

#include "scheduler/core/base/parts.h"

void durable_schedules(struct core *c, struct core_time now);
/* The time after which the schedule's times count: its last one, or when its times were changed. */
uint64_t durable_schedule_since(const struct core *c, const struct catalog_function *f,
                                const struct schedule_spec *k);

#endif
