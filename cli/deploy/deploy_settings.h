/* Applies the cluster's settings to a function before its deploy: the value of `network.egress:
 * default`, and gpu.names. The revision stores the results.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_DEPLOY_SETTINGS_H
#define CLI_DEPLOY_DEPLOY_SETTINGS_H

#include "cli/deploy/deployment.h"

/* Changes the selected function, and prints what has changed. NOT_FOUND if the function is of an
 * application, and the cluster lacks its GPU; errors of the query. */
struct status deploy_settings_apply(struct deployment *d, struct errmsg *msg);

/* Gives a build step the selected function's GPUs, or else any one GPU, as gpu.names maps them. */
struct status deploy_settings_step_gpus(struct deployment *d, struct function_spec *needs,
                                        struct errmsg *msg);

/* Asks the leader about a function with those needs, under the selected function's name. *row is in
 * the arena, which is reset first. */
struct status deploy_settings_ask(const struct deployment *d, struct function_spec needs,
                                  struct arena *a, const struct record **row, struct errmsg *msg);

#endif
