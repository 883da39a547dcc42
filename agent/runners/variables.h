/* Sets the variables of a function's secrets (common/runner/runner_variables.h), and those that
 * change with a restore.
 *
 * Thread: the only one that uses the environment at that time. */
#ifndef AGENT_RUNNERS_VARIABLES_H
#define AGENT_RUNNERS_VARIABLES_H

#include "common/buffer.h"
#include "common/status.h"

/* Sets them, unless that is done or the function has none. IO, NOMEM. */
struct status variables_load(struct errmsg *msg);
/* The same at a runner's start. It does nothing in an instance that is to be snapshotted. */
struct status variables_load_at_start(struct errmsg *msg);
/* Makes the environment name the restored instance, its node and its GPUs. restored: the data of
 * the agent's frame RESTORED. */
void variables_rename(struct bytes restored);

#endif
