/* Which secrets are masked in the output of a build step's command. That output goes to a terminal
 * or to the log of a CI job, and passes neither the supervisor's mask nor the agent's.
 *
 * Thread: the runner's only thread. */
#ifndef AGENT_RUNNERS_EXEC_OUTPUT_MASK_H
#define AGENT_RUNNERS_EXEC_OUTPUT_MASK_H

#include "agent/cell/common/logmask.h"
#include "common/runner/exec_message.h"

/* Adds the values to the mask. Each place is the absolute path of a file, or the name of one of the
 * runner's variables. A place that cannot be read, or is too large for a secret, is skipped.
 * NOMEM. */
struct status output_mask_fill(struct logmask *m, struct exec_words places);

#endif
