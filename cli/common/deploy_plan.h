/* skep deploy --plan: what a deploy would change, without changing anything.
 *
 * Thread: one. */
#ifndef CLI_COMMON_DEPLOY_PLAN_H
#define CLI_COMMON_DEPLOY_PLAN_H

#include "cli/common/cli.h"

/* Prints the plan and returns the exit code. current: the function's row of the query "functions",
 * or NULL for a new function. manifest_packed: the package contains skep.yaml. */
int deploy_plan(struct cli *cli, struct client *c, const struct function_spec *spec,
                const struct record *current, bool manifest_packed);

#endif
