/* Refuses the snapshot of a cell that has System V objects, which a new cell would lack.
 *
 * Thread: the only one of its process, which forks. */
#ifndef AGENT_SNAPSHOT_CHECKPOINT_SYSTEM_V_H
#define AGENT_SNAPSHOT_CHECKPOINT_SYSTEM_V_H

#include "common/status.h"

#include <sys/types.h>

/* pid is a process of the cell. UNSUPPORTED, IO. */
struct status system_v_refuse(pid_t pid, struct errmsg *msg);

#endif
