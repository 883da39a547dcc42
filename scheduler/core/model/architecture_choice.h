/* How a new cluster gets its architecture (scheduler/state/cluster_architecture.h). The first agent
 * decides. If a function, an image or a pool comes first, the leader's own architecture decides.
 *
 * The leader keeps to its choice while the commands are in flight. Only arm64 is proposed as a
 * setting, since the first node, function, image or pool makes a cluster without it x86-64.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_MODEL_ARCHITECTURE_CHOICE_H
#define SCHEDULER_CORE_MODEL_ARCHITECTURE_CHOICE_H

#include "scheduler/core/core.h"
#include "scheduler/state/cluster_architecture.h"

/* The cluster's architecture, or the one that a deploy would give it now. */
const struct architecture *architecture_choice_get(const struct core *c);

/* Whether the cluster's architecture is yet to be chosen, or the choice is yet to be committed. */
bool architecture_choice_is_open(const struct core *c);

/* Chooses the architecture, unless the cluster has one or this leader has chosen. UNSUPPORTED
 * until a new cluster has its version; UNAVAILABLE. */
struct status architecture_choice_make(struct core *c, struct core_time now,
                                       const struct architecture *wanted, struct errmsg *msg);

/* Forgets a choice that has left nothing in the catalog, as after a failed first deploy or the
 * removal of the only node. */
void architecture_choice_tick(struct core *c);

#endif
