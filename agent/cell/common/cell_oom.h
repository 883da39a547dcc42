/* Which cell the kernel kills when a node runs out of memory, and what its supervisor says then.
 *
 * Thread: any; no state. */
#ifndef AGENT_CELL_COMMON_CELL_OOM_H
#define AGENT_CELL_COMMON_CELL_OOM_H

#include "agent/cell/common/cell.h"
#include "agent/cell/common/cgroup.h"

/* How the message begins if the cell was within its own limit. */
#define CELL_OOM_OF_NODE "killed because the machine ran out of memory"

/* The cell's oom_score_adj (proc(5)). It is above that of the daemons. */
int cell_oom_score(const struct cell_spec *spec);
/* In a workstation, commands get a score so far above that of process 1 that the kernel kills the
 * smallest of them first. Elsewhere, both are cell_oom_score. */
int cell_oom_score_of_runner(const struct cell_spec *spec);
int cell_oom_score_of_commands(const struct cell_spec *spec);
void cell_oom_explain(const struct cell_spec *spec, const struct cgroup_counters *counters,
                      char out[CELL_MESSAGE_BYTES_MAX]);

#endif
