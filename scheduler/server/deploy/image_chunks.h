/* The chunks of images and of code.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_IMAGE_CHUNKS_H
#define SCHEDULER_SERVER_DEPLOY_IMAGE_CHUNKS_H

#include "common/digests.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/state/image_forms.h"

/* Reads one form of an image from its lists, on any thread. NOT_FOUND or CORRUPT for a list that
 * the store does not have; INVALID for lists that do not fit the image's size; NOMEM. A damaged
 * list stays in the store; *last is the last list that was read, also after a failure. */
struct status image_map_read(const struct chunk_store *chunks, struct image_lists lists,
                             struct image_map *out, struct digest *last, struct errmsg *msg);
/* Adds the list chunks of both forms. NOMEM. */
struct status image_list_digests(const struct image_spec *spec, struct digests *out);
/* Adds the chunks of a map. NOMEM. */
struct status image_map_digests(const struct image_map *m, struct digests *out);
/* Adds the list chunks, and the chunks that the image is stored in. The errors are those of
 * image_map_read, but a damaged list is removed. */
struct status image_digests(struct chunk_store *chunks, const struct image_spec *spec,
                            struct digests *out, struct errmsg *msg);
/* Merges `more`, in any order, into the sorted list `all`, without duplicates: versions of an image
 * share most chunks, so only then does the store's size bound the list. Unchanged after NOMEM. */
struct status digests_merge(struct digests *all, struct digests *more);

#endif
