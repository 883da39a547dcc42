/* Which images are needed, and in which order the unused layers are evicted.
 *
 * Revisions, open holds and the names of saved sandboxes use images, and an image needs those that
 * it lies on. An unused layer is a cache entry: it stays until its space is needed. A saved sandbox
 * is never one, and goes as soon as it has neither a name nor a user.
 *
 * These functions write the scratch members of catalog_image, also through a const catalog.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_IMAGE_USES_H
#define SCHEDULER_STATE_IMAGE_USES_H

#include "scheduler/state/catalog.h"

/* Values of catalog_image.needed_ms, beside the Unix time of the last use. */
constexpr uint64_t IMAGE_NEEDED_NEVER = 0;
constexpr uint64_t IMAGE_NEEDED_NOW = UINT64_MAX;

struct revision_filter {
    bool (*has)(const void *data, const struct catalog_function *f,
                const struct catalog_revision *r);
    const void *data;
};

/* Sets needed_ms of all images. `incoming` may be NULL; otherwise it counts as already put. */
void image_uses_mark(const struct catalog *c, const struct image_spec *incoming);
/* The same, as if the revisions of the filter were gone. */
void image_uses_mark_without(const struct catalog *c, struct revision_filter ignored);
/* After that, also marks the image, and those that it lies on. */
void image_uses_mark_needed(const struct catalog *c, struct catalog_image *image);
/* After that, whether the image is a layer that may go at that Unix time. */
bool image_uses_is_evictable(const struct catalog_image *image, uint64_t now_ms);
/* After that, also marks the steps in their grace period: between two steps, a build has no
 * hold. */
void image_uses_mark_recent_steps(const struct catalog *c);
/* Marks, and lists the layers that may go at that Unix time, linked by evict_next. The least
 * recently used come first, and each comes before those that it lies on. */
struct catalog_image *image_uses_evictable(const struct catalog *c,
                                           const struct image_spec *incoming, uint64_t now_ms);
/* Removes at least so many bytes of those layers, or all, of a namespace or (if empty) of any. It
 * also removes the saved sandboxes that nothing needs. Returns whether it has removed anything. */
bool image_uses_evict(struct catalog *c, const char *space, uint64_t bytes);

/* Finds an open hold that has chosen the image, or one that lies on it; NULL when there is none. */
const struct job *image_uses_hold(const struct catalog *c, const struct catalog_image *image);
/* Records the last use of the images of a revision that is being removed. */
void image_uses_end(struct catalog *c, const struct function_spec *spec);
struct status image_uses_apply(struct catalog *c, const struct command *cmd, struct errmsg *msg);

#endif
