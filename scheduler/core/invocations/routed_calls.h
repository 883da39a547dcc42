/* The leader's view of calls that a gateway sends to an agent itself (proto/routed.h). Each is an
 * attempt without a payload, so it takes a slot and is counted like any call.
 *
 *     ask -> the queue -> ASSIGNED: the gateway has a Slot -> BEGUN -> the record of its end
 *                            | the gateway claims it: the leader relays the call after all
 *                            | no record comes: the slot is free again
 *     the record of a try, or a registration -> BEGUN
 *
 * A call that has begun has no peer: neither this leader nor its connections matter to it. */
#ifndef SCHEDULER_CORE_INVOCATIONS_ROUTED_CALLS_H
#define SCHEDULER_CORE_INVOCATIONS_ROUTED_CALLS_H

#include "scheduler/core/base/parts.h"

enum { ROUTED_ASSIGNED_US = 3000000 };

/* Tells the gateway of an attempt that has its slot. v is the invoke that the leader would send. */
void routed_calls_assign(struct core *c, struct core_time now, struct attempt *a,
                         const struct invoke *v);
/* Takes a call that brings the payload for its slot. False: the slot is gone. */
bool routed_calls_claim(struct core *c, struct core_time now, uint64_t peer,
                        const struct message *m);
/* Frees an attempt and its slot without counting it. The caller dispatches. */
void routed_calls_drop(struct core *c, struct attempt *a);
/* Takes one record of the node's agent. */
void routed_calls_record(struct core *c, struct core_time now, struct node *n,
                         const struct call_record *r);
/* Counts the routed calls that a registration lists, until their records come. A call that is
 * canceled, or that no gateway resumes, has a record only when its handler ends. The node's
 * instances must have no routed foreigners. */
void routed_calls_adopt(struct core *c, struct core_time now, struct node *n,
                        const struct node_register *r);

#endif
