/* Finds the files of the node's NVIDIA driver, for a node without a CDI file. They are those that
 * `nvidia-ctk cdi generate` lists, without the kernel's firmware, the X server's modules and the
 * daemons' programs, which a cell cannot use.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_GPU_DRIVER_FILES_H
#define AGENT_GPU_DRIVER_FILES_H

#include "agent/gpu/cdi.h"

struct driver_place {
    const char *directory; /* in which NVML was found, without symbolic links */
    const char *version;   /* of the loaded driver, such as 580.95.05 */
};

/* Adds a mount for each file to lists from cdi_edits_open. NOT_FOUND: libcuda is missing; msg is
 * "CAUSE; fix: WHAT TO DO". LIMIT, NOMEM. */
struct status driver_files_add(struct driver_place place, struct arena *a, struct cdi_edits *to,
                               struct errmsg *msg);

#endif
