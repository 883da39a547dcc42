/* Makes a cluster of hosts that ssh reaches, or adds to it what it lacks. What is done is read from
 * the hosts and the cluster, so the work can be repeated at any point.
 *
 *     up_open -> up_look -> up_run -> up_close
 *
 * Thread: one, blocking. Failures are printed, and the results are exit codes. */
#ifndef CLI_REMOTE_UP_H
#define CLI_REMOTE_UP_H

#include "cli/remote/up_steps.h"

/* Reads the options, and selects the cluster's context. Close u also after a failure. */
int up_open(struct up *u, struct cli *cli, const char *cluster);
/* Examines the cluster and the hosts, and sets each host's action. Changes nothing. */
int up_look(struct up *u);
int up_run(struct up *u);
void up_close(struct up *u);
/* Whether the host's action is a change. */
bool up_changes(const struct remote_host *h);

#endif
