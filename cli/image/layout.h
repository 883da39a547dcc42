/* Where in a folder the configuration and the layers of an image lie, as tools write them:
 *
 *     index.json, blobs/sha256/HEX              an OCI image layout
 *     manifest.json, a list of Config, Layers   `docker save` and those who write the same
 *     manifest.json, an image's own, HEX        skopeo's "dir:", `podman save --format docker-dir`
 *
 * Many tools write the first two forms at once, and then either may be the one that is right.
 * Nothing here is trusted: paths and links stay inside the folder, and blobs have their digest.
 *
 * Thread: the owner's, blocking. */
#ifndef CLI_IMAGE_LAYOUT_H
#define CLI_IMAGE_LAYOUT_H

#include "cli/image/oci.h"
#include "common/arena.h"
#include "common/status.h"

enum layout_form { LAYOUT_NONE, LAYOUT_OCI, LAYOUT_DOCKER, LAYOUT_PLAIN };

/* Of one layer: a file, and the digest of its archive, uncompressed, by the configuration. */
struct layout_layer {
    const char *path;          /* in the arena */
    const struct oci_blob *is; /* what the file must be; NULL: only its content is known */
    struct digest content;
};

struct layout_image {
    struct oci_config config; /* in the arena, like the layers */
    struct layout_layer *layers;
    size_t layers_count;
};

/* The form that the folder has; of two the one to try first. *second: the other one, or
 * LAYOUT_NONE. */
enum layout_form layout_form(int folder, enum layout_form *second);

/* The one image for Linux on that architecture. NOT_FOUND: a form that names no image, or a
 * missing file; INVALID, UNSUPPORTED, CORRUPT, LIMIT, IO, NOMEM. *out is written only on
 * success. */
struct status layout_find(int folder, enum layout_form form, const struct architecture *wanted,
                          struct arena *a, struct layout_image *out, struct errmsg *msg);

/* Opens a layer's file and checks it against what it must be. NOT_FOUND, INVALID, CORRUPT, IO. */
struct status layout_layer_open(int folder, const struct layout_layer *layer, int *out,
                                struct errmsg *msg);

/* Deletes the file of a layer that has been unpacked, unless a later layer has the same path. */
void layout_layer_remove(int folder, const struct layout_image *image, size_t index);

/* The digest and the size of a whole file, wherever its position stands. IO, NOMEM. */
struct status layout_digest(int fd, struct digest *out, uint64_t *bytes, struct errmsg *msg);

#endif
