/* What a scheduler tells agents about the leadership: the leader's term, the schedulers and the
 * revocations, or where the leader is. */
#ifndef SCHEDULER_CORE_NODES_LEAD_MESSAGES_H
#define SCHEDULER_CORE_NODES_LEAD_MESSAGES_H

#include "scheduler/core/base/parts.h"

/* Tells every connected agent who leads, who the schedulers are and what is revoked. */
void nodes_lead(struct core *c);
/* Tells them how the last command changed the revocations. */
void nodes_revoke(struct core *c);
/* Tells every connected agent where the leader is, when that is known. */
void nodes_follow(struct core *c);
/* Announces this leader. ask: the agent registers again, whatever it has reported before. */
void node_send_lead(struct core *c, const struct node *n, bool ask);
/* Gives an agent the leader's address, which it may not know. */
void node_send_elsewhere(struct core *c, uint64_t peer);

#endif
