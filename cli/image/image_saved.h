/* An image in a directory, with its chunk lists, so that an upload need not hash it again.
 *
 * Thread: any, blocking; no shared state. */
#ifndef CLI_IMAGE_IMAGE_SAVED_H
#define CLI_IMAGE_IMAGE_SAVED_H

#include "cli/image/image.h"

#define IMAGE_SAVED_FILE "image"

/* Writes the chunk lists, the inventory and the configuration beside IMAGE_SAVED_FILE. */
struct status image_saved_write(const char *folder, const struct image_built *image,
                                struct errmsg *msg);
/* Hashes the file only if its lists are missing or damaged; CORRUPT if it then has another digest.
 * The caller sets image->digest and image->originals, and closes the image in any case. */
struct status image_saved_open(const char *folder, struct image_built *image, struct errmsg *msg);
/* *out stays unchanged if the image has no configuration. */
struct status image_saved_config(const char *folder, struct arena *a, struct oci_config *out,
                                 struct errmsg *msg);

#endif
