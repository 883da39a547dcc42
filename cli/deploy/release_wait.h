/* Follows the canary release or the staged deploy of a function, and prints its progress on stderr.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_RELEASE_WAIT_H
#define CLI_DEPLOY_RELEASE_WAIT_H

#include "cli/deploy/deployment.h"

/* Returns the exit code: 0 once the revision is current, also if it needed no release, and then
 * sets
 * *current; 0 at a held step, and if the promotion takes long; 1 with the reason if the release
 * ended otherwise; 5 if the release cannot be read. */
int release_wait(const struct deployment *d, bool *current);
/* Waits for a while if the function's release is promoting. False: it still is. */
bool release_wait_for_promotion(struct client *client, const char *function);

#endif
