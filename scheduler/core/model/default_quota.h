/* Without a setting, a namespace's quota for images follows the schedulers' chunk stores. Only the
 * leader knows those, so it writes that quota into each command_image_put.
 *
 * These functions write the scratch members of catalog_image (scheduler/state/image_uses.h).
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_MODEL_DEFAULT_QUOTA_H
#define SCHEDULER_CORE_MODEL_DEFAULT_QUOTA_H

#include "scheduler/state/namespace_limits.h"

struct core;

/* For command_image_put.default_quota_bytes. 0: the fixed default holds. */
uint64_t image_space_default_quota(const struct core *c, const char *space);
/* The bytes of the namespace's images and layers, and the quota that holds now. */
struct stored_use image_space_use(const struct core *c, const char *space);

#endif
