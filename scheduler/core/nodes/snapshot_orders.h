/* What operators ask nodes to do with memory snapshots. */
#ifndef SCHEDULER_CORE_NODES_SNAPSHOT_ORDERS_H
#define SCHEDULER_CORE_NODES_SNAPSHOT_ORDERS_H

#include "scheduler/core/base/parts.h"

struct snapshot_round;

/* Begins the answer to an action that sends orders to nodes. NULL: the action names an unknown
 * node, and has been answered. noun is a constant. */
struct snapshot_round *order_round_open(struct core *c, uint64_t peer, const struct message *m,
                                        const char *noun);
/* Sends one order. False: it could not be sent, which counts as its failure. */
bool order_round_send(struct core *c, struct core_time now, struct snapshot_round *round,
                      const struct node *n, struct message m);
/* The user is answered once all nodes have answered, or with `none` if there was no order. */
void order_round_close(struct core *c, struct snapshot_round *round, const char *none);

/* Handles an agent's answer to an order; other answers are dropped. */
void snapshot_orders_reply(struct core *c, uint64_t peer, const struct message *m);
/* Answers UNKNOWN to clients whose orders wait for this agent; 0: for any agent. */
void snapshot_orders_forget_peer(struct core *c, uint64_t peer);
void snapshot_orders_tick(struct core *c, struct core_time now);

#endif
