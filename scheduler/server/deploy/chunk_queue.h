/* Chunks on their way to the disk. One thread hashes, encrypts and writes what has arrived since
 * its last batch, so that the loop, which runs Raft, never waits for the disk.
 *
 *     chunk_queue_put -> waits for the batch before -> chunk_store_put_all -> the reply
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_CHUNK_QUEUE_H
#define SCHEDULER_SERVER_DEPLOY_CHUNK_QUEUE_H

#include "scheduler/server/base/server_internal.h"

enum {
    CHUNK_QUEUE_BYTES_MAX = 256 << 20,
    CHUNK_QUEUE_ITEMS_MAX = 4096,
    /* A client that tries again is refused earlier. The rest is for restores and for other
     * schedulers. */
    CHUNK_QUEUE_RETRY_BYTES = 64 << 20,
};

struct status chunk_queue_open(struct server *s, struct errmsg *msg);
/* Drops what waits, and calls next once no thread runs. */
void chunk_queue_stop(struct server *s, void (*next)(struct server *s));
void chunk_queue_close(struct server *s);
void chunk_queue_tick(struct server *s);

/* Whether the queue takes a chunk of that size now. LIMIT (too long), UNAVAILABLE. */
struct status chunk_queue_admit(const struct server *s, size_t size, bool retries,
                                struct errmsg *msg);
/* Copies the chunk, and replies once it is on disk. request 0: a failure is only logged. For
 * `essential`, see struct chunk_write. */
void chunk_queue_put(struct server *s, uint64_t peer, uint64_t request, const struct digest *digest,
                     struct bytes data, bool essential);
/* Answers a scheduler's query once the chunks that are queued now are written. */
void chunk_queue_query(struct server *s, struct session *from, uint64_t request,
                       const struct chunk_query *query);
uint64_t chunk_queue_bytes(const struct server *s);

#endif
