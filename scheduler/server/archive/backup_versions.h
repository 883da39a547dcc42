/* The leader's periodic check for old versions of deleted backups in the schedule's bucket. Nothing
 * is replicated: a new leader asks the bucket.
 *
 * Thread: the loop's; a check works on a thread of its own. */
#ifndef SCHEDULER_SERVER_ARCHIVE_BACKUP_VERSIONS_H
#define SCHEDULER_SERVER_ARCHIVE_BACKUP_VERSIONS_H

#include "scheduler/backup/s3_versions.h"
#include "scheduler/core/cluster/recovery_watch.h"
#include "scheduler/server/base/offload.h"
#include "scheduler/server/base/server_internal.h"

/* Starts as zeros. */
struct backup_versions {
    char problem[BACKUP_FAILURE_BYTES]; /* from the last check that succeeded; empty: none */
    uint64_t checked_us;                /* when the last check began; 0: a check is due */
    uint64_t removed;                   /* the schedule's count of deleted backups at that time */
    bool running;
    struct offload offload;
    atomic_bool canceled;
    /* The thread uses these while it runs. */
    struct config_backup target;
    struct s3_versions found;
    struct status status;
    struct errmsg msg;
};

void backup_versions_tick(struct server *s, uint64_t now_us);
/* Makes the next tick check the bucket. */
void backup_versions_recheck(struct server *s);
void backup_versions_stop(struct server *s);
void backup_versions_close(struct server *s);

#endif
