/* A connection to the leader that outlasts faults and prints nothing. A scheduler that is paused
 * keeps its connections open, so the link reconnects after a request without an answer.
 *
 * Thread: its owner's, blocking. */
#ifndef CLI_COMMON_LEADER_LINK_H
#define CLI_COMMON_LEADER_LINK_H

#include "cli/client/client.h"

/* Set at most one of the first two members, which are borrowed. With neither, the owner supplies
 * the client, and the link never replaces it. The link closes its client. */
struct leader_link {
    const struct context *context;
    const struct pki_token *credentials; /* for skep host: a request connects if client is NULL */
    struct client *client;
    struct arena arena; /* of the last answer */
};

struct status leader_link_open(struct leader_link *link, const struct context *context,
                               struct errmsg *msg);
void leader_link_close(struct leader_link *link);

/* The status is that of the exchange, or else of the answer, which lives until the next request. */
struct status leader_link_ask(struct leader_link *link, const struct message *m,
                              uint32_t timeout_ms, struct message *answer, struct errmsg *msg);
/* Whether a request that ended so may succeed when it is sent again. */
bool leader_link_may_pass(struct status s);

struct leader_retry {
    uint64_t within_ms;              /* a failure after this time is final */
    uint32_t ask_ms_min, ask_ms_max; /* an attempt gets the remaining time, within these bounds */
    uint32_t pause_ms;
};
/* Repeats leader_link_ask while leader_link_may_pass holds. That includes an unknown outcome, so
 * the request must be idempotent. */
struct status leader_link_retry(struct leader_link *link, const struct message *m,
                                struct leader_retry retry, struct message *answer,
                                struct errmsg *msg);

/* Calls `each` for the rows of all pages of a query. */
typedef void (*leader_link_each)(void *data, const struct record *row);
struct status leader_link_rows(struct leader_link *link, struct query q, uint32_t timeout_ms,
                               leader_link_each each, void *data, struct errmsg *msg);

/* 0 without the key. */
uint64_t record_number(const struct record *r, const char *key);

#endif
