/* A priority queue of functions that wait for capacity, in a total order that follows their ranks
 * (fair_share.h). The caller owns the array of entries. */
#ifndef SCHEDULER_CORE_SCALING_CLAIM_QUEUE_H
#define SCHEDULER_CORE_SCALING_CLAIM_QUEUE_H

#include "scheduler/core/scaling/claims.h"

struct claim_queue;

struct claim_entry {
    struct claim_order order;
    struct function_state *function;
    struct claim_queue *members; /* in a queue of groups, whose order is the first member's */
};

/* A binary heap, with the first entry at index 0, once claim_queue_order was called. */
struct claim_queue {
    struct claim_entry *entries;
    size_t count;
};

/* Whether a function with scaling.min has lost its last instance. It precedes its equals then. */
bool claim_restores_minimum(const struct function_state *f);
/* Where the function's next instance comes now. */
struct claim_order claim_order_of(const struct core *c, const struct function_state *f);

/* Appends f with the order that its claim remembers. */
void claim_queue_add(struct claim_queue *q, struct function_state *f);
void claim_queue_order(struct claim_queue *q);
void claim_queue_pop(struct claim_queue *q);

/* Calls serve for the first function, again and again, until it has returned false for each. serve
 * may raise the holdings of that function. Empties q. */
void claim_queue_drain(struct claim_queue *q, const struct core *c,
                       bool (*serve)(void *data, struct function_state *f), void *data);

#endif
