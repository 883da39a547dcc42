/* The router of a gateway owns calls, and exchanges their bytes with the agents (proto/routed.h).
 *
 *     start -> try: a permit and an open route name a free instance -> sent -> items* -> reply
 *           -> ask: the leader assigns a slot -------------------------^ | refused: ask
 *                     | its node has no link: the leader relays the call, and the router forgets it
 *
 * While no leader is heard, every route counts as open, and calls that wait for an answer try too.
 * An ask runs nothing, so it can be repeated at any leader.
 *
 * Pure: time arrives with each event, and effects leave through router_env. No effect but `ask` and
 * `send` comes from inside router_call_start, _cancel or _tell. `deliver` and `relay` may call
 * those. Thread: the owner's. */
#ifndef SCHEDULER_ROUTER_ROUTER_H
#define SCHEDULER_ROUTER_ROUTER_H

#include "common/arena.h"
#include "common/pki/identity.h"
#include "proto/message.h"

enum {
    ROUTER_TICK_MS = 100,
    ROUTER_QUICK_TICK_MS = 10, /* while router_is_hurried */
    /* Failed calls that wait for a report singly, divided as common/share.h says. */
    ROUTER_NOTES_MAX = 8192,
};

struct router;
struct router_call;

struct router_time {
    uint64_t mono_us, unix_ms;
};

struct router_env {
    void *data;
    /* To an agent. The messages of one function keep their order. False: it is not sent. */
    bool (*send)(void *data, uint64_t link, const char *function, const struct message *m);
    /* Whether messages still wait for that link. */
    bool (*is_queued)(void *data, uint64_t link);
    /* Sends the call to the leader with the owner's credential, until router_call_answer comes or
     * the ask is withdrawn. It goes on to each new leader, and fails if none comes. */
    void (*ask)(void *data, void *owner, const struct call *call);
    void (*withdraw)(void *data, void *owner);
    /* The call is no longer the router's: the owner sends it to the leader. */
    void (*relay)(void *data, void *owner, const struct call *call, unsigned retries);
    /* Items, credit, or the call's last message, which is of another type. */
    void (*deliver)(void *data, void *owner, const struct message *m);
    /* Sends a permits_get to the leader. router_permits_answer follows, later. */
    bool (*permits_get)(void *data, const struct message *m);
    uint64_t (*random)(void *data);
};

/* Running out of memory ends the process. */
struct router *router_new(const struct router_env *env);
/* No call may be open. */
void router_free(struct router *r);
void router_tick(struct router *r, struct router_time now);
bool router_is_hurried(const struct router *r, struct router_time now);
/* False until a leader has said that it takes asks. */
bool router_is_on(const struct router *r);
/* Whether it would serve warm functions now although no leader is heard. */
bool router_serves_offline(const struct router *r, struct router_time now);
/* The same, unless a node has heard of a change of rights that this gateway has missed. */
bool router_is_healthy_offline(const struct router *r, struct router_time now);

/* Whether the owner takes the calls of functions from agents, which the router then tells them. */
void router_offer_nested(struct router *r, bool offers);

/* ---- Calls ---- */

struct router_request {
    struct digest token;     /* its hash; zero for an anonymous caller */
    const struct call *call; /* copied; with a caller, `token` is ignored */
    unsigned retries;        /* after UNKNOWN or CRASHED, while it has no item */
    void *owner;
};
struct router_call *router_call_start(struct router *r, struct router_time now,
                                      const struct router_request *request);
/* Whether the call of a function has a chance here: a leader is heard, or a permit and a route let
 * the router do without a leader. */
bool router_call_is_servable(const struct router *r, struct router_time now,
                             const struct call *call);
/* Nothing more is delivered. */
void router_call_cancel(struct router *r, struct router_call *c);
/* Passes on the owner's items or credit. */
void router_call_tell(struct router *r, struct router_call *c, const struct message *m);
/* Takes the answer to an ask: a slot_grant, or a refusal. */
void router_call_answer(struct router *r, struct router_time now, struct router_call *c,
                        const struct message *m);

/* ---- Failures that no agent reports. Only the calls of admitted callers count. ---- */

/* For an owner that fails the call itself, before it cancels the call. */
void router_call_note_failure(struct router *r, struct router_time now, struct router_call *c,
                              enum status_code code, const char *text);
/* A limit of the gateway has refused the request. */
void router_note_refusal(struct router *r, struct router_time now,
                         const struct router_request *request, const char *text);
struct router_failure {
    const char *function;
    struct id128 invocation; /* zero: not known */
    enum status_code code;
    const char *text;
    uint64_t began_us;
};
/* For a call that the router has passed to `relay`. */
void router_note_failure(struct router *r, struct router_time now,
                         const struct router_failure *failure);
/* Fills a report for the leader, which borrows from the router until its next event. False: none is
 * due. Otherwise router_report_end must follow; what was not taken is reported again. */
bool router_report_begin(struct router *r, struct router_time now, struct arena *a,
                         struct web_report *out);
void router_report_end(struct router *r, bool taken);

/* ---- The leader ---- */

/* False for a leader that has been replaced. */
bool router_obeys(const struct router *r, struct router_time now, uint64_t term);
/* Takes a router_news or a route_update. */
void router_leader_receive(struct router *r, struct router_time now, const struct message *m);
void router_permits_answer(struct router *r, struct router_time now, const struct message *m);
/* Keeps the route of a public function, also while nobody calls it. */
void router_expect(struct router *r, const char *function);
/* Whether the token's HTTP requests to the function need no leader now. */
bool router_permits(const struct router *r, struct router_time now, const struct digest *token,
                    const char *function);

/* ---- Agents. A link's handle is not 0, and never used again. ---- */

void router_link_open(struct router *r, struct router_time now, uint64_t link,
                      const struct identity *who, uint64_t boot);
/* silent: it was given up after a long silence, so its machine is probably gone. */
void router_link_close(struct router *r, struct router_time now, uint64_t link, bool silent);
void router_link_receive(struct router *r, struct router_time now, uint64_t link,
                         const struct message *m);

#endif
