/* State and functions that backups.c and the backup_*.c files share. */
#ifndef SCHEDULER_SERVER_ARCHIVE_BACKUPS_INTERNAL_H
#define SCHEDULER_SERVER_ARCHIVE_BACKUPS_INTERNAL_H

#include "scheduler/core/cluster/recovery_watch.h"
#include "scheduler/server/archive/backup_list.h"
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
    struct backup_listing *listings;
    struct backup_versions versions;
    uint64_t section_us; /* the section is not copied before this; 0: never checked */
    uint64_t changes;    /* rises when a user's schedule is proposed, and when it is applied */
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
struct status schedule_open(struct backups *b, struct errmsg *msg);
void schedule_close(struct backups *b);
void schedule_stop(struct backups *b); /* Cancels the current step. */
void schedule_tick(struct backups *b, uint64_t now_us);
void schedule_report(const struct backups *b, struct backup_report *out);
/* Makes the leader check the kept backups after its current step. */
void schedule_suspect_damage(struct backups *b);
/* Whether a user's listing should wait for the schedule's current work. Only the first 10 s of that
 * work delay listings. */
bool schedule_delays_list(const struct backups *b, uint64_t asked_us, uint64_t now_us);
/* Takes the result of a user's listing, or NULL for a failure. The schedule checks the target again
 * if the target has changed, fails, or may have been repaired. */
void schedule_listed(struct backups *b, const struct target_list *list);

#endif
