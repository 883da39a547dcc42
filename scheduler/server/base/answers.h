/* Messages to users and agents, over connections that may be slower than the cluster's work.
 *
 * Outputs, inputs and chunks take turns in the connection's fair queue (common/net/fair_queue.h),
 * and so do all answers to the tokens that share skep-web's link. At the fair queue's bound, a
 * short error takes an answer's place. Long before that, the core starts no more calls of that
 * caller, and no more outputs are read from disk for that caller.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_BASE_ANSWERS_H
#define SCHEDULER_SERVER_BASE_ANSWERS_H

#include "scheduler/server/base/server_internal.h"

/* Sizes the fair queues by limits.send_queue and by the memory of the process. */
void answers_init(struct server *s);
/* Sends or keeps m, which lies encoded in s->encode. Errors of link_send and message_encode. */
struct status answers_send(struct server *s, struct session *to, const struct message *m);
/* Drops the waiting answers to a request. */
void answers_cancel(const struct session *p, uint64_t request);
/* Whether an answer for the session waits for its turn. */
bool answers_wait(const struct session *p);
/* How many bytes wait ahead of a new invoke on the session's connection. */
uint64_t answers_queued_bytes(const struct session *p);
/* How many bytes wait ahead of the next message of a stream to the session. */
uint64_t answers_stream_bytes(const struct session *p);
void answers_session_closed(struct session *p);

/* For core_env.congested and payloads_env.outcomes_queued. */
bool answers_congested(void *server, uint64_t peer, const char *function);
uint64_t answers_outcome_bytes(void *server, uint64_t peer, const char *function);

#endif
