/* Instances that exit soon after they became ready, one after another. Their replacements start
 * with growing delays, unless invocations wait: an input that crashes its instance must not keep
 * other invocations waiting. */
#ifndef SCHEDULER_CORE_HEALTH_CRASH_LOOPS_H
#define SCHEDULER_CORE_HEALTH_CRASH_LOOPS_H

#include "scheduler/core/base/parts.h"

/* Of one revision. All zeros: no instance has crashed. */
struct crash_loop {
    uint32_t crashes; /* in a row; instances that ran at the same time count once */
    uint64_t last_us; /* of the last counted crash */
};

/* Called when an agent reports the end of an instance, before the instance is removed. */
void crash_loop_ended(struct core_time now, const struct instance *i, enum status_code code);
/* Whether the function's next start must wait. */
bool crash_loop_backs_off(const struct core *c, struct core_time now,
                          const struct function_state *f);
/* Describes the function's crash loop. False: it is not in a crash loop. */
bool crash_loop_explain(struct core_time now, const struct function_state *f,
                        char out[REASON_BYTES_MAX]);

#endif
