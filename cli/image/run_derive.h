/* Applies an image's configuration to its unpacked files. The import does this, so that root on a
 * node never reads a file of an image.
 *
 * Thread: the owner's, blocking. */
#ifndef CLI_IMAGE_RUN_DERIVE_H
#define CLI_IMAGE_RUN_DERIVE_H

#include "cli/image/oci.h"
#include "cli/image/unpack.h"

/* Completes config->run in the arena, and creates missing WORKDIR and VOLUME directories for the
 * image's user. An unknown user only sets user_error, since a handler can still use the image.
 *
 * An image with a configuration also gets the file .skep-image, with a digest of the settings that
 * Skep uses. Images that differ only in those are then different versions. IO, LIMIT, NOMEM. */
struct status run_derive(struct image_unpack *u, struct oci_config *config, struct arena *a,
                         struct errmsg *msg);

#endif
