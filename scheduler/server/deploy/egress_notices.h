/* Warns a deployer of egress rules for the cluster's own addresses, which agents block.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_EGRESS_NOTICES_H
#define SCHEDULER_SERVER_DEPLOY_EGRESS_NOTICES_H

#include "scheduler/server/base/server_internal.h"

/* Sends a notice for each such rule of a single address. */
void egress_notices_send(struct server *s, struct session *to, const struct message *deploy);

#endif
