/* The labels that count for a node (scheduler/state/node_labels.h), and what follows when they
 * change. An instance whose node lacks a label of placement.require is misplaced: another instance
 * takes over from it, as on a draining node (rollout.c). So is an instance with data_class phi on
 * a node that encryption.h excludes, and an instance that reserved_nodes.h does not admit. */
#ifndef SCHEDULER_CORE_SCALING_LABEL_UPDATES_H
#define SCHEDULER_CORE_SCALING_LABEL_UPDATES_H

#include "scheduler/core/base/parts.h"

/* Marks the node's misplaced instances, before the functions are looked at. */
void label_updates_look(struct core *c, struct core_time now, struct node *n);
/* Says why an instance is misplaced. */
const char *label_updates_reason(const struct core *c, const struct instance *i);

#endif
