/* Schedules, and the hold of durable work. */
#ifndef SCHEDULER_CORE_INVOCATIONS_SCHEDULES_H
#define SCHEDULER_CORE_INVOCATIONS_SCHEDULES_H

#include "scheduler/core/base/parts.h"

/* Why no durable work starts and no schedule fires: the setting work.hold; NULL without it. */
const char *durable_hold(const struct core *c);
/* What keeps work from starting, and what ends that; empty: no hold. */
void durable_hold_text(const struct core *c, char out[REASON_BYTES_MAX]);
void durable_schedules(struct core *c, struct core_time now);
/* The schedule's next time after that; 0: there is none, or its texts are of a later version. */
uint64_t durable_schedule_next(const struct schedule_spec *k, uint64_t after_ms);
/* The time after which the schedule's times count: its last one, or when its times were changed. */
uint64_t durable_schedule_since(const struct core *c, const struct catalog_function *f,
                                const struct schedule_spec *k);

#endif
