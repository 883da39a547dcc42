/* Fetches the chunks that the catalog names and this scheduler lacks from other schedulers. Images
 * are looked through in passes, a part at a time, since one image may have a million chunks. A pass
 * that finds nothing missing is the last.
 *
 * server_internal.h declares chunks_pull, which begins a pass.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_CHUNK_PULL_H
#define SCHEDULER_SERVER_DEPLOY_CHUNK_PULL_H

#include "common/arena.h"
#include "common/digests.h"
#include "proto/message.h"

struct server;

/* The sizes and lists of images, for work that outlasts a change of the catalog. */
struct image_copies {
    struct arena arena;
    struct image_spec *items;
    size_t count, next;
};

/* Zeros: no pass runs. */
struct chunk_pull {
    bool running;
    bool lacking;           /* the pass has found a chunk missing */
    uint64_t index, misses; /* of the catalog and the store when the pass began */
    struct image_copies images;
    struct digests chunks; /* of the current image, or its lists alone while one is missing */
    size_t chunk_next;
    unsigned open; /* requests without an answer */
    bool answered; /* since the last chunks_pull */
};

/* Called when an answer has come, and when chunks have been written: asks for further chunks. */
void chunk_pull_answered(struct server *s);
void chunk_pull_continue(struct server *s);
void chunk_pull_close(struct chunk_pull *p);

#endif
