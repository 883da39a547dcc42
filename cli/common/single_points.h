/* Prints the leader's single points of failure, for skep cluster status and skep cluster up.
 *
 * Thread: one, blocking. */
#ifndef CLI_COMMON_SINGLE_POINTS_H
#define CLI_COMMON_SINGLE_POINTS_H

#include "cli/client/client.h"

#include <stdio.h>

#define SINGLE_POINTS_ADVICE "to survive the loss of a machine, see docs/operate/three-machines.md"

/* Prints a line for each, with its remedy. The prefix, such as the cluster's name, may be NULL.
 * Prints nothing if everything runs on one machine, or if the leader refuses the user. */
void single_points_print(FILE *out, struct client *c, const char *prefix);
/* Whether a member's row says that all daemons run on one machine. */
bool single_points_is_everything(const struct record *member);

#endif
