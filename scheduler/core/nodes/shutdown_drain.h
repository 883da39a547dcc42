/* The drain that a node asks for when its host shuts down, and ends when the host is back.
 *
 *     normal   -> draining, reason "host shutdown"                    -> normal
 *     cordoned -> draining, reason "host shutdown, cordoned: REASON"  -> cordoned, with REASON
 *
 * The reason marks the drain as the node's own. Any change of mode by an operator replaces the
 * reason, so a node can neither end an operator's drain nor lift a cordon. */
#ifndef SCHEDULER_CORE_NODES_SHUTDOWN_DRAIN_H
#define SCHEDULER_CORE_NODES_SHUTDOWN_DRAIN_H

#include "scheduler/core/core.h"
#include "scheduler/state/catalog.h"

struct shutdown_change {
    bool needed;
    uint32_t mode;
    char reason[CATALOG_TEXT_BYTES_MAX];
};

bool shutdown_drain_is_on(const struct catalog_node *k);

/* Both compute the command for the node a->name; begin also takes deadline_ms. NOT_FOUND, INVALID;
 * UNAVAILABLE while other changes are in flight, since an operator's cordon may be among them. */
struct status shutdown_drain_begin(struct core *c, struct core_time now, const struct admin *a,
                                   struct shutdown_change *out, struct errmsg *msg);
struct status shutdown_drain_end(const struct core *c, const struct admin *a,
                                 struct shutdown_change *out, struct errmsg *msg);

/* How far a node is: unknown, absent (not registered), ready, cordoned, draining or drained. */
const char *shutdown_drain_state(const struct core *c, const char *node);

/* The node's record. NOT_FOUND; UNAVAILABLE while changes are in flight, so that a host decides on
 * current state and cannot fill the log with its requests. */
struct status shutdown_drain_node(const struct core *c, const char *name,
                                  const struct catalog_node **out, struct errmsg *msg);

#endif
