/* Which instances stay when a function has too many, as after the return of a node whose instances
 * were replaced. Those that stay keep placement.prefer and placement.spread. */
#ifndef SCHEDULER_CORE_SCALING_SURPLUS_H
#define SCHEDULER_CORE_SCALING_SURPLUS_H

#include "scheduler/core/base/parts.h"

/* Lists the function's staying instances, first those that should stop first: the worse placed,
 * then the newer if the function has sessions, then the less busy. The list ends with NULL, and the
 * caller frees it. */
struct instance **surplus_order(const struct function_state *f);
/* Whether an idle instance must stay, so that the function's minimum remains spread. If so, it
 * takes over the traffic of an instance that shares its node or label, which then becomes idle. */
bool surplus_spares(struct instance *i);

#endif
