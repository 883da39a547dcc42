/* The shared volumes of a development cluster, in its directory DEV_VOLUMES. An agent with root
 * mounts a bounded filesystem there (agent/cell/shared_disk.h), and dev_remove unmounts it.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEV_DEV_VOLUMES_H
#define CLI_DEV_DEV_VOLUMES_H

#include "cli/dev/dev_folder.h"

/* Writes the marker and sets volumes.shared, unless that is set. A failure is only a warning. */
void dev_volumes_share(const struct dev *d);
/* With --sudo, first writes the marker to DEV_STAGE, for root's directory. */
struct status dev_volumes_stage(const struct dev *d, struct errmsg *msg);

#endif
