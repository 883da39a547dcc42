/* State and functions that backups.c, backup_schedule.c and backup_settings.c share. */
#ifndef SCHEDULER_SERVER_ARCHIVE_BACKUPS_INTERNAL_H
#define SCHEDULER_SERVER_ARCHIVE_BACKUPS_INTERNAL_H

#include "scheduler/core/cluster/recovery_watch.h"
#include "scheduler/server/archive/backup_make.h"
#include "scheduler/server/archive/backup_probe.h"
#include "scheduler/server/archive/backup_versions.h"
#include "scheduler/server/archive/backups.h"

struct backup_read;
struct backup_schedule;

struct backups {
    struct server *server;
    struct backup_read *reads; /* users' */
    size_t reads_count;
    uint64_t restore_session; /* the session whose pieces are taken */
    struct id128 restore;
    struct backup_schedule *schedule;
    struct backup_probe *probes;
    struct backup_versions versions;
    uint64_t section_us; /* the section is not copied before this; 0: never checked */
    uint64_t changed_by; /* the number of the last request that changed the schedule */
    unsigned under_way;  /* operations that will call back */
    void (*stopped)(struct server *s);
    /* For metrics. */
    uint64_t made, failed, stored, store_failures, removed;
    uint64_t stored_at_s, stored_bytes, stored_us;
    uint64_t last_s, deadline_s; /* of the cluster, on the leader */
};

/* Notes the end of an operation that calls back. The last one lets backups_stop finish. */
void backups_ended(struct backups *b);

/* backup_schedule.c */
NODISCARD struct status schedule_open(struct backups *b, struct errmsg *msg);
void schedule_close(struct backups *b);
void schedule_stop(struct backups *b);
void schedule_tick(struct backups *b, uint64_t now_us);
void schedule_report(const struct backups *b, struct backup_report *out);

#endif
