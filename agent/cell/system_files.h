/* Builds a cell's /proc and /sys from mounts, so that both describe the cell and not the host.
 *
 * /sys is a small tmpfs. /proc is a whole procfs, because one with subset=pid has no mount points
 * and, on newer kernels, no /proc/net. Each entry at its top is covered by the entry of that name
 * in SYSTEM_FILES_SOURCES/proc, or else by something that nobody can open. Processes, links and a
 * few constants stay. Changing figures come from the sentry (sentry/live_files.h).
 *
 * Call the functions in the order below. All but the last belong to the pre-warmed part of a start.
 * Each returns 0 or an errno.
 *
 * Thread: process 1, while it has its capabilities. */
#ifndef AGENT_CELL_SYSTEM_FILES_H
#define AGENT_CELL_SYSTEM_FILES_H

#include "agent/cell/common/cell.h"

#define SYSTEM_FILES_SOURCES "/sys/.skep"

enum { SYSTEM_FILES_CPU_LIST_BYTES = 4096 };

struct system_files {
    int sys_fd, proc_fd;
    int writable_fd; /* a second mount of /sys, until system_files_mount_sys */
    int sources_fd;  /* SYSTEM_FILES_SOURCES, on a writable mount that is attached nowhere */
    int cpus_fd;     /* /sys/devices/system/cpu, likewise */
    int online_fd;
    int64_t listing_bytes; /* of /proc, when its entries were covered */
    char host_online[SYSTEM_FILES_CPU_LIST_BYTES];
};

/* Creates both filesystems, as the cell's user, while the host's root is still the root.
 * Afterward, the caller no longer sees the host's /proc. */
int system_files_open(struct system_files *f, const struct cell_spec *spec);
/* Attaches /sys in the cell's root. The descriptors that stay open are at least lowest_fd. */
int system_files_mount_sys(struct system_files *f, int lowest_fd);
/* Attaches /proc and covers its entries. The processes' files are still writable. */
int system_files_mount_proc(struct system_files *f, const struct cell_spec *spec);
/* Writes the CPUs' files, and makes /proc read-only. With a real or simulated GPU, the processes'
 * files stay writable, because libcuda names its threads there, and the CPUs are the host's,
 * because libcuda compares them with the NUMA nodes. */
int system_files_finish(const struct system_files *f, uint32_t cpu_millis, bool gpu);

/* Closes the files of /proc/net that count for the whole host, to all but root. No mount can cover
 * them, since each process has that directory. For the supervisor, once it is in the cell's network
 * namespace: the modes belong to the namespace. */
void system_files_hide_net(void);

#endif
