/* Warns a deployer of references such as ${NAME} in the variables of the function's secrets. Only
 * the leader can see them, since no command reads a secret.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_SECRET_NOTICES_H
#define SCHEDULER_SERVER_DEPLOY_SECRET_NOTICES_H

#include "scheduler/server/base/server_internal.h"

/* Sends a notice for each such secret. It names variables, and no part of a value. */
void secret_notices_send(struct server *s, struct session *to, const struct message *deploy);

#endif
