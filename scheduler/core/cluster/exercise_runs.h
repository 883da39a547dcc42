/* What a scheduler does about the open runs of exercises (scheduler/state/exercises.h):
 *
 *     a lease or a drain is over -> the leader commits that
 *     any scheduler takes a stop -> it notes the run until the stop is committed; the leader ends
 *     the run's faults at once, and commits the stop when it can
 *
 * scheduler/server/drills.c sends the orders to daemons, and uses the second half of this file. */
#ifndef SCHEDULER_CORE_CLUSTER_EXERCISE_RUNS_H
#define SCHEDULER_CORE_CLUSTER_EXERCISE_RUNS_H

#include "scheduler/core/core.h"
#include "scheduler/state/exercises.h"

struct table;

void exercise_runs_close(struct core *c);
void exercise_runs_tick(struct core *c, struct core_time now);
/* Follows a command that was applied with success. */
void exercise_runs_applied(struct core *c, struct core_time now, const struct command *cmd);

/* query/query_exercises.c */
void exercise_alerts(struct core *c, struct core_time now);
/* Adds a row of `why` while an exercise fails or slows that function's attempts. */
void why_exercise(const struct core *c, const char *function, struct table *t);

/* ---- For the server ---- */

/* Stops the run, or all runs if its ID is zero, for the user `by`. Needs no leader. */
void exercise_runs_stop(struct core *c, struct core_time now, struct id128 run, const char *by);
/* Takes a user's exercise.stop. On success msg holds the reply, and *of_cluster says whether the
 * user may stop the faults of daemons. DENIED, NOT_LEADER. */
struct status exercise_runs_take_stop(struct core *c, struct core_time now, uint64_t peer,
                                      struct id128 run, bool *of_cluster, struct errmsg *msg);
/* Answers a drill whose fault the leader causes itself, as a daemon would. target: "agent/NAME", or
 * "function/NAME". The order itself is the committed step. out->message is valid until the next
 * event. */
void exercise_runs_own_state(const struct core *c, struct core_time now, const struct drill *d,
                             const char *target, struct drill_state *out);

/* exercise_requests.c: reads the arguments of exercise.check, .step or .status into a STEP, which
 * borrows from the request and the arena. INVALID, LIMIT, CONFLICT, UNSUPPORTED. */
struct status exercise_step_read(const struct core *c, const struct admin *a, struct arena *arena,
                                 struct command_exercise *out, struct errmsg *msg);

#endif
