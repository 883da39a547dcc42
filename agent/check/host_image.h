/* The host check's image. It has the host's C library and nothing else, so a GPU's driver can only
 * come from the agent, as in a user's image.
 *
 * Thread: the rig's. */
#ifndef AGENT_CHECK_HOST_IMAGE_H
#define AGENT_CHECK_HOST_IMAGE_H

#include "agent/check/host_rig.h"

/* Builds and mounts the image, runs a function in it, and reports. Sets rig->image if all
 * passes. */
void host_image_check(struct host_rig *rig);
void host_image_unmount(struct host_rig *rig);

#endif
