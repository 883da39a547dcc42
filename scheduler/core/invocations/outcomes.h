/* Clients that ask for the outcome or the input of a durable invocation, or wait for its end. */
#ifndef SCHEDULER_CORE_INVOCATIONS_OUTCOMES_H
#define SCHEDULER_CORE_INVOCATIONS_OUTCOMES_H

#include "scheduler/core/base/parts.h"

/* A client that waits for the end of a durable invocation. */
struct waiter {
    struct job *job;
    struct waiter_key {
        uint64_t peer, request;
    } key;
    uint32_t output_max;      /* of the query */
    bool until_held;          /* the same */
    struct nested_wait *wait; /* of the parent that asks; NULL: a user does */
    struct wheel_entry deadline;
    struct waiter *prev, *next; /* of the job */
    struct waiter *peer_prev, *peer_next;
    struct waiter *awaited_prev, *awaited_next; /* of its function; NULL: no parent asks */
    UT_hash_handle hh; /* of the core: skep-web cancels waits by the hundred */
};

struct outcome_asker {
    uint64_t peer, request;
    uint32_t output_max; /* of the query */
    uint32_t part;       /* the same */
    bool input;          /* the same */
    bool admitted;       /* the peer was allowed to read the outcome when it asked */
};

/* A question that waits until a command which came after it is committed. */
struct reading {
    struct id128 invocation;
    struct outcome_asker asker;
    struct namespace_state *space; /* of the invocation; unknown invocations share one state */
    struct reading *next;
};

void outcomes_receive(struct core *c, struct core_time now, uint64_t peer, const struct message *m);
/* Answers who waits for the invocation, which has ended or is gone. */
void outcomes_tell(struct core *c, struct job *j, enum job_change change);
/* Answers who waits until the hold has its instance. */
void outcomes_tell_held(struct core *c, struct job *j);
/* Answers those whose wait is over. */
void outcomes_expire(struct core *c, struct core_time now);
/* Ends the wait with an error. */
void outcomes_fail_waiter(struct core *c, struct waiter *w, enum status_code code,
                          const char *text);
/* request 0: all of his. True: one waited. */
bool outcomes_forget_peer(struct core *c, uint64_t peer, uint64_t request);
void outcomes_role_lost(struct core *c);

#endif
