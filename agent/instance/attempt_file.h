/* The attempts that an instance was given and has not answered, in a small mapped file of its
 * folder. The file survives the agent, so that a restarted agent still knows whose result comes
 * over the runner's channel.
 *
 * A slot's token is the id of the runner protocol's frames. Its generation rises with each use,
 * over restarts too, so that a late result never meets a later attempt's slot.
 *
 * Thread: the owner's; one process at a time. */
#ifndef AGENT_INSTANCE_ATTEMPT_FILE_H
#define AGENT_INSTANCE_ATTEMPT_FILE_H

#include "common/ids.h"
#include "common/status.h"

enum { ATTEMPT_FILE_SLOTS_MAX = 1024 };

enum {
    ATTEMPT_SENT = 1,    /* the runner has all of its input */
    ATTEMPT_STREAMS = 2, /* and has sent an item or a credit */
    ATTEMPT_BEGUN = 3,   /* or has named it in a BEGUN */
};

enum {
    ATTEMPT_IS_HTTP = 1,
    ATTEMPT_IS_ROUTED = 2,
    ATTEMPT_IS_HANDED = 4, /* its agent has exited in order, so its stream can continue */
};

struct attempt_slot {
    uint64_t token; /* 0: free */
    struct id128 invocation;
    uint32_t attempt;
    uint16_t sent;  /* 0, or one of the above */
    uint16_t flags; /* 0 in the files of older agents */
    uint64_t due_unix_ms;
};

/* Private to this module. */
struct attempt_file_content;

/* All zeros is a valid closed one. */
struct attempt_file {
    struct attempt_file_content *file;
    size_t bytes;
    uint64_t *terms; /* of the slots, behind them in the file; NULL in files of format 1 */
    uint16_t *free;  /* slots not in use */
    size_t free_count;
};

/* Makes the file. slots is 1 to ATTEMPT_FILE_SLOTS_MAX. IO, NOMEM. */
struct status attempt_file_create(struct attempt_file *f, const char *path, uint32_t slots,
                                  struct errmsg *msg);
/* Opens the file of a former agent. CORRUPT, NOT_FOUND, IO, NOMEM. */
struct status attempt_file_open(struct attempt_file *f, const char *path, struct errmsg *msg);
/* Safe on zeroed memory and twice; the file stays. */
void attempt_file_close(struct attempt_file *f);

/* Takes a slot; *token is never 0. durable_term: of a durable attempt, the term of the leader that
 * sent it; 0 for others. LIMIT when all are taken. */
struct status attempt_file_put(struct attempt_file *f, struct id128 invocation, uint32_t attempt,
                               uint64_t durable_term, uint64_t due_unix_ms, uint64_t *token);
/* Returns the durable_term of a slot: 0 for a token that is not in use, for attempts of calls, and
 * in files of format 1. */
uint64_t attempt_file_term(const struct attempt_file *f, uint64_t token);
/* Finds the slot of a token, borrowed until it is removed; NULL for a token that is not in use. */
struct attempt_slot *attempt_file_find(const struct attempt_file *f, uint64_t token);
/* Finds the token of an attempt; 0 when the attempt is not in the file. Looks at all slots. */
uint64_t attempt_file_token(const struct attempt_file *f, struct id128 invocation,
                            uint32_t attempt);
void attempt_file_remove(struct attempt_file *f, uint64_t token);

uint32_t attempt_file_slots(const struct attempt_file *f);
/* Returns a slot by its index, NULL when it is free: for a walk through them after
 * attempt_file_open. */
struct attempt_slot *attempt_file_at(const struct attempt_file *f, uint32_t index);

/* Remembers how long the instance may take until it is ready. 0: not known, also in older files. */
void attempt_file_set_startup(struct attempt_file *f, uint64_t startup_ms);
uint64_t attempt_file_startup_ms(const struct attempt_file *f);
/* Remembers that the runner said READY, with that version of the protocol. */
void attempt_file_set_ready(struct attempt_file *f, uint32_t concurrency, uint64_t startup_us,
                            uint32_t version);
/* Remembers the features that the runner has named; before attempt_file_set_ready. */
void attempt_file_set_features(struct attempt_file *f, uint8_t features);
uint8_t attempt_file_features(const struct attempt_file *f);
uint32_t attempt_file_version(const struct attempt_file *f);
bool attempt_file_ready(const struct attempt_file *f, uint32_t *concurrency, uint64_t *startup_us);

#endif
