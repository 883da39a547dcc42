/* Finds chunks of a new image in the images that the node has. DATA/images/DIGEST.chunks lists the
 * chunks of a complete image. It is only a hint: whatever is copied is checked against its digest.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_ARTIFACT_IMAGE_SHARING_H
#define AGENT_ARTIFACT_IMAGE_SHARING_H

#include "common/digests.h"
#include "common/store/image_map.h"

struct image_sharing {
    struct digests images;
    /* For each chunk of the new image. image counts from 1; 0: no image has the chunk. */
    struct image_origin {
        uint64_t offset;
        size_t image;
    } *origins;
};

/* NOMEM. The caller closes out, also after a failure. */
struct status image_sharing_find(const char *folder, const struct image_map *wanted,
                                 struct image_sharing *out);
void image_sharing_close(struct image_sharing *s);
/* Writes an image's list. After a failure, later images share less with it. */
void image_sharing_offer(const char *folder, const struct digest *image,
                         const struct image_map *map);

#endif
