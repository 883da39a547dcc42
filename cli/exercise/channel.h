/* A connection to the leader that outlasts faults and prints nothing. A scheduler that is paused
 * keeps its connections open, so the channel reconnects after a request without an answer.
 *
 * Thread: its owner's, blocking. */
#ifndef CLI_EXERCISE_CHANNEL_H
#define CLI_EXERCISE_CHANNEL_H

#include "cli/client/client.h"

struct channel {
    const struct context *context; /* borrowed */
    struct client *client;
    struct arena arena; /* of the last answer */
};

NODISCARD struct status channel_open(struct channel *ch, const struct context *context,
                                     struct errmsg *msg);
void channel_close(struct channel *ch);

/* The status is that of the exchange, or else of the answer, which lives until the next request. */
NODISCARD struct status channel_ask(struct channel *ch, const struct message *m,
                                    uint32_t timeout_ms, struct message *answer,
                                    struct errmsg *msg);
/* Whether a request that ended so may succeed when it is sent again. */
bool channel_may_pass(struct status s);

/* Calls `each` for the rows of all pages of a query. */
typedef void (*channel_each)(void *data, const struct record *row);
NODISCARD struct status channel_rows(struct channel *ch, struct query q, uint32_t timeout_ms,
                                     channel_each each, void *data, struct errmsg *msg);

/* 0 without the key. */
uint64_t record_number(const struct record *r, const char *key);
bool record_is(const struct record *r, const char *key, const char *value);

#endif
