/* Answers to users, over connections that may be slower than the cluster's work.
 *
 *     an answer -> the link's queue, while that is short
 *               -> else the answer queue -> the link's queue, in turns
 *               -> at the answer queue's bound, a short error in its place
 *
 * The link's queue stays short because it cannot be reordered, and skep-web's link carries all
 * tokens. Long before the bound, the core starts no more calls of that caller, and no more outputs
 * are read from disk for that caller.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_BASE_ANSWERS_H
#define SCHEDULER_SERVER_BASE_ANSWERS_H

#include "scheduler/server/base/server_internal.h"

/* Sizes the answer queue by limits.send_queue and by the memory of the process. */
void answers_init(struct server *s);
/* Sends or keeps m, which lies encoded in s->encode. Errors of link_send and message_encode. */
NODISCARD struct status answers_send(struct server *s, struct session *to, const struct message *m);
/* Moves answers from the answer queue to the links that have drained. */
void answers_tick(struct server *s);
/* Whether the answer queue has an answer for the session. */
bool answers_wait(const struct server *s, const struct session *p);
/* How many bytes wait ahead of the next message of a stream to the session. */
uint64_t answers_stream_bytes(const struct server *s, const struct session *p);
void answers_session_closed(struct server *s, const struct session *p);

/* For core_env.congested and payloads_env.outcomes_queued. */
bool answers_congested(void *server, uint64_t peer, const char *function);
uint64_t answers_outcome_bytes(void *server, uint64_t peer, const char *function);

#endif
