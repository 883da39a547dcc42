/* The functions of a deployment. A manifest with `functions` has several, which share the code and
 * the connection. The deployment's spec, layers, revision and index are those of the selected
 * function.
 *
 * Thread: one. */
#ifndef CLI_DEPLOY_DEPLOYMENT_SET_H
#define CLI_DEPLOY_DEPLOYMENT_SET_H

#include "cli/deploy/deployment.h"

/* Fills d->functions from d->manifest, callees before their callers, and selects the first.
 * INVALID for a name that the manifest lacks, or has twice. */
struct status deployment_choose(struct deployment *d, struct deployment_choice choice,
                                struct errmsg *msg);
/* Selects d->functions[at]. */
void deployment_select(struct deployment *d, size_t at);
/* Sorts d->functions by name. */
void deployment_sort(struct deployment *d);
/* Calls step with each function selected in turn, until it returns false. */
bool deployment_each(struct deployment *d, bool (*step)(struct deployment *d, int *code),
                     int *code);
/* Prints the warnings about the files once, and those of each function. */
void deployment_warn(struct deployment *d);

#endif
