/* What instances reserve and use, as levels of the meters (meter.h) of their function, namespace
 * and node, and of the cluster, and as levels of their function's account (usage_accounts.h). An
 * instance remembers what it has added, so a change costs the same however many instances there
 * are. A node's meter has the use of the whole machine instead. */
#ifndef SCHEDULER_CORE_MODEL_USAGE_LEVELS_H
#define SCHEDULER_CORE_MODEL_USAGE_LEVELS_H

#include "scheduler/core/base/parts.h"

/* Follows a change of the instance's state or reservation. */
void usage_levels_instance(struct core *c, struct instance *i);
/* Takes the measurements of a heartbeat, after the node has kept its GPUs. */
void usage_levels_heartbeat(struct core *c, struct core_time now, struct node *n,
                            const struct heartbeat *h);
/* Adds the time before their adoption for the instances that still wait for a measurement. */
void usage_levels_flush(struct core *c);
void usage_levels_node_lost(struct core *c, struct node *n);

#endif
