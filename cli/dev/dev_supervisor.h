/* The supervisor of a development cluster: a process that restarts daemons, as systemd does on real
 * hosts. It restarts every daemon that exits after the cluster's first exercise, or always with
 * --restart. Before that, a daemon that you kill stays down, and you can start it yourself.
 *
 * The supervisor has no line in dev.state, which scripts read as the list of daemons.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEV_DEV_SUPERVISOR_H
#define CLI_DEV_DEV_SUPERVISOR_H

#include "cli/dev/dev_folder.h"

/* Starts the supervisor, and notes its process in d->supervisor and in DATA/supervisor/pid. */
struct status dev_supervisor_start(struct dev *d, bool restart_all, struct errmsg *msg);
/* Whether DATA/supervisor/pid still names d->supervisor. */
bool dev_supervisor_is_recorded(const struct dev *d);
/* Ends the supervisor, then reads dev.state again: a restart changes a daemon's process. */
struct status dev_supervisor_stop(struct dev *d, struct errmsg *msg);

#endif
