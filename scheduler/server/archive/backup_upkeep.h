/* The upkeep of a backup target: trying it, listing it, removing old backups and checking the kept
 * ones. backup_schedule.c decides when, and explains the rules.
 *
 * Thread: a worker; blocking. Meanwhile, the loop may only set *canceled and read the inputs. */
#ifndef SCHEDULER_SERVER_ARCHIVE_BACKUP_UPKEEP_H
#define SCHEDULER_SERVER_ARCHIVE_BACKUP_UPKEEP_H

#include "scheduler/backup/object_store.h"
#include "scheduler/backup/target.h"

enum upkeep_task {
    UPKEEP_TRY, /* tests whether this scheduler can write to the target */
    UPKEEP_LIST,
    UPKEEP_RETAIN, /* applies `keep` after the backup `name` was stored */
    UPKEEP_TIDY,   /* removes expired backups; the leader also applies `keep` */
};

struct backup_upkeep {
    /* Inputs. The pointers are borrowed. */
    const struct config_backup *config;
    const struct name *cluster, *scheduler;
    atomic_bool *canceled;
    enum upkeep_task task;
    bool leader;
    bool checks;               /* The leader looks for damage after the task. */
    bool empty;                /* the cluster */
    struct object_actor actor; /* of the leader's sweeps */
    uint64_t since_ms;         /* older backups are not this cluster's */
    uint64_t now_ms;           /* by this machine's clock, as the times in names are */
    uint64_t expiry_ms;        /* the time by which files are removed */
    uint64_t stay_ms;          /* as for target_stay */
    uint64_t elsewhere_ms;     /* of the leader's own newest, if nobody shares the target; or 0 */
    uint32_t keep;             /* may be newer than config->keep */
    char name[TARGET_NAME_BYTES];

    /* Results. Each stays until a task replaces it. */
    struct status status;
    struct errmsg msg;
    struct target_list list; /* The caller closes it at the end. */
    uint64_t removed;
    struct errmsg damage; /* of kept backups, at the last check; empty: none */
    bool newest_damaged;
    uint64_t checked_ms;
};

void backup_upkeep_run(struct backup_upkeep *u);

#endif
