/* Agents before version 9 fetch an image in fixed-size chunks. For an image that is stored in
 * content-defined chunks, this module puts such a chunk together.
 *
 * Thread: any, one at a time. */
#ifndef SCHEDULER_SERVER_DEPLOY_FIXED_CHUNKS_H
#define SCHEDULER_SERVER_DEPLOY_FIXED_CHUNKS_H

#include "common/store/chunks.h"
#include "common/store/image_map.h"

enum { FIXED_CHUNKS_IMAGES = 4 };

struct image_copies;

/* The maps of the images that were asked for last. Zeros are empty. */
struct fixed_chunks {
    struct fixed_view {
        struct image_map fixed, stored;
    } views[FIXED_CHUNKS_IMAGES];
    unsigned next; /* to be replaced */
};

/* Replaces what out holds by the chunk. NOT_FOUND, and the errors of chunk_store_get. */
NODISCARD struct status fixed_chunks_get(struct fixed_chunks *f, struct chunk_store *chunks,
                                         const struct image_copies *images,
                                         const struct digest *digest, struct buffer *out);
void fixed_chunks_close(struct fixed_chunks *f);

#endif
