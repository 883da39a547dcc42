/* Runs the steps of one layer in a sandbox, which ends before the function returns. If the sandbox
 * is lost, they run again in another.
 *
 * Thread: one, blocking. */
#ifndef CLI_BUILD_STEP_SANDBOX_H
#define CLI_BUILD_STEP_SANDBOX_H

#include "cli/build/step_layer.h"
#include "cli/shell/sandbox_save.h"

#define STEP_ANSWER "ANSWER="

struct step_result {
    struct sandbox_save save; /* without a key, nothing is saved */
    bool asks; /* The next two are set. A short output is saved as the variable STEP_ANSWER. */
    struct buffer output; /* the standard output; the caller closes it */
    int code;
    bool may_fail; /* An exit code other than 0 is an answer too. */
    size_t step;   /* that a failure belongs to */
};

/* FAILED if a step fails without `may_fail`, CANCELED after a signal, and the leader's refusals. */
struct status step_sandbox_run(struct step_planning *p, struct step_layer *l,
                               struct step_result *result);

#endif
