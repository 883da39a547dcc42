/* Asks the cluster for the architecture of its agents.
 *
 * Thread: one, blocking. */
#ifndef CLI_COMMON_TARGET_ARCHITECTURE_H
#define CLI_COMMON_TARGET_ARCHITECTURE_H

#include "cli/common/cli.h"
#include "common/architecture.h"

/* Without an answer, the result is this machine's architecture. The leader still refuses a layer
 * or an image that does not fit. */
const struct architecture *target_architecture_ask(struct client *client);

/* The same on a connection of its own, which prints nothing and waits only briefly. For a command
 * that reports bad input before an unreachable cluster. NULL: there was no answer. */
const struct architecture *target_architecture_try(struct cli *cli);

#endif
