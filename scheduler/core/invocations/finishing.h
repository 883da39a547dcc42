/* The ends of durable attempts, on their way into the log. */
#ifndef SCHEDULER_CORE_INVOCATIONS_FINISHING_H
#define SCHEDULER_CORE_INVOCATIONS_FINISHING_H

#include "scheduler/core/base/parts.h"

/* Ends of invocations that are too old, in flight at once. A function takes at most half. */
enum { TOO_OLD_PENDING_MAX = 2000 };

/* Handles the result of w's attempt, and frees w. */
void durable_ended(struct core *c, struct core_time now, struct attempt *w, const struct result *r,
                   uint64_t peer, const char *node);
/* Handles a result that no attempt waits for: of an older attempt, or from before this leader's
 * time. The first committed success counts. */
void durable_late(struct core *c, struct core_time now, uint64_t peer, const struct result *r);
/* Proposes the end of j, which is busy and has never run. False: its function has its
 * share of TOO_OLD_PENDING_MAX in flight; each of those dispatches the function when it commits. */
bool finishing_unstarted(struct core *c, struct core_time now, const struct job *j,
                         enum status_code code, const char *message);
/* No instance of f can start. If f has no retries, ends its waiting jobs with `once`, as its
 * waiting calls end. Jobs beyond TOO_OLD_PENDING_MAX end after the next failed start. */
void finishing_start_failed(struct core *c, struct core_time now, const struct function_state *f,
                            enum status_code code, const char *message);
/* Leadership is lost. What was on its way into the log may get there: its job waits again until it
 * does. */
void finishing_role_lost(struct core *c, struct core_time now);

/* Proposes the end of the busy job's last attempt, which the log lacks. A later leader then adopts
 * no attempt that has been retried (attempt_leases.h). */
void finishing_lost(struct core *c, struct core_time now, const struct job *j);

#endif
