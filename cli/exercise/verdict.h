/* The verdict of a run, from its steps and the measured values of its criteria.
 *
 * Thread: the trial's. */
#ifndef CLI_EXERCISE_VERDICT_H
#define CLI_EXERCISE_VERDICT_H

#include "cli/exercise/trial.h"

/* The file's limit. If it has none, an exercise with steps may lose nothing and finish nothing
 * twice. */
struct bound verdict_limit(const struct exercise_trial *t, enum criterion c);
/* PASSED, FAILED or NOT_MEASURED; NONE for a criterion without a limit. */
enum verdict verdict_of_criterion(const struct exercise_trial *t, enum criterion c);

/* Keeps a verdict that is set, but the first row overrides "not measured". Otherwise the first of
 * these decides:
 *
 *     more was lost or finished twice than allowed        failed
 *     a step was not reached, or a fault had no effect    not measured
 *     a value or an outage is above its limit             failed
 *     a criterion has no value, or there is no criterion  not measured
 *     a subject that the run needs was not measured       not measured
 *     otherwise                                           passed */
void verdict_judge(struct exercise_trial *t);
/* What a judged run says about everything but the user's functions and checks. */
enum verdict verdict_of_platform(const struct exercise_trial *t);

#endif
