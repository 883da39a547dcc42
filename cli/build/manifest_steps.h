/* Turns build.steps of the manifest into steps.
 *
 * Thread: one, blocking. */
#ifndef CLI_BUILD_MANIFEST_STEPS_H
#define CLI_BUILD_MANIFEST_STEPS_H

#include "cli/build/steps.h"
#include "cli/packages/build.h"

/* A list of steps that is being written. Everything is in the project's arena. */
struct step_writer {
    struct step_planning planning;
    struct build build; /* for its texts and words */
    struct step_list list;
};

/* Starts an empty list on the image, and with its configuration. */
void step_writer_begin(struct step_writer *w, const struct image_spec *image);
void step_writer_add(struct step_writer *w, struct step step);
/* A command with the variables, directory and user of the list so far. It borrows the words. */
struct step step_writer_command(struct step_writer *w, const char *where, struct words command);
/* Runs programs/apt_step.sh as root. */
struct step step_writer_apt(struct step_writer *w, const char *where, const char *action,
                            const struct words *packages);

/* INVALID, with the line, if a step would copy a file that does not exist. */
struct status manifest_steps_check(struct step_writer *w);
/* How many of the first steps may change the image's Python, and so run before the package layers
 * are built. */
size_t manifest_steps_early(const struct function_spec *spec);
/* Adds the steps from `first` to before `end`. At a step with a lock file, the list so far is
 * built. */
struct status manifest_steps_add(struct step_writer *w, size_t first, size_t end);

#endif
