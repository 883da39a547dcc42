/* What a run would do: its targets, the functions that it affects, and its guards with their
 * values. Making a plan changes nothing in the cluster.
 *
 * Thread: one, blocking. */
#ifndef CLI_EXERCISE_TRIAL_PLAN_H
#define CLI_EXERCISE_TRIAL_PLAN_H

#include "cli/exercise/trial.h"
#include "cli/exercise/view.h"

#include <stdio.h>

/* Fills the trial and the view. A guard that fails is no failure of this function. */
struct status trial_plan_make(struct exercise_trial *t, struct view *v, struct leader_link *link,
                              struct errmsg *msg);
/* Sets the verdict "refused" if a guard fails, with that guard's value as the reason. */
void trial_plan_judge(struct exercise_trial *t);

/* trial_plan_print.c */
void trial_plan_print(FILE *to, bool json, struct exercise_trial *t);
/* "net.cut on scheduler/s1 for 20s" */
const char *trial_plan_step_text(struct exercise_trial *t, const struct trial_step *s);

#endif
