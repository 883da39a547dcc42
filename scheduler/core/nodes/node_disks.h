/* The leader's view of the nodes' disks: their reports, the alert disk_low, and which of their
 * stored items a revision still names. */
#ifndef SCHEDULER_CORE_NODES_NODE_DISKS_H
#define SCHEDULER_CORE_NODES_NODE_DISKS_H

#include "scheduler/core/base/parts.h"

enum { NODE_DISKS_WARNING_BYTES = 448 };

/* Keeps the report, and answers the question. node_describe must follow if the node's disk has
 * become full or is full no longer. */
void node_disks_heartbeat(struct core *c, struct core_time now, struct node *n,
                          const struct heartbeat *h);
/* Describes a disk that is low or full. */
void node_disks_warning(const struct node *n, char out[NODE_DISKS_WARNING_BYTES]);
void node_disks_alert(struct core *c, struct core_time now, const struct node *n);

#endif
