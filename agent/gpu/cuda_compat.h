/* The rules of CUDA's forward compatibility: an image for a newer CUDA than the node's driver
 * brings its own libcuda, which works with some older drivers. A branch is the first number of a
 * driver's version, such as 570.
 *
 * Thread: any; no state. */
#ifndef AGENT_GPU_CUDA_COMPAT_H
#define AGENT_GPU_CUDA_COMPAT_H

#include "proto/message.h"

#define CUDA_COMPAT_LIBRARIES "/usr/local/cuda/compat"

/* Returns the branch of a version such as 570.124.06, or 0 for any other text. */
uint32_t cuda_compat_branch(const char *version);
/* Whether a card with this name can use such a libcuda. NVIDIA supports it on data center cards. */
bool cuda_compat_card_accepts(const char *model);
/* Whether an image with these variables supports the branch. NVIDIA's images list the older
 * branches that they support in NVIDIA_REQUIRE_CUDA. An image without such a list supports any
 * branch. */
bool cuda_compat_image_accepts(const struct text *env, size_t count, uint32_t branch);

#endif
