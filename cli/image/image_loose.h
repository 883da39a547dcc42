/* A layer of weights or of a huge wheel, whose files are not copied into it. IMAGE_SAVED_FILE has
 * only the filesystem's metadata (common/formats/layer_image.h), and holes where the contents
 * belong. The contents are in the directory IMAGE_LOOSE_TREE beside it.
 *
 * An empty file of that tree is a placeholder if `originals` lists a file with the same path. The
 * content is then read from that file of the user, which is never written or linked.
 *
 * Thread: any, blocking; several threads may read one layer. */
#ifndef CLI_IMAGE_IMAGE_LOOSE_H
#define CLI_IMAGE_IMAGE_LOOSE_H

#include "cli/image/image.h"

#define IMAGE_LOOSE_TREE "files"

/* Moves the recipe's source into its folder, and makes a layer that is named by its lists. CONFLICT
 * if an original has changed since it was listed; LIMIT, IO, NOMEM. */
struct status image_loose_build(const struct image_recipe *recipe, struct image_built *out,
                                struct errmsg *msg);
/* Sets image->loose if the folder holds such a layer, whose file is image->fd. CORRUPT if the tree
 * does not fit the metadata; CONFLICT, IO, NOMEM. */
struct status image_loose_open(const char *folder, struct image_built *image, struct errmsg *msg);
/* As image_built_chunk. */
struct status image_loose_read(const struct image_built *image, const struct image_chunk *c,
                               struct buffer *out, struct errmsg *msg);
void image_loose_free(struct image_loose *l); /* NULL is fine */

#endif
