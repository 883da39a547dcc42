/* The user, the group and the host name of a gVisor sandbox.
 *
 * Thread: the supervisor's only one. */
#ifndef AGENT_GVISOR_IDENTITY_H
#define AGENT_GVISOR_IDENTITY_H

#include "agent/cell/common/cell.h"

/* runsc always accesses files as user 0. For a namespace's user, it gets a user namespace in which
 * that user and the host's root have swapped their IDs, and the sandbox runs as user 0. */
uint32_t identity_user(const struct cell_spec *spec);
uint32_t identity_group(const struct cell_spec *spec);
uint32_t identity_host_user(const struct cell_spec *spec);
uint32_t identity_host_group(const struct cell_spec *spec);
bool identity_has_capabilities(const struct cell_spec *spec);
const char *identity_hostname(const struct cell_spec *spec);

/* runsc accesses files as the host's root. In a volume without an ID-mapped mount, an image could
 * therefore act as any user of the host. With such a volume, this changes the specification to
 * the namespace's user or else to CELL_INSIDE_UID, and logs that. Fails like volume_trees_open. */
struct status identity_restrict(struct cell_spec *spec, struct logring *log, struct errmsg *msg);
/* Whether the sandbox may have such a volume. */
bool identity_is_restricted(const struct cell_spec *spec);

#endif
