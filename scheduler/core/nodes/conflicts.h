/* Peers that were refused, or that refuse this cluster, because of who they are: a scheduler of
 * another cluster, an agent that obeys another cluster, a second agent with a node's name, an agent
 * of another architecture. Each is an alert for as long as it is reported again.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_NODES_CONFLICTS_H
#define SCHEDULER_CORE_NODES_CONFLICTS_H

#include "proto/cluster_id.h"
#include "scheduler/core/core.h"

enum { CONFLICTS_MAX = 1024, CONFLICT_KEPT_MS = 3000 };

/* Sets the ID that the leader announces to agents. */
void conflicts_own_cluster(struct core *c, const struct cluster_id *own);
/* Whether the cluster has no function, so that following it would stop all of a node's work. */
bool conflicts_cluster_is_empty(const struct core *c);

/* Report a conflict; repeat the call within CONFLICT_KEPT_MS while it lasts. Texts are copied. */
void conflicts_foreign_scheduler(struct core *c, struct core_time now, const char *name,
                                 const char *address, const struct cluster_id *other);
void conflicts_foreign_node(struct core *c, struct core_time now, const char *name,
                            const char *refusal);
void conflicts_cloned_node(struct core *c, struct core_time now, const char *name,
                           const char *holder_address, const char *clone_address);
void conflicts_wrong_architecture(struct core *c, struct core_time now, const char *name,
                                  const char *why);

/* Raises the alerts, and forgets the conflicts that have ended. */
void conflicts_alert(struct core *c, struct core_time now);
void conflicts_clear(struct core *c);

#endif
