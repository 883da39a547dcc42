/* The contract between `skep pool run` and a provider: one JSON request on the provider's standard
 * input, one JSON answer on its standard output. docs/operate/pool-providers.md describes both.
 *
 * Thread: any; no shared state. */
#ifndef CLI_POOL_PROVIDER_H
#define CLI_POOL_PROVIDER_H

#include "common/arena.h"
#include "common/buffer.h"
#include "proto/message.h"

enum {
    PROVIDER_ANSWER_BYTES_MAX = 2 << 20,
    PROVIDER_MACHINES_MAX = 10000,
    PROVIDER_ID_BYTES_MAX = 128,
    PROVIDER_MESSAGE_BYTES_MAX = 200,      /* a longer message is cut */
    PROVIDER_RETRY_AFTER_S_MAX = 24 * 3600 /* a longer time is shortened */
};

enum provider_action { PROVIDER_ADD, PROVIDER_REMOVE, PROVIDER_LIST };

/* Reads "add", "remove" or "list". Returns false for any other text. */
bool provider_action_parse(const char *text, enum provider_action *out);
const char *provider_action_name(enum provider_action action);

struct provider_request {
    enum provider_action action;
    const char *cluster, *pool;
    const char *machine;           /* for add and remove */
    const char *token, *user_data; /* for add */
    const char *allow_faults;      /* for add; may be NULL */
    const struct record *order;    /* the leader's row, whose label.KEY and option.KEY are passed */
};

/* Appends the request as one line. NOMEM. */
struct status provider_request_encode(const struct provider_request *r, struct buffer *out);

struct provider_machine {
    const char *name;
    const char *state; /* booting, running or stopped */
    const char *id, *message;
};

/* No text is NULL or has a control character. */
struct provider_answer {
    const char *error; /* "": success; else quota, capacity, denied, invalid, busy or internal */
    const char *message, *id;
    uint32_t retry_after_s;
    struct provider_machine *machines; /* of a successful list */
    size_t machines_count;
};

/* Decodes a provider's output into the arena. Unknown fields are ignored, and an unknown error
 * counts as internal. INVALID or LIMIT, with the field in the message; NOMEM. */
struct status provider_answer_decode(struct bytes text, enum provider_action action,
                                     struct arena *a, struct provider_answer *out,
                                     struct errmsg *msg);

#endif
