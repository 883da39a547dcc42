/* Packs the upper directory of a writable root as a layer (layer_image.h). Stacked on the same
 * lower layers, it shows what the instance saw: contents, owners, modes, modification times, hard
 * links, deletions, and replaced or renamed directories.
 *
 * The overlay must be mounted with index=off and metacopy=off. The packer needs root and no other
 * program. It follows no link and never blocks on a special file, so a concurrent change can only
 * make it fail, or make the layer inconsistent.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_LAYER_LAYER_PACK_H
#define AGENT_LAYER_LAYER_PACK_H

#include "agent/layer/host_ids.h"
#include "common/status.h"

#include <stdatomic.h>
#include <stdint.h>

enum { LAYER_DEPTH_MAX = 256 };

struct layer_packing {
    int upper;           /* the directory */
    int image;           /* an empty file */
    struct host_ids ids; /* of the owners in `upper` and `app`; other IDs become 0 */
    uint64_t bytes_max;  /* of the files' contents, with their holes */

    /* The rest is optional. */
    const int *lowers; /* the roots of all lower layers, the top one first, without mapped IDs */
    size_t lowers_count;
    size_t merged;  /* so many of those become part of the layer, which then replaces them */
    const int *app; /* an ordinary directory that becomes /app */
    /* `upper` is an ordinary directory. The layer gets its files, directories and symbolic links,
     * which needs no root. */
    bool plain;
    const char *omitted;    /* a regular file of this name in /tmp is left out */
    uint64_t *needed_bytes; /* gets the size with the metadata, which must also fit bytes_max */
    const atomic_bool *cancel;
};

/* LIMIT: over bytes_max. UNSUPPORTED: too many files or levels. CANCELED, IO, NOMEM. After a
 * failure, the caller discards the image. */
struct status layer_pack(const struct layer_packing *how, struct errmsg *msg);

#endif
