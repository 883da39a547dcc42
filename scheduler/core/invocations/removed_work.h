/* Cancels the durable invocations of removed users, with all descendants, also detached ones. A
 * descendant is known by the hash of its root's tenant (Lineage.turn).
 *
 *     a removal, a restore or a new leader -> one search of the queues -> cancels, in batches
 *     a spawn that was on its way, or that a running call makes -> joins the next batch
 *
 * scheduler/state/former_holders.h knows the user's API tokens, and the names that have a new
 * holder. open_work.h ends holds, and cluster/deploy_leases.h ends runs.
 *
 * Thread: the core's, on the leader. */
#ifndef SCHEDULER_CORE_INVOCATIONS_REMOVED_WORK_H
#define SCHEDULER_CORE_INVOCATIONS_REMOVED_WORK_H

#include "scheduler/core/base/parts.h"

enum { REMOVED_WORK_BATCH_MAX = 256 };

/* Begins a search. */
void removed_work_search(struct core *c);
/* Follows a job that was spawned. */
void removed_work_spawned(struct core *c, const struct job *j);
void removed_work_tick(struct core *c, struct core_time now);
/* After submit_close. */
void removed_work_close(struct core *c);

#endif
