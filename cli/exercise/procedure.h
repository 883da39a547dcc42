/* The built-in procedures that an exercise file names with the key `procedure`.
 *
 * Thread: one, blocking. */
#ifndef CLI_EXERCISE_PROCEDURE_H
#define CLI_EXERCISE_PROCEDURE_H

#include "cli/common/cli.h"
#include "cli/exercise/trial.h"

#include <stdatomic.h>

/* Adds the procedure's guards, and changes nothing. */
void procedure_plan(struct cli *cli, struct client *c, struct exercise_trial *t);
/* Runs the procedure and records its measurements. Cleans up and returns early once *interrupted
 * is true. */
void procedure_run(struct cli *cli, struct client *c, struct exercise_trial *t,
                   const atomic_bool *interrupted);

#endif
