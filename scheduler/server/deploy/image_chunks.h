/* The chunks of images, and the removal of chunks that nothing names.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_DEPLOY_IMAGE_CHUNKS_H
#define SCHEDULER_SERVER_DEPLOY_IMAGE_CHUNKS_H

#include "common/digests.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/state/image_forms.h"

/* Reads one form of an image from its lists. NOT_FOUND or CORRUPT for a list that the store does
 * not have; INVALID for lists that do not fit the image's size; NOMEM. */
NODISCARD struct status image_map_load(struct chunk_store *chunks, struct image_lists lists,
                                       struct image_map *out, struct errmsg *msg);
/* The same on any thread. A damaged list stays in the store; *last is the last list that was read,
 * also after a failure. */
NODISCARD struct status image_map_read(const struct chunk_store *chunks, struct image_lists lists,
                                       struct image_map *out, struct digest *last,
                                       struct errmsg *msg);
/* Adds the list chunks of both forms. NOMEM. */
NODISCARD struct status image_list_digests(const struct image_spec *spec, struct digests *out);
/* Adds the chunks of a map. NOMEM. */
NODISCARD struct status image_map_digests(const struct image_map *m, struct digests *out);
/* Adds the list chunks, and the chunks that the image is stored in. As image_map_load. */
NODISCARD struct status image_digests(struct chunk_store *chunks, const struct image_spec *spec,
                                      struct digests *out, struct errmsg *msg);
/* Adds the chunks of the revisions that were deployed after that index; 0: of all. NOMEM. */
NODISCARD struct status code_digests(const struct catalog *c, uint64_t after_index,
                                     struct digests *out);
/* Copies the images that were put after that index; 0: all. NOMEM. The caller closes out's arena,
 * also after a failure. */
NODISCARD struct status image_copies_make(struct image_copies *out, const struct catalog *c,
                                          uint64_t after_index);
/* On any thread: adds the chunks of all those images, and sorts out. As image_digests, but a
 * damaged list stays in the store; `next` is then the image that failed. */
NODISCARD struct status image_copies_digests(struct chunk_store *chunks,
                                             struct image_copies *images, struct digests *out);
/* Removes chunks that neither the catalog nor a running deploy names, after an image.gc. Each call
 * removes a part, since Raft runs on the same thread. A start begins with the last gc again: it may
 * have been cut short, or happened while this scheduler was away. */
void chunks_collect(struct server *s);
void collection_close(struct collection *g);

#endif
