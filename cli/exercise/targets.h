/* Resolves the selectors of a trial's steps against one view, and computes what the faults leave.
 * The same view gives the same targets.
 *
 * Thread: one. */
#ifndef CLI_EXERCISE_TARGETS_H
#define CLI_EXERCISE_TARGETS_H

#include "cli/exercise/trial.h"
#include "cli/exercise/view.h"

/* Fills the targets of each step, by the view and the trial's instances. `probe` names the probe
 * function. NOT_FOUND when a selector matches nothing, LIMIT above EXERCISE_TARGETS_MAX; the
 * message names the step's line. */
struct status targets_resolve(struct exercise_trial *t, const struct view *v, const char *probe,
                              struct errmsg *msg);

bool step_has_target(const struct trial_step *s, const char *prefix, const char *name);
bool trial_has_target(const struct exercise_trial *t, const char *prefix, const char *name);
/* Whether some target has this prefix. */
bool step_has_kind(const struct trial_step *s, const char *prefix);
bool trial_has_kind(const struct exercise_trial *t, const char *prefix);
/* The names of the step's nodes, with commas between them. The caller closes the buffer. */
const char *step_nodes_list(const struct trial_step *s, struct buffer *memory);
/* "scheduler/s1, agent/n1", cut after a few names. */
const char *targets_text(struct exercise_trial *t, const char *const *targets, size_t count);

/* In the worst step: the voters that stay in service, and the share of the remaining nodes' CPU or
 * memory that is free once they hold all reservations. Steps without a wait between them add up. */
size_t targets_voters_left(const struct exercise_trial *t, const struct view *v);
uint64_t targets_spare_left(const struct exercise_trial *t, const struct view *v);

#endif
