/* Finds the hosts of a cluster's schedulers, nodes and gateways, and examines them over ssh. A host
 * is reached by the name of its daemon, a scheduler's also by its address.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_UPGRADE_HOSTS_H
#define CLI_REMOTE_UPGRADE_HOSTS_H

#include "cli/remote/cluster_view.h"
#include "cli/remote/remote_host.h"

/* Fills hosts, each once with all its roles. Hosts that are not examined have STAGE_POOL or
 * STAGE_LOST. Prints what is wrong with any host, and returns the exit code. */
int upgrade_hosts_find(struct cluster_view *v, const struct records *members,
                       const struct records *nodes, const struct package_set *p,
                       struct remote_hosts *hosts);

#endif
