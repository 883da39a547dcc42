/* The messages that tell an agent to start an instance, or to fetch what a start will need.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_SCALING_START_ORDER_H
#define SCHEDULER_CORE_SCALING_START_ORDER_H

#include "scheduler/core/base/parts.h"

/* gpus: the UUIDs of as many devices as the revision asks for. */
void start_order_send(struct core *c, struct instance *i, struct text *gpus);
/* turn: as for node_image_source. */
void start_order_prefetch(struct core *c, struct node *n, const struct catalog_revision *r,
                          uint64_t turn);

#endif
