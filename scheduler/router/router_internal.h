/* What the files of the router share. */
#ifndef SCHEDULER_ROUTER_ROUTER_INTERNAL_H
#define SCHEDULER_ROUTER_ROUTER_INTERNAL_H

#include "common/hash.h"
#include "common/mem.h"
#include "common/runner/item_kind.h"
#include "common/share_table.h"
#include "proto/routed.h"
#include "scheduler/router/router.h"

constexpr uint64_t MS_US = 1000;

enum { ROUTER_SILENT_US = 500000 /* without news, after which there is no leader */ };

/* A call's side of a release, which only the leader reads. */
struct router_origin {
    uint8_t bytes[15];
    uint8_t size;
};

struct router_place {
    struct route_instance said;
    uint32_t load;       /* this router's calls in its slots */
    uint64_t refused_us; /* it gets no try until then */
    uint64_t closed_us;  /* the same, after a refusal that was not for lack of a slot */
    uint64_t failed_us;  /* the same, while there is a leader to ask */
};

/* It lives as long as a permit names it. */
struct router_function {
    struct name name;
    struct router_space *space;
    uint32_t permits;
    uint64_t term; /* of the leader that keeps the route up to date; 0: none does */
    bool open, affinity, plain;
    uint32_t slots, timeout_ms, turn;
    uint64_t success_us;
    uint64_t stall_began_us, stalled_us; /* the latter: its last bad moment; 0: none */
    struct router_place *places;
    size_t places_count;
    struct router_call *waiting;         /* that have a permit, and have asked */
    struct router_function *prev, *next; /* of those with waiting calls */
    UT_hash_handle hh;
};

struct router_permit_key {
    struct digest token;
    struct name function;
    /* Of a function's calls, whose `token` is its revision. The agent is part of the key, because
     * only the leader knows what runs there. */
    struct name caller;
    uint64_t boot;
    uint64_t kind; /* A page's token may make only HTTP requests. */
};

static_assert(sizeof(struct router_permit_key) ==
                  sizeof(struct digest) + 2 * sizeof(struct name) + 2 * sizeof(uint64_t),
              "a key is hashed, so it may have no padding");

struct router_permit {
    struct router_permit_key key;
    struct router_function *function;
    char user[2 * NAME_BYTES_MAX];
    uint64_t index, until_us;
    uint64_t session;   /* in which the leader has judged it */
    uint64_t judged_us; /* and when */
    uint64_t gated_us;  /* when a call last passed the leader's gate */
    uint64_t used_us;
    uint64_t lapsed_us; /* since when it is denied or expired; 0: it is not */
    bool denied, expected, renewing, asks;
    struct router_call *calls;
    struct router_permit *prev, *next; /* of router.active or router.idle */
    UT_hash_handle hh;
};

struct router_link {
    uint64_t handle, boot;
    struct identity who;
    bool stopping;
    bool silent;     /* for SILENCE_SHORT_MS, so it gets no new call */
    bool leaderless; /* its agent hears no leader, for longer than an election explains */
    uint64_t heard_us, unleased_us; /* the latter: since when it has no lease; 0: it has */
    uint64_t gone_until_us; /* it has closed, and its calls wait for a successor until then */
    struct router_call *calls;
    struct router_link *prev, *next; /* of router.heard, router.silent or router.gone */
    UT_hash_handle hh, by_boot;
};

struct router_call {
    struct id128 id; /* while it has a link */
    uint32_t attempt;
    void *owner;
    struct router_permit_key key;
    struct router_permit *permit; /* NULL: no leader has admitted the token yet */
    struct call call;             /* its bytes lie in `bytes`, until it is committed */
    struct caller caller;         /* the same; only if the call has one */
    uint8_t *bytes;
    unsigned retries, refusals;
    uint64_t began_us, refused_us; /* the latter: first without a leader */

    bool asks, is_get;
    struct router_link *link; /* NULL: it is not sent */
    struct id128 instance;
    bool assigned, cold, has_slot;
    bool committed; /* an item or a credit has come, so it is never sent again */
    bool broken;    /* one of its messages was not sent */
    uint64_t queue_us, release_token;
    struct router_origin origin;
    uint64_t sent_us;
    uint32_t timeout_ms, http_status;
    bool lasts, body_asked;
    struct item_flow output, input;
    struct router_input *held;       /* for an agent that restarts */
    struct router_call *prev, *next; /* of its link, or of its function's waiting calls */
    struct router_call *permit_prev, *permit_next;
    UT_hash_handle hh;
};

struct router {
    struct router_env env;
    uint64_t term, leader_session, rights_index, offline_ms; /* as in the last news */
    bool owner_takes_nested;
    uint64_t session;       /* counts the changes of term and leader_session */
    uint64_t heard_us;      /* from a leader; 0: never */
    uint64_t checked_index; /* up to which the permits of all open calls have been judged */
    uint64_t swept_us, looked_us;
    uint64_t ticked_us, awake_us; /* the last look at the links, and the end of the last pause */
    struct router_function *functions, *busy;
    struct router_space *spaces;
    struct router_permit *permits, *active, *idle;
    struct router_permit *renewing[ROUTED_PERMITS_MAX];
    size_t renewing_count;
    uint64_t renewing_us, renewing_session;
    struct router_link *links, *links_by_boot, *silent, *gone;
    struct router_link *heard; /* in the order of heard_us */
    struct router_call *sent;  /* by ID */
    uint32_t leaderless_links;
    bool is_outdated;          /* since the last news, an agent has refused a permit */
    bool has_broken;           /* some of them are */
    struct router_note *notes; /* for reports, the oldest first */
    struct share_table single_notes, summed_notes;
    bool is_reporting;
};

static inline bool router_has_leader(const struct router *r, struct router_time now)
{
    return now.mono_us - r->heard_us < ROUTER_SILENT_US;
}

static inline bool router_takes_nested(const struct router *r)
{
    return router_is_on(r) && r->owner_takes_nested;
}

#define ROUTER_LATE_TEXT "the call timed out before an instance had a free slot"

/* router_calls.c */
/* Whether the caller's timeout has passed. */
bool router_call_is_late(struct router_time now, const struct router_call *c);
struct id128 router_id_new(const struct router *r, struct router_time now);
/* Ends the call with an error, and reports that. The agent is told, if the call has a link. */
void router_call_fail(struct router *r, struct router_time now, struct router_call *c,
                      enum status_code code, const char *text);
/* Its link is gone. It is sent again if its owner allows that. */
void router_call_lose(struct router *r, struct router_time now, struct router_call *c);
/* Takes a result, items or credit of the call's agent. */
void router_call_receive(struct router *r, struct router_time now, struct router_call *c,
                         const struct message *m);
/* Without a leader, tries the function's waiting calls. */
void router_calls_retry(struct router *r, struct router_time now, struct router_function *f);

/* router_reports.c */
void router_note_success(struct router_time now, struct router_function *f);
/* The call is about to leave its link, and to be sent again. */
void router_call_note_retry(struct router *r, struct router_time now, const struct router_call *c);
void router_reports_tick(struct router *r, struct router_time now);
void router_reports_free(struct router *r);

/* router_streams.c */
/* Sends the call to its new link, and then what has been held. */
void router_stream_resume(struct router *r, struct router_time now, struct router_call *c);
/* Sends the input and the credit that have been held. */
void router_stream_release(struct router *r, struct router_call *c);
void router_stream_free(struct router_call *c);

/* router_links.c */
/* The link that takes calls for that place; NULL: there is none. */
struct router_link *router_link_for(const struct router *r, const struct route_instance *place);
/* Whether the place's agent has been heard within SILENCE_LONG_MS, so that it may return. */
bool router_link_may_return(const struct router *r, struct router_time now,
                            const struct route_instance *place);
void router_links_tick(struct router *r, struct router_time now);
void router_links_free(struct router *r);

/* router_permits.c */
/* *key must be all zeros. token may be NULL for a call with a caller. */
void router_permit_key_fill(struct router_permit_key *key, const struct digest *token,
                            const struct call *call);
/* Keeps permits for what the route's function may call from the listed agents. */
void router_permits_expect_calls(struct router *r, struct router_time now,
                                 const struct route_update *route);
struct router_permit *router_permit_find(const struct router *r,
                                         const struct router_permit_key *key);
/* Keeps what the leader has said with a slot. */
struct router_permit *router_permit_put(struct router *r, struct router_time now,
                                        const struct router_permit_key *key,
                                        const struct permit *said);
bool router_permit_allows_try(const struct router *r, struct router_time now,
                              const struct router_permit *p);
/* A permit stays while it has calls. */
void router_permit_join(struct router *r, struct router_time now, struct router_permit *p,
                        struct router_call *c);
void router_permit_leave(struct router *r, struct router_call *c);
void router_permits_tick(struct router *r, struct router_time now);
void router_permits_free(struct router *r);

/* router_routes.c */
struct router_function *router_function_find(const struct router *r, const char *name);
struct router_place *router_place_find(const struct router_function *f, struct id128 instance);
/* Whether no leader can assign a slot of the function: the gateway hears none, or the agents of all
 * the instances that it reaches hear none. A session needs its own instance, so with affinity one
 * such agent is enough. The route then counts as open. */
bool router_function_is_leaderless(const struct router *r, struct router_time now,
                                   const struct router_function *f);
/* The place for a try of the call; NULL: there is none. */
struct router_place *router_place_choose(const struct router *r, struct router_time now,
                                         struct router_function *f, const struct call *call);

#endif
