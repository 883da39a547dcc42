/* The backup schedule and the restore of skep cluster up, by the commands of skep backup.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_UP_RESTORE_H
#define CLI_REMOTE_UP_RESTORE_H

#include "cli/remote/up_steps.h"

/* Before anything is changed: INVALID when the options do not say where the backup is. */
struct status up_restore_check(const struct up *u, struct errmsg *msg);

/* Sets the schedule of --backups, and restores --restore unless the cluster has functions. */
struct status up_restore_run(struct up *u, struct errmsg *msg);

#endif
