/* Chooses the defaults of a function's sizes, by the cluster's version and the namespace's quotas.
 *
 * Thread: the client's. */
#ifndef CLI_DEPLOY_DEPLOY_SIZES_H
#define CLI_DEPLOY_DEPLOY_SIZES_H

#include "cli/deploy/deployment.h"

/* For the selected function of a connected deployment. Prints what a quota changes. */
void deploy_sizes_choose(struct deployment *d);

#endif
