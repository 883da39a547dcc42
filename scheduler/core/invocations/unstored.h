/* Durable attempts whose output waits to be stored. */
#ifndef SCHEDULER_CORE_INVOCATIONS_UNSTORED_H
#define SCHEDULER_CORE_INVOCATIONS_UNSTORED_H

#include "scheduler/core/base/parts.h"

enum { UNSTORED_TEXT_BYTES = 2 * REASON_BYTES_MAX };

/* Writes why that keeps the function's invocation j from finishing, or "". j NULL: any invocation,
 * and only for refused outputs. */
void unstored_explain(const struct core *c, const struct job_function *f, const struct job *j,
                      char out[UNSTORED_TEXT_BYTES]);
/* Raises an alert for each blocked namespace. */
void unstored_alert(struct core *c, struct core_time now);
/* Takes the attempts that a registration names as finished: their results follow, so they do not
 * run again. */
void unstored_reported(struct core *c, struct core_time now, uint64_t peer,
                       const struct node_register *r);
/* The invocation no longer waits for an output to be stored: its result is here. */
void unstored_end(struct core *c, struct core_time now, struct id128 invocation);
void unstored_tick(struct core *c, struct core_time now);
void unstored_role_lost(struct core *c, struct core_time now);

#endif
