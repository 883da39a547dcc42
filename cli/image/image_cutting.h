/* Computes the digest of an image file, and its chunks in both forms.
 *
 * Thread: any, blocking; a large file gets a thread for each of the three. */
#ifndef CLI_IMAGE_IMAGE_CUTTING_H
#define CLI_IMAGE_IMAGE_CUTTING_H

#include "cli/image/image.h"

/* Fills digest, content and fixed from fd and bytes. IO, NOMEM; the caller closes the maps, also
 * after a failure. */
NODISCARD struct status image_cutting_run(struct image_built *b, struct errmsg *msg);

#endif
