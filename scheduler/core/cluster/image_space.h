/* The space for a namespace's images and layers, as the leader judges it.
 *
 * If the quota is full, a deploy drops the layers of its function's oldest revisions. The revisions
 * stay in the history, as after `skep image delete`. The deploy asks for a plan before it stores
 * each layer, and then deletes the planned layers one by one. So it can name them, and a deploy
 * that fails midway has dropped no more than its stored layers needed.
 *
 * These functions write the scratch members of catalog_image (scheduler/state/image_uses.h).
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_CLUSTER_IMAGE_SPACE_H
#define SCHEDULER_CORE_CLUSTER_IMAGE_SPACE_H

#include "scheduler/core/core.h"
#include "scheduler/core/model/default_quota.h"

struct space_request {
    const char *function; /* empty for an imported image */
    const char *space;    /* empty for a shared image */
    uint64_t bytes;       /* of all layers that the deploy has yet to store */
    uint64_t next_bytes;  /* of the first of those; 0: the deploy has not downloaded them yet */
    struct bytes kept;    /* the digests of the stored images that the deploy uses */
};

struct dropped_layer {
    const struct catalog_image *image;
    const struct catalog_revision *revision; /* the newest revision that uses the layer */
};

/* The layers of the oldest revision come first, and each comes before those that it lies on. */
struct space_plan {
    struct dropped_layer layers[CATALOG_REVISIONS_MAX * SPEC_IMAGES_MAX];
    size_t count;
};

/* Lists the layers that must go before the next layer fits. LIMIT, with the remedy, if the bytes
 * would not fit even without all layers that may go. */
struct status image_space_plan(const struct core *c, struct core_time now,
                               const struct space_request *r, struct space_plan *out,
                               struct errmsg *msg);
/* CONFLICT unless a plan for that function may list the layer NAMESPACE/NAME@sha256:DIGEST. On
 * success, msg names the other revisions that lose the layer, or is empty. */
struct status image_space_drop_check(const struct core *c, struct core_time now,
                                     const char *function, const char *ref, struct errmsg *msg);

#endif
