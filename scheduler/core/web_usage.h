/* The HTTP requests of a function, as all skep-web processes report them: totals for metrics, and
 * the same steps as usage.h has for calls. */
#ifndef SCHEDULER_CORE_WEB_USAGE_H
#define SCHEDULER_CORE_WEB_USAGE_H

#include "scheduler/core/usage.h"

/* Statuses below 300, among them 101, count as 2xx. */
enum web_class { WEB_2XX, WEB_3XX, WEB_4XX, WEB_5XX, WEB_CLASSES };

struct web_step {
    uint64_t number; /* as usage_steps.last */
    uint32_t requests[WEB_CLASSES];
    uint32_t p50_us, p99_us;
};

struct web_usage {
    struct web_totals totals;
    uint64_t last;
    struct usage_spread spread; /* of the step `last` */
    struct web_step ring[USAGE_STEPS];
};

/* count->count is not 0. */
void web_totals_add(struct web_totals *t, const struct web_count *count);
void web_usage_add(struct web_usage *u, uint64_t step, const struct web_count *count);
/* Zeros for a step without requests; u may be NULL. */
struct web_step web_usage_step(const struct web_usage *u, uint64_t step);

#endif
