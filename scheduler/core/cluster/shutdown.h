/* When a scheduler that was told to stop may close its connections without failing a call.
 *
 * A former leader waits for the calls that it has sent (former_calls.h). A leader without a
 * successor goes on serving while calls from before the stop run, for at most half of the time, so
 * that a long call does not hold up new calls. Then it refuses calls and spawns with NOT_LEADER,
 * and waits for the rest. The setting schedulers.stop_timeout bounds the whole wait.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_CLUSTER_SHUTDOWN_H
#define SCHEDULER_CORE_CLUSTER_SHUTDOWN_H

#include "scheduler/core/core.h"

/* Begins the wait, or goes on with it; call it after each tick. True: every call is answered. With
 * `hurry`, or when the time is up, running calls are answered with UNKNOWN. */
bool shutdown_step(struct core *c, struct core_time now, bool hurry);
/* Whether every call and spawn that is still unanswered has had no effect. */
bool shutdown_is_clean(const struct core *c);
/* How many calls of a former leadership still run. */
uint32_t shutdown_former_calls(const struct core *c);

#endif
