/* The scheduler's chunk store as a service: clients upload chunks, agents and other schedulers
 * download them, and a scheduler that was away catches up by pulling what its catalog names.
 * server_internal.h declares the entry point, chunks_receive.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_CHUNK_SERVICE_H
#define SCHEDULER_SERVER_DEPLOY_CHUNK_SERVICE_H

#include "common/buffer.h"
#include "common/store/digest.h"

/* Returns digest i of a list of concatenated digests. */
static inline const struct digest *digest_at(struct bytes digests, size_t i)
{
    return (const struct digest *)(const void *)(digests.data + i * DIGEST_BYTES);
}

#endif
