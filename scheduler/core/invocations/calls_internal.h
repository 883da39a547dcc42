/* What call_admission.c needs of calls.c. */
#ifndef SCHEDULER_CORE_INVOCATIONS_CALLS_INTERNAL_H
#define SCHEDULER_CORE_INVOCATIONS_CALLS_INTERNAL_H

#include "scheduler/core/invocations/calls.h"

enum { CALLS_RETRY_AFTER_MS = 200 };

/* Whether the caller's connection can take no further output of the function now. */
bool calls_are_congested(const struct core *c, uint64_t peer, const struct function_state *f);
/* Each takes a call that is in no queue. */
void calls_enter_queue(struct core *c, struct attempt *a, bool first);
void calls_enter_named(struct core *c, struct attempt *a, struct instance *i);
void calls_run_on(struct core *c, struct core_time now, struct attempt *a, struct instance *i);

#endif
