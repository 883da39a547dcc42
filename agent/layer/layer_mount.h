/* Mounts the layer (layer_image.h) at the start of a sealed memory file.
 *
 * All mounts of one file share a loop device, and therefore their page cache. The process that
 * attaches the device verifies the layer first. The kernel frees the device with its last mount, so
 * a crash leaves nothing to clean up.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_LAYER_LAYER_MOUNT_H
#define AGENT_LAYER_LAYER_MOUNT_H

#include "common/status.h"

/* Returns a detached read-only mount, which the caller closes. Needs root. INVALID: the file is not
 * sealed. CORRUPT, IO, NOMEM. */
struct status layer_mount(int memory_fd, int *tree, struct errmsg *msg);

#endif
