/* The runbooks of docs/operate/backup.md and disaster-recovery.md, as the first process of a shadow
 * runs them: with the commands that an operator types. The shadow has no agents, so no function
 * runs. Progress and measurements go to the conductor by shadow_say.
 *
 * Thread: one, blocking. */
#ifndef CLI_EXERCISE_REHEARSAL_H
#define CLI_EXERCISE_REHEARSAL_H

#include "cli/common/cli.h"

/* Runs the task that the command's argument names, and leaves its processes and files to the
 * keeper. FAILED only if a step of the runbook failed. */
struct status rehearsal_run(struct cli *cli, const char *directory, struct errmsg *msg);

#endif
