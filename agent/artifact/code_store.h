/* The code of revisions on this node: fetched in chunks from the leader, checked, unpacked once,
 * shared by all instances of the revision.
 *
 *     DATA/chunks/          the chunk store
 *     DATA/code/REVISION/   unpacked; complete when it is there
 *
 * After code_store_move, both are in the vault (vault.h).
 *
 * A fetch: missing chunks are asked for, a few at a time -> each is checked and stored ->
 * unpacked on libuv's thread pool -> all who wait are told. The first failure ends it
 * and all are told that. Chunks that another fetch has driven out of the full store are asked for
 * again.
 *
 * Thread: the loop's; callbacks come from the loop. */
#ifndef AGENT_ARTIFACT_CODE_STORE_H
#define AGENT_ARTIFACT_CODE_STORE_H

#include "agent/artifact/fetch_progress.h"
#include "common/buffer.h"
#include "common/ids.h"
#include "common/status.h"

#include <uv.h>

enum {
    CODE_STORE_WINDOW = 4,           /* chunks asked for at a time, of one revision */
    CODE_STORE_REVISIONS_MAX = 4096, /* known at a time */
    /* revisions kept unpacked without an instance; the oldest go */
    CODE_STORE_UNUSED_MAX = 32,
    CODE_STORE_PATH_BYTES_MAX = 4096,
};

struct code_store;

/* How chunks are asked for. answer is made with code_store_chunk. */
struct code_store_env {
    void *data;
    /* Asks the leader for one chunk; code_store_chunk answers it, later. UNAVAILABLE without a
     * leader. */
    struct status (*ask)(void *data, const struct digest *digest, uint64_t ticket);
};

/* A start that waits for code. Stays in place until `done` is called, or until
 * code_store_forget. */
struct code_store_wait {
    void (*done)(void *data, struct status s, const char *message);
    void *data;
    struct code_store_wait *prev, *next;
};

/* Opens the folders below data and removes what a crash left. IO, DENIED, NOMEM. */
NODISCARD struct status code_store_open(struct code_store **out, uv_loop_t *loop, const char *data,
                                        uint64_t chunk_bytes_max, const struct code_store_env *env,
                                        struct errmsg *msg);
/* Calls no more `done`. The memory is freed once the work on the thread pool has ended: run the
 * loop until it is empty. NULL is fine. */
void code_store_close(struct code_store *c);

/* Whether nothing is being fetched or removed. */
bool code_store_is_idle(const struct code_store *c);
/* Continues in the mounted vault's directory, with the code that is there. The store is idle, and
 * moves once. It forgets the code in the data directory and all holds on it, and leaves the files
 * to the caller. Errors as of code_store_open; the store is unchanged then. */
NODISCARD struct status code_store_move(struct code_store *c, const char *directory,
                                        struct errmsg *msg);
/* Whether the store has moved and the revision's code is still in the data directory. */
bool code_store_left_behind(const struct code_store *c, const struct digest *revision);

/* Writes the path of the revision's folder. */
void code_store_folder(const struct code_store *c, const struct digest *revision,
                       char out[CODE_STORE_PATH_BYTES_MAX]);

/* Fetches the revision's code if it is missing, and holds it until code_store_put. *here: the code
 * is there, and `done` is not called. INVALID for chunks that are no list of digests, LIMIT,
 * NOMEM. */
NODISCARD struct status code_store_get(struct code_store *c, const struct digest *revision,
                                       struct bytes chunks, struct code_store_wait *wait,
                                       bool *here, struct errmsg *msg);
/* The progress of a code_store_get whose `done` has not been called. */
struct fetch_progress code_store_progress(const struct code_store *c,
                                          const struct digest *revision);
/* Cancels a code_store_get whose `done` has not been called: the code is not held. */
void code_store_forget(struct code_store *c, const struct digest *revision,
                       struct code_store_wait *wait);
/* Holds the code of a revision that an adopted instance runs. NOT_FOUND when it is not there. */
NODISCARD struct status code_store_hold(struct code_store *c, const struct digest *revision);
/* Releases the revision's code. Code that nobody holds may be deleted. */
void code_store_put(struct code_store *c, const struct digest *revision);

/* Answers an `ask` of code_store_env with a chunk, or with a status that says why there is none. */
void code_store_chunk(struct code_store *c, uint64_t ticket, struct status status,
                      struct bytes data, const char *message);

#endif
