/* Removes the hosts that a cluster file marks, with the node, the scheduler, the gateway and the
 * service users of that name. Only the name counts: another machine may have the host's address by
 * now. A host that answers drains and clears itself.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_UP_REMOVAL_H
#define CLI_REMOTE_UP_REMOVAL_H

#include "cli/remote/up_steps.h"

/* Sets the removal and the action of each marked host, from the survey. Changes nothing. */
struct status up_removal_plan(struct up *u, struct errmsg *msg);
/* The dead hosts go before new hosts join, and the others afterwards. Prints failures, and is false
 * then. */
bool up_removal_run(struct up *u, bool dead);

#endif
