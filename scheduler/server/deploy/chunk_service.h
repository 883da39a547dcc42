/* The scheduler's chunk store as a service: clients upload chunks, agents and other schedulers
 * download them, and a scheduler that was away catches up by pulling what its catalog names.
 * server_internal.h declares the entry point, chunks_receive.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_CHUNK_SERVICE_H
#define SCHEDULER_SERVER_DEPLOY_CHUNK_SERVICE_H

#include "common/buffer.h"
#include "common/store/digest.h"

struct server;
struct session;

/* Returns digest i of a list of concatenated digests. */
static inline const struct digest *digest_at(struct bytes digests, size_t i)
{
    return (const struct digest *)(const void *)(digests.data + i * DIGEST_BYTES);
}

/* Appends the digests of the list that the store lacks. The other chunks are protected from garbage
 * collection for a while, if they fit the asker's namespace (core/cluster/uploads.h). function may
 * be empty. NOMEM. */
NODISCARD struct status chunks_missing(struct server *s, const struct session *from,
                                       const char *function, struct bytes digests,
                                       struct buffer *out);
/* Answers a chunk_query for that list. */
void chunks_answer(struct server *s, struct session *from, uint64_t request, struct bytes digests);

#endif
