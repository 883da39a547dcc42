/* The host check's GPUs. The same program runs on the host, in a cell and in an image, so that the
 * first place where it fails tells whether the driver, the sandbox or the CDI file is at fault.
 *
 * Thread: the rig's. */
#ifndef AGENT_CHECK_HOST_GPUS_H
#define AGENT_CHECK_HOST_GPUS_H

#include "agent/check/host_rig.h"

/* What has passed without a GPU. */
struct host_abilities {
    bool cells, snapshots;
};

/* Checks and reports each GPU that is not in use. Returns a description of the driver and its
 * devices, which the caller owns. */
json_t *host_gpus_check(struct host_rig *rig, struct host_abilities can);

#endif
