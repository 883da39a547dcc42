/* How much memory this process may use: what the machine has, or less by the limit of the process's
 * control group (`MemoryMax=` of a systemd unit, a container's --memory) or of one above it.
 * Sources: cgroups(7), proc(5), Documentation/admin-guide/cgroup-v2.rst of the kernel.
 *
 * Thread: any; reads a handful of small files. */
#ifndef COMMON_MEMORY_LIMIT_H
#define COMMON_MEMORY_LIMIT_H

#include <stdint.h>

/* In bytes. UINT64_MAX: it cannot be told. */
uint64_t memory_limit(void);

/* The lower of that and the limit of the cgroup v2 at this absolute path. */
uint64_t memory_limit_with(const char *group);

/* As memory_limit, where /proc and /sys/fs/cgroup lie elsewhere; for tests. */
uint64_t memory_limit_at(const char *proc, const char *cgroups);

#endif
