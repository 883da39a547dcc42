/* Mounts a stack of images as one overlay. This needs root.
 *
 * The functions on struct image_overlay work in the working directory of a temporary mount
 * namespace (mount_staging.h). Those that return bool set errno.
 *
 * Thread: one with its own working directory; the only one of its process for
 * image_overlay_enter. */
#ifndef AGENT_CELL_IMAGE_OVERLAY_H
#define AGENT_CELL_IMAGE_OVERLAY_H

#include "agent/cell/common/cell.h"
#include "agent/cell/mount_staging.h"
#include "agent/layer/host_ids.h"

/* The mount point, in the working directory. */
#define IMAGE_OVERLAY_POINT "root"

/* The lower directories are named 0 (the top), 1 and so on. The instance can read these names. */
struct image_overlay {
    int ids;                /* the user namespace that maps the images' owners, or -1 */
    struct host_ids owners; /* what that namespace maps them to */
    unsigned count;
    char names[(CELL_ROOT_LAYERS_MAX + 2) * sizeof ":999"];
    char tops[32]; /* former upper directories above the images, each followed by a colon */
};

/* These add lower directories, from top to bottom. The tree is attached nowhere. */
bool image_overlay_add_tree(struct image_overlay *o, int tree);
bool image_overlay_add(struct image_overlay *o, const char *path);
struct status image_overlay_add_root(struct image_overlay *o, const struct cell_spec *spec,
                                     struct errmsg *msg);
/* Creates that upper directory, and mounts the overlay, which may have no image. The index keeps
 * the hard links of lower files together, but an upper directory that has one cannot become a
 * layer. */
bool image_overlay_mount(struct image_overlay *o, const char *upper, bool has_index);
/* Unmounts the overlay. In the next, that upper directory is the top one of the lower. */
bool image_overlay_lower(struct image_overlay *o, const char *upper);

/* If the root is a read-only stack, enters a mount namespace in which spec->root shows all of it.
 * Processes that start before image_overlay_leave inherit that view. Call it after a success. */
struct status image_overlay_enter(const struct cell_spec *spec, struct mount_staging *before,
                                  struct errmsg *msg);
void image_overlay_leave(const struct cell_spec *spec, const struct mount_staging *before);

#endif
