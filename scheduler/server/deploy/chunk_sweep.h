/* One pass over the chunk store that removes unreferenced chunks. It works on a copy of what the
 * catalog refers to. When the catalog gains chunks, the owner interrupts the pass, makes a new
 * copy, and lets the pass go on.
 *
 * Thread: chunk_sweep_run on any thread, the rest on the loop's while that does not run. */
#ifndef SCHEDULER_SERVER_DEPLOY_CHUNK_SWEEP_H
#define SCHEDULER_SERVER_DEPLOY_CHUNK_SWEEP_H

#include "scheduler/server/deploy/chunk_scan.h"
#include "scheduler/server/deploy/image_chunks.h"

struct chunk_sweep {
    struct offload offload;
    bool running;
    uint64_t started_us;
    atomic_bool outdated, canceled; /* may be set during a run */
    struct chunk_store *chunks;
    struct chunk_collection parts;
    uint64_t chunks_index;  /* of the catalog that was copied */
    struct chunk_scan scan; /* Only its owners are used. */
    struct digests lost;    /* sorted; the chunks that no scheduler has */
    struct digests named;
    struct digests unnamed; /* what the last run found unreferenced */
    const char *lost_image; /* has a lost chunk list; NULL: none */
    struct status status;
    struct errmsg msg;
};

/* Spares the chunks that were used since before_ms. NULL without memory. */
struct chunk_sweep *chunk_sweep_new(struct chunk_store *chunks, uint64_t before_ms);
void chunk_sweep_free(struct chunk_sweep *w); /* NULL is fine */
/* Call it before each run; then extend `scan` and fill `lost`. NOMEM. */
struct status chunk_sweep_copy(struct chunk_sweep *w, const struct catalog *c);
/* Sets status and lost_image. It removes nothing while a chunk list is missing but not lost. */
void chunk_sweep_run(struct chunk_sweep *w);
bool chunk_sweep_is_finished(const struct chunk_sweep *w, const struct catalog *c);

#endif
