/* Which namespace a node is reserved for, by the settings namespace.NAME.nodes and .confined.
 * core.reservations is an index of those settings by selector; nodes_sync builds it.
 *
 * A node's name decides first, then its pool, then its labels. Labels that only its agent claims do
 * not count. Placement enforces the result, and label_updates.h moves what runs already. */
#ifndef SCHEDULER_CORE_MODEL_RESERVED_NODES_H
#define SCHEDULER_CORE_MODEL_RESERVED_NODES_H

#include "scheduler/core/base/parts.h"
#include "scheduler/placement/fleet.h"
#include "scheduler/state/pools.h"
#include "scheduler/state/values/node_selectors.h"

struct node_reservation;

/* Returns a new index; NULL is an empty one. change: a setting that counts as applied, or NULL. */
struct node_reservation *reserved_nodes_index(const struct catalog *k,
                                              const struct command_setting *change);
void reserved_nodes_free(struct node_reservation *index);
/* Whether the command, which was applied, may have changed a reservation or a confinement. */
bool reserved_nodes_changed(const struct core *c, const struct command *cmd);

/* These three return the namespace, or an empty name. */
struct name reserved_nodes_find(const struct node_reservation *index, const char *selector);
struct name reserved_nodes_owner(const struct node_reservation *index, const struct catalog *k,
                                 const char *node);
/* Of the pool's next machine. */
struct name reserved_nodes_pool_owner(const struct node_reservation *index,
                                      const struct catalog_pool *p);

/* The namespace's selectors, borrowed from the catalog; empty without any. */
const char *reserved_nodes_of(const struct catalog *k, const char *space);
bool reserved_nodes_confine(const struct catalog *k, const char *space);
/* function: a qualified name, here and below. */
enum fleet_reach reserved_nodes_reach(const struct catalog *k, const char *function);

/* Whether the node is reserved for another namespace than the function's. */
bool reserved_nodes_exclude(const struct node *n, const char *function);
/* Whether neither a reservation nor a confinement keeps the function off the node. */
bool reserved_nodes_admit(const struct catalog *k, const struct node *n, const char *function);
/* Counts the node's instances of that namespace. */
uint32_t reserved_nodes_instances(const struct node *n, const char *space);

#endif
