/* A runsc without directfs closes a sandbox's files on the host in batches. While a file is open
 * for writing, MooseFS's client ignores that another node shortens the file, and pads it with zeros
 * for all readers on the node.
 *
 * Thread: the supervisor's only one. */
#ifndef AGENT_GVISOR_LATE_CLOSE_H
#define AGENT_GVISOR_LATE_CLOSE_H

#include "agent/cell/common/cell.h"

/* UNSUPPORTED if such a runsc would write to a shared volume on MooseFS. */
struct status late_close_check(const struct cell_spec *spec, struct errmsg *msg);

#endif
