/* Layers of an image, unpacked one over the other into a folder. Nothing of an archive is trusted.
 *
 * Every entry is made with a name of one part in a folder that openat2 reached below the root
 * without a link; what stands in its way is removed first, never written through. Where a path
 * leads through links of the image (`lib/x`, and `lib` is a link to `usr/lib`), they are followed
 * as in a cell, whose root is the image's, and the entry belongs where they end. Files, folders,
 * symbolic links (their text is whatever it is: it is followed in cells only, below their root) and
 * hard links to what is in the root already. Device nodes, pipes and sockets are left out and
 * counted. Modes are kept without the set-user-id and set-group-id bits, and with what the owner
 * needs to read; of owners and times, only a file's modification time is kept. The
 * table `owners` receives the real owners and modes.
 *
 * `.wh.NAME` removes what lower layers have at NAME, `.wh..wh..opq` all that they have in its
 * folder (OCI image-spec, layer.md); what the same layer brings stays, in whatever order it comes.
 *
 * Thread: the owner's, blocking. */
#ifndef CLI_IMAGE_UNPACK_H
#define CLI_IMAGE_UNPACK_H

#include "cli/image/owners.h"
#include "common/function/image_ref.h"
#include "common/ids.h"
#include "common/status.h"

#include <stdint.h>

enum {
    IMAGE_ENTRIES_MAX = 500000, /* of all layers together */
    IMAGE_PATH_BYTES_MAX = 4095,
    IMAGE_DEPTH_MAX = 100,
};
/* What all files of all layers hold together. */
#define IMAGE_UNPACKED_BYTES_MAX (2 * IMAGE_BYTES_MAX)

struct image_unpack {
    int root; /* the folder; the owner's */
    uint64_t entries;
    uint64_t bytes;
    uint64_t skipped; /* device nodes, pipes and sockets */
    uint64_t bytes_max;
    bool links;       /* image_unpack_folder makes hard links where it can, instead of copies */
    bool plain_modes; /* every mode becomes 0644 or 0755 */
    struct owners *owners;      /* borrowed; NULL: owners are dropped */
    struct unpack_made *made;   /* paths of the layer that is being unpacked, and their folders */
    struct unpack_made *pruned; /* its folders that hold nothing of earlier layers any more */
};

/* Of an empty folder. Closed by image_unpack_close, which leaves root open. */
void image_unpack_init(struct image_unpack *u, int root);
void image_unpack_close(struct image_unpack *u);

/* A layer: a tar archive, also compressed by gzip or zstd, read from fd's beginning. wanted: the
 * digest of the archive, uncompressed; NULL: it is not compared. CORRUPT for what has another one
 * or is no such archive, INVALID for what may not be in one, LIMIT, IO, NOMEM; the message names
 * the entry. The folder holds a part of the layer after a failure. */
struct status image_unpack_layer(struct image_unpack *u, int fd, const struct digest *wanted,
                                 struct errmsg *msg);
/* A folder, by the same rules; whiteouts in it mean nothing special. With `owners`, hard links are
 * kept, and the user and group of the folder itself count as root. */
struct status image_unpack_folder(struct image_unpack *u, const char *folder, struct errmsg *msg);

/* An archive that holds a layout, also from a pipe; whiteouts in it mean nothing special. */
struct status image_unpack_outer(struct image_unpack *u, int fd, struct errmsg *msg);

/* Creates what is missing of a directory's path, for that owner. It needs `owners`. INVALID if the
 * path cannot be a directory of the image; IO, NOMEM. */
struct status image_unpack_directory(struct image_unpack *u, const char *path,
                                     struct file_owner owner, struct errmsg *msg);

#endif
