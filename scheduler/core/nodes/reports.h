/* What an agent says that it runs, when it registers. */
#ifndef SCHEDULER_CORE_NODES_REPORTS_H
#define SCHEDULER_CORE_NODES_REPORTS_H

#include "scheduler/core/base/parts.h"

/* Takes the list of a registration as the truth about what runs on the node. */
void reports_take(struct core *c, struct core_time now, struct node *n,
                  const struct node_register *r);
/* A repeated registration follows a gap in the agent's records. It frees the slots of the routed
 * calls that have ended meanwhile, and counts those that have begun. */
void reports_take_routed(struct core *c, struct core_time now, struct node *n,
                         const struct node_register *r);

#endif
