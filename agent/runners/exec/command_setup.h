/* Gives a command's process its user, its environment and its working directory.
 *
 * Thread: the runner's child, before the exec. */
#ifndef AGENT_RUNNERS_EXEC_COMMAND_SETUP_H
#define AGENT_RUNNERS_EXEC_COMMAND_SETUP_H

#include "common/runner/exec_message.h"

/* NOT_FOUND for an unknown user or group. After any failure, errno is set too. */
struct status command_setup(const struct exec_message *m, struct errmsg *msg);

#endif
