/* What operators ask nodes to do with memory snapshots. */
#ifndef SCHEDULER_CORE_SNAPSHOT_ORDERS_H
#define SCHEDULER_CORE_SNAPSHOT_ORDERS_H

#include "scheduler/core/parts.h"

/* Handles an agent's answer to an order; other answers are dropped. */
void snapshot_orders_reply(struct core *c, uint64_t peer, const struct message *m);
/* Answers UNKNOWN to clients whose orders wait for this agent; 0: for any agent. */
void snapshot_orders_forget_peer(struct core *c, uint64_t peer);
void snapshot_orders_tick(struct core *c, struct core_time now);

#endif
