/* Timeouts of parents whose descendants were queued. Such a timeout uses no retry.
 *
 * A parent's waits have ended when its result arrives, so the periodic check of all waits notes the
 * queued ones in the attempts above them.
 *
 * Spawned children keep their places and results for the next attempt. Calls do not, so parents
 * that crowd a callee with calls would all time out again. Their function therefore runs half as
 * many attempts after such a timeout, and one more for each attempt that ends with time to spare.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_INVOCATIONS_QUEUED_CHILDREN_H
#define SCHEDULER_CORE_INVOCATIONS_QUEUED_CHILDREN_H

#include "scheduler/core/invocations/attempts.h"

/* Free attempts of a parent that may be making no progress. One that waits for the children of its
 * earlier attempts, at a function that serves, is bounded by its deadline and JOB_ATTEMPTS_MAX. */
enum { QUEUED_CHILDREN_REPEATS_MAX = 10 };

/* Notes the parent's waits, in a check that stands for period_us. */
void queued_children_note(struct core *c, struct core_time now, const struct nested_parent *p,
                          uint64_t period_us);

struct parent_timeout {
    const char *cause; /* static, to follow the timeout's message; NULL: no child was queued */
    bool excused;
};
/* Judges an attempt that ends now with that code. */
struct parent_timeout queued_children_judge(const struct core *c, struct core_time now,
                                            const struct attempt *a, enum status_code code);
/* The same for a durable attempt of which this leader knows only the result. */
struct parent_timeout queued_children_judge_late(const struct core *c, const struct job *j,
                                                 enum status_code code);
/* Returns the message, or `text` with the message and the cause. */
const char *queued_children_explain(struct parent_timeout t, const char *message,
                                    char text[REASON_BYTES_MAX]);

/* Adjusts function_state.parents_max for a durable attempt that still counts as running. */
void queued_children_pace(struct core_time now, const struct attempt *a, enum status_code code);

#endif
