/* The architecture of a cluster's agents, layers and images, by the setting cluster.architecture.
 * Without the setting it is x86-64, as in every cluster before version 21. Pure.
 *
 * Thread: the catalog's. */
#ifndef SCHEDULER_STATE_CLUSTER_ARCHITECTURE_H
#define SCHEDULER_STATE_CLUSTER_ARCHITECTURE_H

#include "common/architecture.h"
#include "scheduler/state/catalog.h"

#define ARCHITECTURE_SETTING "cluster.architecture"

/* The architecture that a message or the setting names. NULL and "" mean x86-64. The result is NULL
 * for an unknown name. */
const struct architecture *cluster_architecture_named(const char *name);

const struct architecture *cluster_architecture_get(const struct catalog *c);
/* False while the cluster has neither the setting nor a node, function, image or pool. */
bool cluster_architecture_is_decided(const struct catalog *c);

/* Whether the setting may get that value. CONFLICT if a node, function or image is of the present
 * architecture and the value means another; INVALID for an unknown name. */
struct status cluster_architecture_check_change(const struct catalog *c, const char *value,
                                                struct errmsg *msg);
/* CONFLICT if the backup has functions or images that cannot run in the cluster. */
struct status cluster_architecture_check_restore(const struct catalog *c,
                                                 const struct catalog *backup, struct errmsg *msg);

#endif
