/* packages.debian as a build step. apt first resolves the packages on the image, which gives the
 * lock file. The step installs those versions, so its cache key follows from the lock file.
 *
 * Thread: one, blocking. */
#ifndef CLI_BUILD_DEBIAN_STEP_H
#define CLI_BUILD_DEBIAN_STEP_H

#include "cli/build/manifest_steps.h"

enum debian_way {
    DEBIAN_BY_MMDEBSTRAP, /* cli/packages/debian.c */
    DEBIAN_BY_STEP,
    DEBIAN_BY_EITHER, /* by a step, and by mmdebstrap if that fails */
};

/* For a function that has packages.debian, but neither an image nor steps. */
enum debian_way debian_step_choose(struct step_writer *w);
/* Replaces *image by the image with the packages, and writes the lock file. */
struct status debian_step_build(struct step_writer *w, const struct image_spec **image);

#endif
