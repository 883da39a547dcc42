/* The leader looks at each pool once a second, and sooner after a change:
 *
 *     its template -> how many it wants -> each machine's life -> more or fewer */
#ifndef SCHEDULER_CORE_POOLS_POOL_ROUNDS_H
#define SCHEDULER_CORE_POOLS_POOL_ROUNDS_H

#include "scheduler/core/base/parts.h"

void pool_rounds_tick(struct core *c, struct core_time now);
/* Follows a command that was applied with success, on every replica. */
void pool_rounds_applied(struct core *c, struct core_time now, const struct command *cmd);
/* Raises the alerts of all pools (pool_alerts.c). */
void pool_alerts_raise(struct core *c, struct core_time now);

#endif
