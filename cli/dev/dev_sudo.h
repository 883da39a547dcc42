/* skep dev --sudo: the agents of a user's development cluster run as root.
 *
 * They live in d->root, which belongs to root. It has the layout of dev_folder.h, with its own
 * dev.state and supervisor, and the programs in bin/ and lib/. The user packs its content, and the
 * system's tar unpacks it from stdin, so root opens none of the user's paths. Starting and stopping
 * each run sudo once, in the foreground.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEV_DEV_SUDO_H
#define CLI_DEV_DEV_SUDO_H

#include "cli/dev/dev_folder.h"

/* Chooses d->root. INVALID for options that do not go with --sudo. */
struct status dev_sudo_plan(struct dev *d, struct errmsg *msg);
/* Starts the agents, and notes their processes in d. The schedulers must have a leader. */
struct status dev_sudo_start(struct dev *d, bool restart_all, struct errmsg *msg);
/* Stops the agents and their instances, and removes d->root. Needs no sudo if that is absent. */
struct status dev_sudo_stop(const struct dev *d, struct errmsg *msg);

#endif
