/* How the variables of secrets reach a function. The cell's supervisor writes them to a file in
 * memory, each as NAME=VALUE and a NUL, and the runner sets them. So they are in no file of runsc,
 * and a runner that is to be snapshotted can wait until it is restored.
 *
 * Thread: any; constants only. */
#ifndef COMMON_RUNNER_RUNNER_VARIABLES_H
#define COMMON_RUNNER_RUNNER_VARIABLES_H

#define RUNNER_VARIABLES_NAME ".variables" /* No secret's name begins with a dot. */
#define RUNNER_VARIABLES_FILE "/run/secrets/" RUNNER_VARIABLES_NAME
/* Has the file's path until the runner has read it. */
#define RUNNER_VARIABLES_VARIABLE "SKEP_VARIABLES"

#endif
