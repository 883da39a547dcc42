/* The rules of CUDA's forward compatibility: an image for a newer CUDA than the node's driver
 * brings its own libcuda, which works with some older drivers. A branch is the first number of a
 * driver's version, such as 570.
 *
 * Thread: any; no state. */
#ifndef AGENT_GPU_CUDA_COMPAT_H
#define AGENT_GPU_CUDA_COMPAT_H

#include "proto/message.h"

/* Returns the driver's branch if the start may use a later libcuda from its image, and otherwise 0.
 * The inventory has all of the start's devices. */
uint32_t cuda_compat_driver(const struct gpu_inventory *i, const struct start *s);

#endif
