/* Runs a list of steps in the cluster, for the selected function of a deployment.
 * docs/reference/build-steps.md has the rules.
 *
 * Thread: one, blocking. Progress and the steps' output go to standard error. */
#ifndef CLI_BUILD_DRIVER_H
#define CLI_BUILD_DRIVER_H

#include "cli/build/steps.h"

/* Fails with the leader's reason if no node can run steps. Use it before slow preparations. */
struct status driver_check(struct step_planning *p);
/* Takes each layer from the namespace's cache, or builds it. *out can be a later stage's image.
 * With --plan nothing runs, and *out has a zero digest if a step would. */
struct status driver_build(struct step_planning *p, const struct step_list *list,
                           const struct image_spec **out);
/* Runs one STEP_RUN on the image, for its standard output. That of an offline step is cached.
 * If `code` is NULL, the command must succeed, as any step. */
struct status driver_ask(struct step_planning *p, const struct image_spec *image,
                         const struct step *step, const char **output, int *code);
/* Makes the image the function's. */
void driver_image_use(struct deployment *d, const struct image_spec *image);

#endif
