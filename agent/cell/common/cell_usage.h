/* The resources that a cell uses, for metrics: read by the agent from the cell's control groups.
 *
 * Thread: any; no shared state. Costs about six file reads. */
#ifndef AGENT_CELL_COMMON_CELL_USAGE_H
#define AGENT_CELL_COMMON_CELL_USAGE_H

#include "agent/cell/common/cgroup.h"

struct cell_usage {
    uint64_t memory_bytes;
    uint64_t memory_peak_bytes; /* 0 where the kernel does not say (v2 before 5.19) */
    uint64_t cpu_usage_us;
    uint64_t throttled_us; /* by the CPU quota */
    uint32_t pids;         /* without the sentry */
};

/* Reads the usage of a cell's control group. NOT_FOUND when the group is gone; UNSUPPORTED when
 * memory is not mounted; IO. */
struct status cell_usage_read(const struct cgroup_mounts *mounts, const char *path,
                              struct cell_usage *out, struct errmsg *msg);

/* Sums how long the cell's threads have waited for a CPU. It costs a file read for each thread, and
 * takes those from *reads_left. proc: where procfs is mounted. 0: unknown, or too few reads are
 * left. */
uint64_t cell_usage_cpu_wait_us(const struct cgroup_mounts *mounts, const char *path,
                                const char *proc, size_t *reads_left);

/* The memory that the kernel cannot take back from a cell: anonymous memory and files in tmpfs.
 * Without a cgroup, it is that of the process pid. 0: unknown. */
uint64_t cell_usage_own_memory(const struct cgroup_mounts *mounts, const char *path, pid_t pid);

/* The value of "key NUMBER" in a flat keyed file; false when the key is not there. */
bool cell_usage_find(const char *text, const char *key, uint64_t *value);

#endif
