/* What the images of a namespace may take.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_IMAGE_QUOTA_H
#define SCHEDULER_STATE_IMAGE_QUOTA_H

#include "scheduler/state/namespace_limits.h"

/* Without the settings namespace.NAME.images and namespaces.images, the quota is `default_bytes` of
 * the functions below (scheduler/core/cluster/image_space.h). If that is 0, it is the first of
 * these, or the second before cluster version 10. */
constexpr uint64_t IMAGE_QUOTA_BYTES_DEFAULT = UINT64_C(64) << 30;
constexpr uint64_t IMAGE_QUOTA_SMALL_BYTES_DEFAULT = UINT64_C(32) << 30;

enum {
    OWNED_IMAGES_MAX = 2000,               /* versions in all namespaces, by share_fits */
    OWNED_IMAGE_TEXT_BYTES_MAX = 32 << 10, /* of the env, workdir and entrypoint of each */
    /* A layer is uploaded before the revision that uses it, so it is not evicted for this long
     * after a put or a cache hit. */
    LAYER_GRACE_MS = 10 * 60 * 1000,
};

/* The bytes of the namespace's images and layers, and its quota. */
struct stored_use image_quota_use(const struct catalog *c, const char *space,
                                  uint64_t default_bytes);
/* Whether the namespace takes only images and layers that the cluster has built. */
bool image_quota_needs_builder(const struct catalog *c, const char *space);
/* LIMIT for an image that schedulers before version 21 would refuse, in such a cluster. */
struct status image_quota_size_check(const struct catalog *c, const struct image_spec *spec,
                                     struct errmsg *msg);
/* Whether the image's namespace exists and may hold it. NOT_FOUND, LIMIT. A shared image, and a
 * version that the namespace has already, always fit. Evictable layers count as free. */
struct status image_quota_check(const struct catalog *c, const struct image_spec *spec,
                                uint64_t default_bytes, struct errmsg *msg);
/* Whether a saved sandbox fits its share of a chunk store of that capacity, which may be below the
 * quota. Only the leader checks this. LIMIT. Other images always fit. */
struct status image_quota_store_check(const struct catalog *c, const struct image_spec *spec,
                                      uint64_t store_bytes, struct errmsg *msg);
/* Evicts the layers whose space a new version needs, which image_quota_check has accepted. */
void image_quota_evict(struct catalog *c, const struct image_spec *spec, uint64_t default_bytes);

/* Whether the setting images.builder is `required`. */
bool images_must_be_built(const struct catalog *c);
/* An image or layer of the revision that belongs to its namespace, and that no builder has made;
 * NULL: there is none. */
const struct catalog_image *image_not_built(const struct catalog *c,
                                            const struct function_spec *spec);
#define IMAGE_NOT_BUILT_TEXT                                                                       \
    "the cluster runs only images and layers that it has built (setting images.builder); deploy "  \
    "with --remote"

#endif
