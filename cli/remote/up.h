/* Makes a cluster of hosts that ssh reaches, or adds to it what it lacks. What is done is read from
 * the hosts and the cluster, so the work can be repeated at any point.
 *
 *     up_open -> up_remove ... -> up_look -> up_run -> up_finish -> up_close
 *
 * Thread: one, blocking. Failures are printed, and the results are exit codes. */
#ifndef CLI_REMOTE_UP_H
#define CLI_REMOTE_UP_H

#include "cli/remote/up_steps.h"

/* Reads the options, and selects the cluster's context. Without hosts, this machine takes all
 * roles. Close u also after a failure. */
int up_open(struct up *u, struct cli *cli, const char *cluster);
/* Marks a listed host for removal. */
void up_remove(struct up *u, const char *name);
/* Examines the cluster and the hosts, and sets each host's action. Changes nothing. */
int up_look(struct up *u);
int up_run(struct up *u);
/* Prints the next steps, and fails if a skipped host is missing from the cluster. */
int up_finish(const struct up *u);
void up_close(struct up *u);
/* Whether the host's action is a change. */
bool up_changes(const struct remote_host *h);
/* Whether a skipped host is outside the cluster, and not merely down. */
bool up_misses(const struct up *u, const struct remote_host *h);
/* Whether the only listed host has the cluster's only scheduler and only node. */
bool up_is_one_machine(const struct up *u);

#endif
