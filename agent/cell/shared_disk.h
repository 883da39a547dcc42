/* The bounded filesystem of shared volumes on one machine.
 *
 *     ROOT/SHARED_DISK_REQUEST   has the cluster's ID; skep dev or skep cluster up writes it
 *     ROOT/SHARED_DISK           is ext4 in a sparse file, which is mounted on ROOT itself
 *
 * The mount hides both files, so a copy of ROOT has only the volumes. The marker is inside, so no
 * function writes to ROOT while the mount is missing. The filesystem is as large as the disk, and
 * its bound is a limit of the mount (loop_fs_limit), which changes without moving any data.
 *
 * The mount outlives the agent. Several agents of one host may keep the same ROOT.
 *
 * Thread: any, blocking. ROOT's filesystem may never answer, so an agent leaves this to
 * skep-cell. */
#ifndef AGENT_CELL_SHARED_DISK_H
#define AGENT_CELL_SHARED_DISK_H

#include "common/status.h"

#include <stdint.h>

struct shared_disk_order {
    const char *cluster;      /* its ID */
    uint64_t bytes;           /* the bound; 0: a quarter of the disk */
    uint64_t disk_free_bytes; /* that volumes leave on the disk, even below their bound */
};

/* Creates, mounts and limits the filesystem, as far as that is needed. *bound_bytes is 0 if ROOT
 * has no such filesystem. Where none can be created, or ROOT has files already, ROOT gets the
 * marker itself. A failure means that the filesystem exists and cannot be used. */
struct status shared_disk_keep(const char *root, const struct shared_disk_order *order,
                               uint64_t *bound_bytes, struct errmsg *msg);
/* Does nothing unless that filesystem is mounted on ROOT. Its file stays. */
struct status shared_disk_unmount(const char *root, struct errmsg *msg);

/* Whether the descriptor's filesystem is known to be on this machine alone. */
bool shared_disk_is_local(int fd);

#endif
