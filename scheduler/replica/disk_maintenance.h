/* Disk work that is due now and then, or that may take long, done together on another thread:
 *   - kernel AIO contexts are destroyed (uv_workarounds.h);
 *   - the mark is written, the free space read, the ballast made or deleted.
 *
 * Thread: disk_maintenance_run on any thread, the rest on the loop's, never both at a time. */
#ifndef SCHEDULER_REPLICA_DISK_MAINTENANCE_H
#define SCHEDULER_REPLICA_DISK_MAINTENANCE_H

#include "scheduler/replica/folder.h"
#include "scheduler/replica/uv_workarounds.h"

enum { CHORES_PATH_BYTES_MAX = 4096 };

struct disk_maintenance {
    char folder[CHORES_PATH_BYTES_MAX];
    uint64_t ballast_bytes; /* 0: none */
    uint64_t keep_free;     /* beside the ballast */
    /* Work for the next run. */
    struct uv_workarounds ends;
    bool space;   /* read the free space and write the mark */
    bool stalled; /* The log waits for space, so the ballast is deleted. */
    uint64_t mark;
    /* Results of the last run. */
    struct folder_space found;
    bool found_space;

    uint64_t written; /* the value that was written as mark */
};

void disk_maintenance_init(struct disk_maintenance *c, const char *folder);
/* Does the work that is set for the next run, and clears it. */
void disk_maintenance_run(struct disk_maintenance *c);

#endif
