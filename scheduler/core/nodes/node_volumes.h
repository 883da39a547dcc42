/* The disks, caches and directories of nodes: soft state, from what agents report. */
#ifndef SCHEDULER_CORE_NODES_NODE_VOLUMES_H
#define SCHEDULER_CORE_NODES_NODE_VOLUMES_H

#include "scheduler/core/base/parts.h"

/* Keeps a copy of what the node's agent reports; NULL: an agent without volumes. */
void node_volumes_keep(struct core *c, struct node *n, const struct volume_inventory *volumes);
/* Has the agent delete the caches of deleted namespaces, and forgets them. */
void node_volumes_sweep(struct core *c, struct node *n);

#endif
