/* skep deploy --plan: what a deploy would change, without changing anything.
 *
 * Thread: one. */
#ifndef CLI_DEPLOY_DEPLOY_PLAN_H
#define CLI_DEPLOY_DEPLOY_PLAN_H

#include "cli/deploy/deployment.h"

#include <jansson.h>

/* Prints the selected function's plan, or with -o json appends it to `plans`, and returns the exit
 * code. current: the function's row of the query "functions", or NULL for a new function. */
int deploy_plan(const struct deployment *d, const struct record *current, json_t *plans);
void deploy_plan_files(const struct package_list *files);
/* Warns if no node could run an instance of the selected function, or give it a writable root. */
void deploy_plan_warn_of_fit(const struct deployment *d);
/* Whether the selected function could run on an image of build steps: on a present node, or with
 * `later` on a node that may still come. */
bool deploy_plan_offers_steps(const struct deployment *d, bool later);
/* The revision that deployment_send would create. NOMEM. */
struct status deploy_plan_revision(const struct deployment *d, char out[DIGEST_STRING_BYTES]);
/* UNSUPPORTED, with the reason, if layers of that size would keep the function from deploying or
 * from running. */
struct status deploy_plan_files_check(const struct deployment *d, const struct function_spec *spec,
                                      uint64_t bytes, struct errmsg *msg);

#endif
