/* The directories that skep cluster up creates: for file: backups, and on a cluster of one machine
 * for shared volumes.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_UP_STORAGE_H
#define CLI_REMOTE_UP_STORAGE_H

#include "cli/remote/up_steps.h"
#include "proto/volumes.h"

#define LOCAL_BACKUPS "/srv/backups"

/* A step that lets a scheduler write to the directory of the backup target. */
enum step_result up_storage_backups(struct up *u, struct remote_host *h);
/* Gives all listed schedulers what the cluster's backup schedule needs on their hosts: the
 * directory, or the files of a bucket. A failure is only a warning. */
void up_storage_follow(struct up *u);
/* Gives a cluster of one machine shared volumes. The survey must be fresh. A failure is only a
 * warning. */
void up_storage_volumes(struct up *u);

#endif
