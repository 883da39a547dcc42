/* The resources that cells use, for heartbeats: as many cells as fit into one, and the others in
 * the next.
 *
 * Thread: the loop's. */
#ifndef AGENT_INSTANCE_INSTANCE_USAGES_H
#define AGENT_INSTANCE_INSTANCE_USAGES_H

#include "agent/cell/common/cell_usage.h"
#include "agent/instance/instance_table.h"
#include "common/wall.h"

enum { INSTANCE_USAGES_MAX = 256 };

struct instance_usages {
    struct cgroup_mounts mounts;
    bool cgroups; /* cells have control groups */
    struct instance_usage list[INSTANCE_USAGES_MAX];
    size_t count;
    size_t skip; /* cells before the first of the next heartbeat, when there are more than fit */
    size_t seen, reads_left;
};

/* Finds the control groups. Cells have none when all of those walls are not needed. Errors of
 * cgroup_mounts_find. */
struct status instance_usages_init(struct instance_usages *u, wall_set walls_not_needed,
                                   struct errmsg *msg);
/* Reads the next cells into `list` and `count`. */
void instance_usages_read(struct instance_usages *u, struct instance_table *instances);

#endif
