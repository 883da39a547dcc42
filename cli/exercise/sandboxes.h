/* The open sandboxes of a cluster during a trial, with shells, `skep exec` and builds. They cannot
 * run again elsewhere, so a fault must not hit one unless --except names it or its function, or
 * one of the run's checks has opened it.
 *
 * The cluster records a run's reason, and alerts quote it. So reasons have only counts and nodes.
 * The plan and the report have what `skep sandbox list` shows to the same user.
 *
 * Thread: the conductor's. */
#ifndef CLI_EXERCISE_SANDBOXES_H
#define CLI_EXERCISE_SANDBOXES_H

#include "cli/exercise/trial.h"
#include "cli/exercise/view.h"

/* Updates the trial's sandboxes, and finds out why the missing ones have ended. */
struct status sandboxes_read(struct exercise_trial *t, struct leader_link *link,
                             uint32_t timeout_ms, struct errmsg *msg);
/* The parts that ask nobody. The first takes a row of the query `sandboxes`. The second takes the
 * code with which a sandbox has ended; NOT_FOUND: the cluster has forgotten it. */
void sandboxes_row_take(struct exercise_trial *t, const struct record *row);
void sandboxes_end_take(struct exercise_trial *t, struct trial_sandbox *box, enum status_code code);

/* Whether the step's fault can end the sandboxes of that node. */
bool sandboxes_step_endangers(const struct trial_step *s, const struct view *v, const char *node);
/* Adds the guard `sandboxes` if a step can end any, and marks those that the plan must name.
 * unread: why the sandboxes could not be listed; NULL: they were. */
void sandboxes_guard(struct exercise_trial *t, const struct view *v, const char *unread);
/* Why the step's fault must not be ordered, or go on; NULL: it may. */
const char *sandboxes_obstacle(struct exercise_trial *t, const struct view *v, size_t step);
/* The step's fault has been ordered, and lasts: marks the open sandboxes that it can end. */
void sandboxes_hit(struct exercise_trial *t, const struct view *v, size_t step);
/* After the last read: notes the sandboxes whose fate the run has not seen. */
void sandboxes_finish(struct exercise_trial *t, const struct view *v);

/* "1 sandbox", "2 sandboxes". */
const char *sandboxes_count_text(struct exercise_trial *t, size_t count);

#endif
