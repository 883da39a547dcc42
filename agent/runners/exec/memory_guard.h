/* Kills the largest process of a workstation under gVisor, which has no OOM killer.
 *
 * The supervisor measures the memory (agent/gvisor/memory_watch.h). Above the limit, it sends the
 * reason as text on a socket, and waits for the answer.
 *
 * Thread: the runner's only one. */
#ifndef AGENT_RUNNERS_EXEC_MEMORY_GUARD_H
#define AGENT_RUNNERS_EXEC_MEMORY_GUARD_H

#include "agent/runners/exec/memory_kills.h"

/* Returns the socket to poll, or -1 if the runner has none. */
int memory_guard_open(struct memory_kills *kills);
/* Handles a readable socket. If the supervisor has closed it, *fd becomes -1. */
void memory_guard_serve(int *fd, struct memory_kills *kills);

#endif
