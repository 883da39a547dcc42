/* Connections to the schedulers, and the upstream requests on them. An upstream request carries a
 * user's message to the leader, and the answer back.
 *
 *     waiting -> sent -> answered
 *        ^        | NOT_LEADER; a lost connection, where sending it twice does no harm
 *        +--------+
 *
 * A request that finds no leader for UPSTREAM_PATIENCE_MS is answered with a `reply` that this
 * module creates: UNAVAILABLE when it is known to have had no effect, else UNKNOWN. No callback
 * comes from inside upstream_request_start or upstream_request_cancel; a callback may start and
 * cancel any request.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_UPSTREAM_UPSTREAM_H
#define SCHEDULER_WEB_UPSTREAM_UPSTREAM_H

#include "common/hash.h"
#include "common/net/tls.h"
#include "common/stream_window.h"
#include "proto/message.h"
#include "scheduler/web/upstream/open_requests.h"
#include "scheduler/web/upstream/verdict.h"

#include <uv.h>

enum {
    UPSTREAM_PATIENCE_MS = 10 * 1000,
    UPSTREAM_SCHEDULERS_MAX = 32, /* those of the configuration, and leaders that they have named */
    UPSTREAM_ANSWER_MS = 30 * 1000, /* that a question or an action may take, beside its wait */
};

struct injector;
struct upstream;
struct upstream_scheduler;

/* Stored in its owner's memory. A zeroed request is not under way. */
struct upstream_request {
    /* Set by the owner. */
    const char *credential; /* borrowed; NULL: the message is our own */
    const char *address;    /* borrowed; of the caller, for the audit log; may be NULL */
    const char *host;     /* borrowed; by which the caller has reached us, for URLs; may be NULL */
    bool patient;         /* the leader may take longer than UPSTREAM_ANSWER_MS */
    bool relayed;         /* it gets the leader's notices, and hurry_ms holds for every wait */
    unsigned turn;        /* 0: to the leader; else to each scheduler in turn */
    uint32_t hurry_ms;    /* not 0: it waits for a leader no longer than this */
    unsigned retries;     /* of a call without an item so far, after UNKNOWN or CRASHED */
    uint32_t version_min; /* it waits for a scheduler that speaks this version */
    uint64_t client;      /* not 0: it looks up a tunnel for the client with this hash */
    /* Once, but for logs: until log_data has `end`, or a message of another type comes. The items
     * and credits of a call come before its reply. */
    void (*answered)(struct upstream_request *r, const struct message *answer);
    void *data;
    /* Not NULL at a cancel: the owner has failed the call with TIMEOUT, for this reason. */
    const char *timed_out;

    struct upstream *upstream;     /* NULL: not under way */
    struct routed_request *routed; /* not NULL: the router has the call, and the rest is unused */
    uint64_t request;
    enum message_type type;
    struct name function; /* of a call */
    struct buffer encoded;
    struct open_request counted;
    struct upstream_scheduler *to; /* NULL: it waits */
    bool repeatable;
    bool asks;    /* for a slot, which runs nothing */
    bool visits;  /* a sandbox, whose node a new leader may not know yet */
    bool granted; /* a leader has given this relayed call a slot */
    bool maybe;   /* it may have been done */
    bool streams; /* an item of the call has come */
    unsigned hops;
    uint32_t answer_ms;            /* 0: the leader ends it */
    struct outcome_query question; /* where it is one; sent again, it waits what is left */
    uint64_t started_ms, sent_ms;
    uint64_t patience_end_ms;
    const char *why; /* it was lost, and its answer is a reply of this module */
    struct upstream_request **list, *prev, *next;
    UT_hash_handle hh;
};

/* Dials all addresses. Errors of link_hub_open. */
struct status upstream_open(struct upstream **out, uv_loop_t *loop, const struct tls_identity *own,
                            char *const *addresses, size_t count, struct errmsg *msg);
struct upstream_routing {
    const char *listen, *advertise; /* as in web.yaml; borrowed */
    /* Called once, when a scheduler first answers. The address lives as long as the upstream. */
    void (*addressed)(void *data, const char *address);
    void *data;
};
/* Listens for agents. Calls then bypass the leader, as far as it allows (proto/routed.h). Errors of
 * link_hub_listen. */
struct status upstream_route(struct upstream *u, const struct tls_identity *own,
                             const struct upstream_routing *plan, struct errmsg *msg);
/* Keeps what a public function's requests need without a leader. */
void upstream_expect(struct upstream *u, const char *function);
/* Whether no leader is heard, and warm functions are served all the same. */
bool upstream_serves_offline(const struct upstream *u);
/* The same for the credential's HTTP requests to the function. */
bool upstream_permits(const struct upstream *u, const char *credential, const char *function);
/* Takes no further calls of functions from agents. Returns whether the open ones have ended. */
bool upstream_drain_agent_calls(struct upstream *u);
/* Passes the orders of exercises to the injector, which is borrowed until NULL replaces it. */
void upstream_obey_drills(struct upstream *u, struct injector *injector);
/* No request may be under way. The memory goes when the loop has run. */
void upstream_close(struct upstream *u);
/* For connections from now on. */
struct status upstream_renew(struct upstream *u, const struct tls_identity *own,
                             struct errmsg *msg);
/* Our certificate has expired, which a scheduler looks at only when a connection opens. From now on
 * each request is answered as if its token had expired, with `why`, which is borrowed. Only a call
 * or a change that the leader has already goes on. Answers come from inside. */
void upstream_expire(struct upstream *u, const char *why);
/* NULL while a scheduler is connected; else why none is. */
const char *upstream_obstacle(const struct upstream *u);

/* From now on, asks each scheduler every second whether it leads, and more often while none
 * does. */
void upstream_watch_leader(struct upstream *u);
/* Has a leader answered in the last UPSTREAM_PATIENCE_MS? Without upstream_watch_leader, any
 * connected scheduler counts as a leader. */
bool upstream_has_leader(const struct upstream *u);

/* A scheduler as those checks show it. The texts are borrowed until the loop goes on. */
struct upstream_view {
    const char *name; /* empty: it has never been connected */
    const char *address;
    bool connected; /* A link closes when it has been silent for 3 s. */
    bool answers;   /* it has said hello, and is not stopping */
    bool leads;
};
size_t upstream_views(const struct upstream *u, struct upstream_view out[UPSTREAM_SCHEDULERS_MAX]);

/* The highest version that the leader speaks, as far as it is known; 0: none is connected. */
uint32_t upstream_leader_speaks(const struct upstream *u);

/* Whether the scheduler that is taken for the leader has said hello. */
static inline bool upstream_leader_is_connected(const struct upstream *u)
{
    return upstream_leader_speaks(u) != 0;
}

/* The message is copied. LIMIT (open_requests.h), INVALID (larger than a frame), NOMEM. Nothing is
 * answered then. */
struct status upstream_request_start(struct upstream *u, struct upstream_request *r,
                                     const struct message *m, struct errmsg *msg);
/* No answer comes any more, and the leader ends a call, a wait or a log. Safe on one that is not
 * under way. */
void upstream_request_cancel(struct upstream_request *r);

/* Sends credit or items of a call that streams, to the scheduler that has it. Items wait for a
 * slow connection; beyond their namespace's share of memory, the call ends with UNKNOWN. Does
 * nothing for a request that is not under way. */
void upstream_request_tell(struct upstream_request *r, const struct message *m);
/* The budget, the namespace and the time for the windows of a call that is under way. */
struct window_request upstream_request_window(const struct upstream_request *r);

#endif
