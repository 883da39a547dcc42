/* Follows the canary release that a deploy has asked for, and prints its progress on stderr.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_RELEASE_WAIT_H
#define CLI_DEPLOY_RELEASE_WAIT_H

#include "cli/deploy/deployment.h"

/* Returns the exit code: that of start_wait once the revision is current, also if it needed no
 * release; 0 at a held step; 1 with the reason if the release ended otherwise; 5 if the release
 * cannot be read. */
int release_wait(const struct deployment *d);

#endif
