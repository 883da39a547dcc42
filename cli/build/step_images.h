/* The images that steps start from. steps.h declares step_image_resolve.
 *
 * Thread: one, blocking. */
#ifndef CLI_BUILD_STEP_IMAGES_H
#define CLI_BUILD_STEP_IMAGES_H

#include "cli/build/steps.h"

/* With --plan: an image that would be pulled or built. */
extern const struct image_spec step_image_planned;

/* Gets a complete image of the function's namespace by name, pin or key. NOT_FOUND. */
struct status step_image_find(struct step_planning *p, const char *name,
                              const struct image_spec **out);
/* Looks up again the layers that the deploy has not asked for lately. That counts as a use, so the
 * cluster keeps the finished stages and functions during a long step. */
void step_images_keep(struct deployment *d);
/* NAME@sha256:DIGEST in the arena; empty for NULL, which stands for an image without files. */
const char *step_image_pin(struct arena *a, const struct image_spec *image);

#endif
