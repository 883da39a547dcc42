/* An attempt in a slot of an instance: a call's, or a durable invocation's. */
#ifndef SCHEDULER_CORE_INVOCATIONS_ATTEMPTS_H
#define SCHEDULER_CORE_INVOCATIONS_ATTEMPTS_H

#include "scheduler/core/base/parts.h"
#include "scheduler/core/invocations/nested_waits.h"
#include "scheduler/core/invocations/streams.h"
#include "scheduler/state/jobs/jobs_family.h"

enum attempt_state { ATTEMPT_QUEUED = 1, ATTEMPT_RUNNING };
/* Why an attempt that has a slot was not sent to its agent: call_faults.h. */
enum attempt_held { HELD_NOT, HELD_TO_FAIL, HELD_TO_SLOW };

/* A call whose payload stays at its gateway: routed_calls.h. */
enum attempt_routed { ROUTED_NOT, ROUTED_ASKED, ROUTED_ASSIGNED, ROUTED_BEGUN };

/* Who has chosen an attempt's side of a release. */
enum attempt_side { SIDE_BY_SPLIT, SIDE_BY_BROWSER, SIDE_BY_PARENT, SIDE_BY_CALLER };

/* An attempt's part in a release. All zeros outside of one. */
struct attempt_release {
    struct release_tag tag; /* which its children follow */
    enum attempt_side by;
    bool counted;    /* in the release's results */
    bool aside;      /* it has gone to the old side, when the canary could not have taken it */
    uint64_t window; /* release_group.window while it is open in that; otherwise 0 */
    uint64_t token;  /* that its browser has sent: release_tokens.h */
    /* By release_run.bit: the functions for which a good, or a bad, child has been counted. */
    uint64_t children[2];
};

/* What the checks of nested waits have seen below an attempt: queued_children.h. */
struct attempt_children {
    uint64_t seen_us;   /* the last check that found an awaited descendant queued */
    uint32_t queued_ms; /* the time that such checks cover */
    bool hopeless;      /* at that check, one of them could never start */
    bool served;        /* the function of one of them had a ready instance */
    bool called;        /* one of them was a call, which a retry repeats */
    bool resumed;       /* it has waited for a child of an earlier attempt */
};

/* A call that is held, queued or running, or a running attempt of a durable invocation. */
struct attempt {
    struct id128 id;
    uint32_t attempt;
    enum attempt_state state;
    enum attempt_held held;
    enum attempt_routed routed;
    struct function_state *function;
    struct instance *instance;  /* while running */
    struct id128 ran_on;        /* that instance, also afterwards */
    struct revision_state *pin; /* the revision that it must run on; NULL: any */
    struct instance *named;     /* while it waits for that instance: affinity.h */
    struct id128 wanted;        /* the instance that its caller has named, and its session */
    uint64_t session;
    struct id128 hold;            /* that the call names: holds.h */
    uint64_t peer, request;       /* 0 for an attempt of a durable invocation */
    struct job *job;              /* whose attempt this is; NULL for a call */
    struct nested_wait *wait;     /* of the parent that has made this call; NULL: a user has */
    struct output_upload *output; /* output_queue.h; NULL: it has sent no part */
    uint32_t depth;               /* of a call: its number of ancestors */
    struct name calling;          /* the function that has sent this HTTP request; empty: none */
    uint64_t attempt_term;
    uint64_t attempt_ms;       /* of one attempt */
    uint64_t renewed_until_us; /* when a renewed hold times out; otherwise 0 */
    uint8_t *payload;
    size_t payload_size;
    struct stream_state stream;
    struct attempt_release release;
    struct attempt_children children;
    /* when the caller's timeout ends; for a start and an attempt, the function's */
    uint64_t due_us;
    /* when dispatch_expire looks: due_us, or a little later for a running call */
    struct wheel_entry deadline;
    /* arrival; of a durable invocation, the time from which it could run */
    uint64_t arrived_us, sent_us;
    uint64_t turn;    /* of a routed call's user, as in struct turn */
    uint32_t refused; /* how often an agent refused it, except for lack of room */
    bool cold;
    bool is_get;     /* its payload is an HTTP GET */
    bool head_only;  /* its HTTP response has a head, and is judged once its body begins */
    bool connection; /* it counts in instance.connections, and has no slot */
    bool on_canary;  /* it is durable, and its failure uses up no retry */
    bool leased;     /* attempt_leases.h; false again once its agent has reported its end */
    bool unsent;     /* its invoke waits here for a payload outside the log */
    bool waited;     /* it waited for the start of its instance */
    bool reported;   /* the registration being taken names it */
    struct attempt *prev, *next;           /* of the function's queue or of the instance */
    struct attempt *peer_prev, *peer_next; /* of a call: of its peer's */
    UT_hash_handle hh;
    uint16_t trace_size;
    uint8_t trace[]; /* common/trace_context.h */
};

static inline struct bytes attempt_trace(const struct attempt *a)
{
    return bytes_of(a->trace, a->trace_size);
}

/* Zero for an invocation that no function has made. */
static inline struct id128 attempt_parent(const struct attempt *a)
{
    return a->wait != nullptr                              ? a->wait->parent->key.invocation
           : a->job != nullptr && a->job->child != nullptr ? a->job->child->family->parent
                                                           : (struct id128){};
}

/* Whether an attempt that ran and ended with that code counts against its revision. */
static inline bool attempt_has_failed(const struct attempt *a, enum status_code code)
{
    return code == STATUS_FAILED || code == STATUS_CRASHED || code == STATUS_TIMEOUT ||
           a->stream.http_status >= 500;
}

/* All zeros but for a copy of the trace context. NULL: out of memory. */
struct attempt *attempt_new(struct bytes trace);
struct attempt *attempt_find(const struct core *c, struct id128 invocation);
/* Whether all revisions together use as many slots as scaling.max allows. */
bool attempts_are_at_max(const struct function_state *f);
/* An instance of f with a free slot whose node takes so many bytes now. NULL: there is none, before
 * what is on its way has left. */
struct instance *attempt_place(const struct core *c, const struct function_state *f, size_t bytes,
                               bool durable);
/* The same among the instances of one revision, or with NULL of any but the canary. */
struct instance *attempt_place_on(const struct core *c, const struct function_state *f,
                                  const struct revision_state *side, size_t bytes, bool durable);
/* What an attempt is given: the payload, or its name when it lies outside the log. */
struct attempt_input {
    struct bytes payload;
    struct digest ref;
    uint64_t ref_bytes;
    uint64_t scheduled_ms; /* of a scheduled run; otherwise 0 */
};
/* Sends the attempt, as the next one of its invocation, to a free slot of i. */
void attempt_run(struct core *c, struct core_time now, struct attempt *a, struct instance *i,
                 const struct attempt_input *input);
/* Sends the invoke of an attempt that has its slot. */
void attempt_send(struct core *c, struct core_time now, struct attempt *a,
                  const struct attempt_input *input);
/* The attempt takes a slot of i; nothing is sent. The caller refiles the instance. */
void attempt_enter(struct core_time now, struct attempt *a, struct instance *i);
/* Its slot is free again; the caller refiles the instance. */
void attempt_leave(struct attempt *a);
/* The agent is told to cancel the attempt. Its slot stays taken until the agent reports the end. */
void attempt_abandon(struct core *c, struct attempt *a, const char *reason);
/* Tells the agent to end a call whose caller was lost in a failure. The call's children go on. */
void attempt_orphan_cancel(struct core *c, uint64_t agent, uint64_t term, struct cancel x);
/* From now on nobody is answered. */
void attempt_part_from_peer(struct core *c, struct attempt *a);
/* Frees an attempt that has left its instance or its queue. */
void attempt_free(struct core *c, struct attempt *a);
/* An agent that answers with this code did not start the attempt. */
bool attempt_refused(enum status_code code);

#endif
