/* Spawns, from a user's message to a committed durable invocation. */
#ifndef SCHEDULER_CORE_INVOCATIONS_SPAWNS_H
#define SCHEDULER_CORE_INVOCATIONS_SPAWNS_H

#include "scheduler/core/base/parts.h"

void spawns_receive(struct core *c, struct core_time now, uint64_t peer, const struct message *m);

#endif
