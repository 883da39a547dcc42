/* The default base image, which a namespace makes once from Debian's mirrors:
 *
 *     an installer extracts the packages -> the deploy packs and uploads them -> a step configures
 *
 * Thread: one, blocking. */
#ifndef CLI_BUILD_BASE_IMAGE_H
#define CLI_BUILD_BASE_IMAGE_H

#include "cli/build/steps.h"

/* Finds or makes the image of a name that starts with "skep:". --rebuild makes it again. With
 * --plan, an image that would be made has a zero digest. INVALID for an unknown name. */
struct status base_image_get(struct step_planning *p, const char *name,
                             const struct image_spec **out);

#endif
