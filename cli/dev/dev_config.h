/* Certificates and configurations of the daemons of a development cluster.
 *
 * Thread: one. */
#ifndef CLI_DEV_DEV_CONFIG_H
#define CLI_DEV_DEV_CONFIG_H

#include "cli/dev/dev_folder.h"

/* Fills in the kinds and names of the daemons. */
void dev_name_daemons(struct dev *d);
/* Makes the authority, and for each daemon and the user a folder with what they need; fills in the
 * daemons. */
struct status dev_prepare(struct dev *d, struct errmsg *msg);
/* The configuration of its skep-web, with the daemon's port: 0 at first, so that it takes one that
 * is free, then the one that it took, so that it keeps its address when it is started again. */
struct status dev_web_write(const struct dev *d, const struct daemon *k, struct errmsg *msg);

#endif
