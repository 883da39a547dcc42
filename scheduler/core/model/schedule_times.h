/* When a schedule fires, by its cron expression and its time zone. */
#ifndef SCHEDULER_CORE_MODEL_SCHEDULE_TIMES_H
#define SCHEDULER_CORE_MODEL_SCHEDULE_TIMES_H

#include "common/function/zone.h"
#include "scheduler/core/base/parts.h"

struct schedule_times {
    struct cron cron;
    struct zone zone;
    bool local;
};

/* The schedule's next time after that; 0: there is none, or its texts are of a later version. */
uint64_t durable_schedule_next(const struct schedule_spec *k, uint64_t after_ms);
/* False: an older build may have known more; these texts were checked when it was deployed. */
bool schedule_times_read(const struct schedule_spec *k, struct schedule_times *out);
uint64_t schedule_times_next(const struct schedule_times *t, uint64_t after_ms);

#endif
