/* The node pool of a development cluster: its record, and the `skep pool run` that runs the local
 * provider for it. The provider keeps each machine in DATA/machine.ID.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEV_DEV_POOL_H
#define CLI_DEV_DEV_POOL_H

#include "cli/dev/dev_folder.h"

/* Creates the pool d->pool in the running cluster, which the context leads to, and starts its
 * runner as the cluster's last daemon. */
struct status dev_pool_start(struct dev *d, const struct context *context, struct errmsg *msg);

#endif
