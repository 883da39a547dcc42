/* Packs the upper directory of a writable root as a layer (layer_image.h). Stacked on the same
 * lower layers, it shows what the instance saw: contents, owners, modes, modification times, hard
 * links, deletions, and replaced or renamed directories.
 *
 * The overlay must be mounted with index=off and metacopy=off, and its processes must be stopped.
 * The packer needs root and no other program. It follows no link, and opens only directories and
 * regular files.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_LAYER_LAYER_PACK_H
#define AGENT_LAYER_LAYER_PACK_H

#include "common/status.h"

#include <stdint.h>

enum { LAYER_DEPTH_MAX = 256 };

struct layer_packing {
    int upper;          /* the directory */
    int image;          /* an empty file */
    uint32_t first_id;  /* the host's ID for user and group 0; IDs outside its range become 0 */
    uint64_t bytes_max; /* of the files' contents, with their holes */
};

/* LIMIT: over bytes_max. UNSUPPORTED: too many files or levels. IO, NOMEM. After a failure, the
 * caller discards the image. */
NODISCARD struct status layer_pack(const struct layer_packing *how, struct errmsg *msg);

#endif
