/* Runs an exercise's checks: commands for which exit code 0 is success.
 *
 *     checks_guard -> checks_start -> checks_finish
 *
 * Thread: the conductor's. The commands are started and reaped on a thread of their own. */
#ifndef CLI_EXERCISE_CHECKS_H
#define CLI_EXERCISE_CHECKS_H

#include "cli/exercise/trial.h"
#include "cli/exercise/user_functions.h"

#include <stdatomic.h>

/* Once *interrupted is set, running commands are killed. */
struct exercise_checks;

/* The command as a person would type it. */
const char *check_text(struct exercise_trial *t, const struct exercise_check *k);
/* Runs each check once, and adds the guard `checks`. */
void checks_guard(struct exercise_trial *t, const atomic_bool *interrupted);
/* NULL: the exercise has no checks. The trial is borrowed until checks_finish. */
struct exercise_checks *checks_start(struct exercise_trial *t, const atomic_bool *interrupted);
/* The name of a check that has failed since the start; NULL: none has. */
const char *checks_failed(struct exercise_checks *c);
/* Whether a check does not succeed at the end of the span, and still may within its limit. */
bool checks_may_recover(struct exercise_checks *c, struct span span);
/* Waits for the running commands, adds a subject for each check, and frees c. NULL is fine. */
void checks_finish(struct exercise_checks *c, struct exercise_trial *t,
                   const struct user_functions *functions);

#endif
