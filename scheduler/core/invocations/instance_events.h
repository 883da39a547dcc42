/* What follows when an instance becomes ready or ends: waiting work is dispatched, and its attempts
 * fail. */
#ifndef SCHEDULER_CORE_INVOCATIONS_INSTANCE_EVENTS_H
#define SCHEDULER_CORE_INVOCATIONS_INSTANCE_EVENTS_H

#include "scheduler/core/base/parts.h"

/* Frees it, and perhaps its function's state; no other instance. */
void instance_gone(struct core *c, struct core_time now, struct instance *i, enum status_code code,
                   const char *message);
void instances_event(struct core *c, struct core_time now, struct node *n,
                     const struct instance_report *r, enum status_code code);
/* Fails the overdue start of a live revision, of which the agent has said nothing. The instance
 * keeps its capacity until the agent reports its end. */
void instance_start_give_up(struct core *c, struct core_time now, struct instance *i);

#endif
