/* Describes a cell's CPUs in /sys, where hwloc looks for them. Open MPI aborts without that.
 *
 * A cell is not bound to any of the host's CPUs, so the description is not the host's: each CPU is
 * a core, and all share a socket.
 *
 * Thread: process 1. Nothing is allocated. */
#ifndef AGENT_CELL_CPU_TOPOLOGY_H
#define AGENT_CELL_CPU_TOPOLOGY_H

#include <stdint.h>

/* Creates cpuN/topology in the directory, for each N below the count. False with errno. */
bool cpu_topology_put(int directory_fd, uint32_t count);

#endif
