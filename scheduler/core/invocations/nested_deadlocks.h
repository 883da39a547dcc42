/* Finds the parents that wait for children which cannot start until a waiting parent ends, and
 * fails some of those waits. Since capacity is left for children (headroom.h), that happens in a
 * recursion, or to a tree that does not fit the cluster or its quota. If a tree has only lost that
 * capacity, an instance of durable parents is interrupted instead, where there is one.
 *
 * All parents begin as stuck. A parent is not stuck if one of its children runs and is not stuck
 * itself, or can start once the work that is not stuck has ended. This repeats until nothing
 * changes. A child that would not start without the parents either is no deadlock: it waits as any
 * other invocation does. */
#ifndef SCHEDULER_CORE_INVOCATIONS_NESTED_DEADLOCKS_H
#define SCHEDULER_CORE_INVOCATIONS_NESTED_DEADLOCKS_H

#include "scheduler/core/base/parts.h"

/* How long a parent must have been stuck: evictions and registrations have that time. */
enum { NESTED_DEADLOCK_MS = 2000 };

void nested_deadlocks_break(struct core *c, struct core_time now);

#endif
