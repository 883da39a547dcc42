/* Calls that must run on the current revision or on the canary, because they name it, or because
 * their parent or their browser is on that side. Such a call waits in a queue of that revision, so
 * that it holds up no call that any revision may take. */
#ifndef SCHEDULER_CORE_INVOCATIONS_PINNED_CALLS_H
#define SCHEDULER_CORE_INVOCATIONS_PINNED_CALLS_H

#include "scheduler/core/invocations/attempts.h"

/* Of those of a function that name their revision, so that they can all fail in one turn of the
 * event loop. */
enum { PINNED_CALLS_MAX = 1024 };

#define PINNED_GONE_TEXT "the revision that the call names has stopped serving"

/* Finds the side of the revision that begins with these digits. NOT_FOUND, INVALID. */
struct status pinned_calls_side(const struct function_state *f, const char *prefix,
                                struct revision_state **out, struct errmsg *msg);
void pinned_calls_enter(struct attempt *a, bool first);
void pinned_calls_leave(struct attempt *a);
/* The argument of attempt_place_on for a call that is pinned to s. The old side of a release is
 * whatever serves beside the canary, which may be the revision before the current one. */
const struct revision_state *pinned_calls_filter(const struct function_state *f,
                                                 const struct revision_state *s,
                                                 enum attempt_side by);
/* The first call of a side, if an instance can take it now, which is put in *on. */
struct attempt *pinned_calls_next(const struct core *c, const struct function_state *f,
                                  struct instance **on);
/* Answers all calls that wait for the side. */
void pinned_calls_fail(struct core *c, struct core_time now, const struct revision_state *s,
                       enum status_code code, const char *message);

#endif
