/* Calls that were running when this scheduler lost leadership. Their callers stay connected, and
 * their agents still send the results here, so the new leader serves at once and no call is cut.
 *
 *     leadership lost -> kept -> the agent's result -> call_reply
 *                          | the agent did not start the call -> NOT_LEADER: the caller asks again
 *                          | the agent disconnects -> UNKNOWN, and the agent cancels by itself
 *                          | no leader is elected -> UNKNOWN, and the agent is told to cancel
 *                          | the deadline passes -> TIMEOUT, and the agent is told to cancel */
#ifndef SCHEDULER_CORE_INVOCATIONS_FORMER_CALLS_H
#define SCHEDULER_CORE_INVOCATIONS_FORMER_CALLS_H

#include "scheduler/core/base/parts.h"
#include "scheduler/core/invocations/streams.h"

struct peer;

/* An agent without a leader holds its results back, so callers do not wait longer than this for an
 * election. */
enum { FORMER_CALLS_LEADERLESS_MS = 10 * 1000 };

/* Copies what the answer to a running call needs. False: its agent would not send the result here,
 * or there is no memory. */
bool former_calls_keep(struct core *c, struct core_time now, struct attempt *a);
/* Answers the call that the result belongs to, if it is kept here. */
void former_calls_result(struct core *c, uint64_t peer, const struct result *r);
/* False: the call is not kept here. */
bool former_calls_route(const struct core *c, struct id128 invocation, struct stream_route *out);
/* Cancels a call that is kept here, and answers it with UNKNOWN. */
void former_calls_abort(struct core *c, struct id128 invocation, const char *message);
/* Who has made a call: a user, or a revision of a function through its agent or a gateway. */
struct call_maker {
    const struct peer *peer;
    const char *function; /* "": a user */
    const struct digest *revision;
};
/* Cancels the peer's calls for which `must_end` returns true, and answers them with DENIED. */
void former_calls_deny(struct core *c, struct peer *p,
                       bool (*must_end)(struct core *c, struct call_maker maker,
                                        const char *function, struct stream_state *s,
                                        struct errmsg *why));
void former_calls_tick(struct core *c, struct core_time now);
/* Cancels the caller's call of that request, without an answer. */
void former_calls_cancel(struct core *c, uint64_t peer, uint64_t request);
/* Ends the calls of a caller or an agent that has disconnected. */
void former_calls_peer_close(struct core *c, uint64_t peer);
uint32_t former_calls_count(const struct core *c);
/* Cancels all calls, and answers them with UNKNOWN and that message. */
void former_calls_close(struct core *c, const char *message);

#endif
