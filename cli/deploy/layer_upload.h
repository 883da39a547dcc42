/* Puts the layers of the selected function into its namespace.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_LAYER_UPLOAD_H
#define CLI_DEPLOY_LAYER_UPLOAD_H

#include "cli/deploy/deployment.h"

/* again: the leader has refused the deploy, so earlier uploads of this command do not count. On
 * failure it has printed the reason and set *code. */
bool layer_upload_all(struct deployment *d, bool again, int *code);
/* The same for a layer that is not among the function's, such as the base of a build. */
bool layer_upload_one(const struct deployment *d, const struct deployment_layer *layer, int *code);
/* Keeps the leader from evicting the deploy's layers, which no revision uses yet. Call it often
 * during a long wait; it sends requests only every few minutes. */
void layer_upload_renew(const struct deployment *d);

#endif
