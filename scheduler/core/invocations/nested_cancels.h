/* Cancels the spawned children of a parent that was canceled or has timed out, but for detached
 * ones. A parent that will be retried keeps its children. The agent cancels a parent's calls.
 *
 * The leader proposes these cancels in batches, since one parent may have many descendants. A new
 * leader finds what is left to do by the states of the parents, and for calls by the agents'
 * registrations. */
#ifndef SCHEDULER_CORE_INVOCATIONS_NESTED_CANCELS_H
#define SCHEDULER_CORE_INVOCATIONS_NESTED_CANCELS_H

#include "scheduler/core/base/parts.h"

/* A job has ended, or a child was spawned whose parent may have ended meanwhile. */
void nested_cancels_job(struct core *c, const struct job *j);
/* An agent has reported that a call timed out or was canceled. */
void nested_cancels_call(struct core *c, struct core_time now, uint64_t peer,
                         const struct result *r);
/* A registration lists such calls again, since a former leader may have got the report. */
void nested_cancels_register(struct core *c, struct core_time now, const struct node_register *r);
/* For a new leader. */
void nested_cancels_begin(struct core *c);
void nested_cancels_tick(struct core *c, struct core_time now);
void nested_cancels_clear(struct core *c);
bool nested_canceled_with_parent(const struct core *c, const struct job *j);

#endif
