/* Finds out whether this node can give instances a writable root.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_CHECK_ROOT_SUPPORT_H
#define AGENT_CHECK_ROOT_SUPPORT_H

#include "common/config/config.h"

/* Sets `why` to the reason and its remedy if the node cannot, and empties it otherwise.
 * `directory` is on a disk, as for root_trial_run. */
void root_support_check(const struct agent_config *config, const char *directory,
                        struct errmsg *why);

#endif
