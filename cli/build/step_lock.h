/* The lock file of a step with the keys `lock` and `resolve`.
 *
 * Thread: one, blocking. */
#ifndef CLI_BUILD_STEP_LOCK_H
#define CLI_BUILD_STEP_LOCK_H

#include "cli/build/manifest_steps.h"

/* The text is one argument of the step's command. */
enum { STEP_LOCK_BYTES_MAX = 32 << 10 };

/* Gives the text of the step's lock file, without its header. If the file is missing or out of
 * date, runs `resolver` on the image, and writes its output there. With --locked that is FAILED
 * instead, and with --plan the text is empty. */
struct status step_lock_get(struct step_writer *w, const struct step_spec *spec,
                            const struct image_spec *image, const struct step *resolver,
                            const char **lock);

#endif
