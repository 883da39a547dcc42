/* Tells the core's search for single points of failure which daemons share a machine, and where
 * the backups are stored. Answers the query single_points.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_SERVER_MACHINE_FACTS_H
#define SCHEDULER_SERVER_MACHINE_FACTS_H

#include "scheduler/core/cluster/single_points.h"
#include "scheduler/server/base/server_internal.h"

/* Returns the list in the arena. It is empty on a follower. */
const struct single_point *machine_facts_single_points(struct server *s, struct arena *a);
/* Only for the leader. The facts live in the arena, and until the loop goes on. */
struct machine_facts machine_facts_gather(struct server *s, struct arena *a);

#endif
