/* The code of revisions on this node: fetched in chunks from the schedulers, checked, unpacked
 * once, shared by all instances of the revision.
 *
 *     DATA/chunks/          the chunks of fetches that have not completed
 *     DATA/code/REVISION/   unpacked; complete when it is there
 *
 * After code_store_move, both are in the vault (vault.h).
 *
 * A fetch: missing chunks are asked for, a few at a time -> each is checked and stored ->
 * unpacked on libuv's thread pool -> all who wait are told. A chunk that a scheduler lacks or
 * sends damaged is requested from the next scheduler. Any other failure ends the fetch. Chunks that
 * another fetch has driven out of the full store are asked for again.
 *
 * Thread: the loop's; callbacks come from the loop. */
#ifndef AGENT_ARTIFACT_CODE_STORE_H
#define AGENT_ARTIFACT_CODE_STORE_H

#include "agent/artifact/fetch_progress.h"
#include "agent/disk/disk_budget.h"
#include "common/buffer.h"
#include "common/ids.h"
#include "common/status.h"

#include <uv.h>

enum {
    CODE_STORE_WINDOW = 16,          /* chunks asked for at a time, of one revision */
    CODE_STORE_TRIES_MAX = 17,       /* for one chunk: the leader, then up to 16 schedulers */
    CODE_STORE_REVISIONS_MAX = 4096, /* known at a time */
    /* revisions kept unpacked without an instance; the oldest go */
    CODE_STORE_UNUSED_MAX = 32,
    CODE_STORE_PATH_BYTES_MAX = 4096,
};

/* This bit is set in the tickets of code, and in no ticket of an image. */
constexpr uint64_t CODE_STORE_TICKET = UINT64_C(1) << 63;

struct code_store;

/* How chunks are asked for. answer is made with code_store_chunk. */
struct code_store_env {
    void *data;
    /* As `ask` of image_env; code_store_chunk gets the answer. */
    struct status (*ask)(void *data, const struct digest *digest, uint64_t ticket, uint32_t turn);
};

/* A start that waits for code. Stays in place until `done` is called, or until
 * code_store_forget. */
struct code_store_wait {
    void (*done)(void *data, struct status s, const char *message);
    void *data;
    const char *function; /* Is charged for the space. Only code_store_get reads the name. */
    struct code_store_wait *prev, *next;
};

/* Opens the folders below data and removes what a crash left. IO, DENIED, NOMEM. */
struct status code_store_open(struct code_store **out, uv_loop_t *loop, const char *data,
                              uint64_t chunk_bytes_max, const struct code_store_env *env,
                              struct errmsg *msg);
/* Calls no more `done`. The memory is freed once the work on the thread pool has ended: run the
 * loop until it is empty. NULL is fine. */
void code_store_close(struct code_store *c);
/* Lets the budget admit and evict code, with chunk_bytes_max as the cap. */
void code_store_use_budget(struct code_store *c, struct disk_budget *budget);

/* Whether nothing is being fetched or removed. */
bool code_store_is_idle(const struct code_store *c);
/* Continues in the mounted vault's directory, with the code that is there. The store is idle. It
 * forgets the code of the data directory or of a replaced vault, with all holds on it, and leaves
 * the files to the caller. Errors as of code_store_open; the store is unchanged then. */
struct status code_store_move(struct code_store *c, const char *directory, struct errmsg *msg);
/* Whether the store has moved and the revision's code is still in the data directory. */
bool code_store_left_behind(const struct code_store *c, const struct digest *revision);

/* Writes the path of the revision's folder. */
void code_store_folder(const struct code_store *c, const struct digest *revision,
                       char out[CODE_STORE_PATH_BYTES_MAX]);

/* Fetches the revision's code if it is missing, and holds it until code_store_put. *here: the code
 * is there, and `done` is not called. INVALID for chunks that are no list of digests, LIMIT,
 * NOMEM. */
struct status code_store_get(struct code_store *c, const struct digest *revision,
                             struct bytes chunks, struct code_store_wait *wait, bool *here,
                             struct errmsg *msg);
/* Has the next code_store_get verify and repair the revision's files, unless they have been
 * verified since that Unix time. The files of an earlier agent process are always verified. */
void code_store_doubt(struct code_store *c, const struct digest *revision, uint64_t since_ms);
/* The progress of a code_store_get whose `done` has not been called. */
struct fetch_progress code_store_progress(const struct code_store *c,
                                          const struct digest *revision);
/* Cancels a code_store_get whose `done` has not been called: the code is not held. */
void code_store_forget(struct code_store *c, const struct digest *revision,
                       struct code_store_wait *wait);
/* Holds the code of a revision that an adopted instance runs. NOT_FOUND when it is not there. */
struct status code_store_hold(struct code_store *c, const struct digest *revision);
/* Releases the revision's code. Code that nobody holds may be deleted. */
void code_store_put(struct code_store *c, const struct digest *revision);

/* Answers an `ask` of code_store_env with a chunk, or with a status that says why there is none. */
void code_store_chunk(struct code_store *c, uint64_t ticket, struct status status,
                      struct bytes data, const char *message);

#endif
