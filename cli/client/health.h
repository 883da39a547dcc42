/* The cluster's schedulers as they say themselves: each member is asked for its own part, and one
 * line tells whether the cluster is healthy.
 *
 * Thread: one, blocking. */
#ifndef CLI_CLIENT_HEALTH_H
#define CLI_CLIENT_HEALTH_H

#include "cli/client/fanout.h"

enum health_state {
    HEALTH_UNKNOWN, /* nobody answered */
    HEALTH_DENIED,  /* the leader refuses to tell: why has its words */
    HEALTH_OUTSIDE, /* nobody but schedulers that are no members: why has what they say */
    HEALTH_NO_LEADER,
    HEALTH_DEGRADED,
    HEALTH_DATA_LOST, /* all members are healthy, but none has some of the data */
    HEALTH_GOOD,
};

struct health {
    enum health_state state;
    char why[400];        /* one line, for people */
    unsigned members;     /* all that the answers name */
    unsigned answering;   /* of these */
    uint64_t commit;      /* the leader's last committed entry */
    bool trailing;        /* a member that answers lacks data up to `followed`, or else `commit` */
    bool checking;        /* the storage of a member that answers is not judged yet */
    bool relayed;         /* only the leader was asked, and speaks for those it is connected to */
    struct fanout survey; /* rows live in its arena */
    struct records rows;  /* the members, with what each said of itself */
    struct records gateways; /* name and state; only after health_judge_gateways */
};

enum { HEALTH_ASK_MS = 3000, HEALTH_BEHIND_MAX = 1000 };

/* Asks the context's schedulers and those that they name. A member counts as one that follows when
 * it has all entries and data up to `followed`; 0: nearly all that the leader has committed. Close
 * it with health_close, whatever came. */
void health_ask(struct health *h, const struct client *c, uint32_t timeout_ms, uint64_t followed);
/* The same, but it also judges the gateways, and works through a gateway, which asks only the
 * leader. Not during another request. */
void health_look(struct health *h, struct client *c, uint64_t followed);
void health_close(struct health *h);

/* The part that asks nobody: makes rows, state and why from the answers in the survey. */
void health_judge(struct health *h, uint64_t followed);
/* After that: a gateway that is not connected makes the cluster degraded. Changes to the schedulers
 * and the nodes do not depend on it. */
void health_judge_gateways(struct health *h);
/* Parses a member's list NAME=VALUE,NAME=VALUE into rows with the fields name and state, in the
 * arena. The list "gateways" has states; "web_builds" has the builds of the connected gateways. */
struct records health_gateways(const struct record *member, const char *list_key, struct arena *a);

const char *health_name(enum health_state state);

#endif
