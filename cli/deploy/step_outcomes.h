/* What a deploy has done with each build step, or with --plan would do.
 *
 * Thread: one. */
#ifndef CLI_DEPLOY_STEP_OUTCOMES_H
#define CLI_DEPLOY_STEP_OUTCOMES_H

#include "cli/deploy/deployment.h"

struct step_outcome {
    const char *function, *where, *text;
    struct digest key;
    bool cached;
    struct step_outcome *prev, *next;
};

/* Copies the texts, and records the step for the selected function. */
void step_outcomes_add(struct deployment *d, struct step_outcome outcome);
/* Whether this command has run a step with that key, for any function. */
bool step_outcomes_ran(const struct deployment *d, const struct digest *key);
/* Whether the selected function's image is the result of steps that a plan has not run. */
bool step_outcomes_are_pending(const struct deployment *d);
/* Prints the selected function's steps for a plan. */
void step_outcomes_print(const struct deployment *d);
/* The same as a list; NULL if there are none. */
json_t *step_outcomes_json(const struct deployment *d);

#endif
