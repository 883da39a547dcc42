/* Keeps agents of another architecture out of the cluster. Such an agent stays connected without
 * being registered. It is told why once, and is asked to register again when the cluster has its
 * architecture.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_NODES_NODE_ARCHITECTURE_H
#define SCHEDULER_CORE_NODES_NODE_ARCHITECTURE_H

#include "scheduler/core/core.h"

struct node;

/* Whether the leader may take this registration. The first agent of a new cluster chooses the
 * architecture, and may have to wait for the commit. */
bool node_architecture_admit(struct core *c, struct core_time now, struct node *n,
                             const struct message *m);

/* For a heartbeat of an unregistered node. True: the node is still refused, and has its answer. */
bool node_architecture_refuse_again(struct core *c, struct core_time now, struct node *n,
                                    const struct message *m);

/* Whether the node's last registration was of an architecture other than the cluster's. */
bool node_architecture_differs(const struct core *c, const struct node *n);

#endif
