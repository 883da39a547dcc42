/* Gets one memory snapshot from other agents over lanes, and puts it into the store:
 *
 *     the first source -> its manifest -> the chunks that are missing here, on several lanes
 *     it is not there, has no lanes, is silent, lacks it, sends something else -> the next source;
 *         what has come stays, where both have their snapshot from the same node
 *     none is left, but chunks have come -> the same sources again: a pull has no deadline
 *
 * Thread: any but the loop's. It blocks, and starts a thread for each further lane. */
#ifndef AGENT_EXCHANGE_SNAPSHOT_PULL_H
#define AGENT_EXCHANGE_SNAPSHOT_PULL_H

#include "agent/snapshot/store/store.h"
#include "common/net/lane.h"
#include "proto/message.h"

enum {
    SNAPSHOT_PULL_LANES = 4,      /* enough to keep the writer of one file busy */
    SNAPSHOT_PULL_RUN_CHUNKS = 8, /* that a lane asks for at once, and holds in memory */
    SNAPSHOT_PULL_SILENCE_MS = 5 * 1000,
};

struct snapshot_pull {
    struct lanes *lanes;
    struct snapshot_store *store;
    const struct start *start; /* names the function and at least one source */
    struct digest name;
    const atomic_bool *canceled;
    /* Results. */
    const struct pair *source; /* that was asked last */
    uint64_t bytes;            /* that came */
};

/* On success the store has the snapshot. Otherwise nothing is left of it, and the error is that of
 * the last source, or CANCELED. */
struct status snapshot_pull(struct snapshot_pull *pull, struct errmsg *msg);

#endif
