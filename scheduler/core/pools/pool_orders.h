/* Orders for `skep pool run`, and its reports of what the provider answered.
 *
 *     query pool_orders -> the provider runs -> action pool.report -> the next look acts on it
 *
 * Orders follow from committed records alone, so a deposed leader orders nothing harmful, and any
 * order may be carried out twice. An order is out until it is reported, its time is up, or its
 * runner falls silent. */
#ifndef SCHEDULER_CORE_POOLS_POOL_ORDERS_H
#define SCHEDULER_CORE_POOLS_POOL_ORDERS_H

#include "scheduler/core/base/answer_table.h"

/* Adds the orders for a runner, which then count as given out. The runner's id is in q->state, and
 * the number of orders that it can take in q->limit. NOT_FOUND, INVALID. */
struct status pool_orders_fill(struct core *c, const struct query *q, struct table *t,
                               struct errmsg *msg);

#endif
