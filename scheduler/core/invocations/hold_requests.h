/* What an owner may ask of a hold: its options and labels at the spawn, new tags (the action
 * sandbox.tag), and the renewal of its timeout (sandbox.renew, or a spawn that repeats its key).
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_INVOCATIONS_HOLD_REQUESTS_H
#define SCHEDULER_CORE_INVOCATIONS_HOLD_REQUESTS_H

#include "scheduler/core/base/parts.h"

struct peer;

/* For a spawn whose function exists: authorizes its options, and puts them into the command with
 * their images pinned. The command borrows from m and the arena. INVALID, DENIED, NOT_FOUND. */
struct status hold_requests_fill(struct core *c, const struct peer *p, const struct spawn *m,
                                 struct arena *a, struct command_spawn *out, struct errmsg *msg);
/* If the hold runs and was renewed, gives its attempt and its agent the new timeout. j may be
 * NULL. */
void hold_requests_renewed(struct core *c, struct core_time now, const struct job *j);

#endif
