/* The message that tells an agent to start an instance.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_SCALING_START_ORDER_H
#define SCHEDULER_CORE_SCALING_START_ORDER_H

#include "scheduler/core/base/parts.h"

/* gpus: the UUIDs of as many devices as the revision asks for. */
void start_order_send(struct core *c, struct instance *i, struct text *gpus);

#endif
