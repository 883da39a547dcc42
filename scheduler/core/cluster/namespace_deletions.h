/* Deleting a namespace without leaving anything of it on the nodes.
 *
 *     request -> waits until every node has reported or is lost, and none has an instance or a
 *                memory snapshot of the namespace -> command_namespace_end
 *             -> still something left after DELETION_WAIT_MS: CONFLICT, which names it
 *
 * The command also deletes a bounded number of finished invocations. While more remain, it is
 * proposed again at each tick.
 *
 * A revision's id depends only on its manifest and code. So a later namespace of the same name
 * could otherwise adopt the instances and restore the snapshots, with the former team's data. */
#ifndef SCHEDULER_CORE_CLUSTER_NAMESPACE_DELETIONS_H
#define SCHEDULER_CORE_CLUSTER_NAMESPACE_DELETIONS_H

#include "scheduler/core/base/parts.h"

enum { DELETION_WAIT_MS = 5000, DELETIONS_MAX = 64 };

/* Goes on with the waiting requests. A scheduler that no longer leads refuses them. */
void namespace_deletions_tick(struct core *c, struct core_time now);
void namespace_deletions_close(struct core *c);
/* Drops the soft state of a namespace whose deletion was applied. */
void namespace_deleted(struct core *c, const char *space);

#endif
