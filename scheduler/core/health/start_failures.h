/* Starts that come to nothing, and when the next one is tried. Each side, the current revision or
 * the canary, has its own backoff. */
#ifndef SCHEDULER_CORE_HEALTH_START_FAILURES_H
#define SCHEDULER_CORE_HEALTH_START_FAILURES_H

#include "scheduler/core/base/parts.h"

/* Other nodes than the instance's come first for its revision until then; 0: no longer. */
void start_avoid(struct core *c, const struct instance *i, uint64_t until_us);
/* Whether the side's next start must wait, since the last ones came to nothing. */
bool start_backs_off(const struct core *c, struct core_time now, const struct function_state *f,
                     const struct revision_state *s);
/* An agent that ends a start with this code did not begin it. */
bool start_is_refused(enum status_code code);
/* Whether the failure is the revision's, and not that of the node, its disk or the scheduler. */
bool start_is_own_fault(enum status_code code);
/* Nothing speaks against the side's next start any more. */
void start_allowed(struct revision_state *s);
/* Set when the side's next start may be tried. */
void start_refused(const struct core *c, struct core_time now, struct revision_state *s,
                   const char *node, const char *message);
void start_failed(struct core *c, struct core_time now, struct revision_state *s);
/* A start of the side was evicted. The pause bounds how often two functions can undo each other. */
void start_evicted(struct core_time now, struct revision_state *s);
/* Returns the message of a failed start of the side, or out, which adds advice. */
const char *start_failure_explain(const struct revision_state *s, enum status_code code,
                                  const char *message, char *out, size_t size);

#endif
