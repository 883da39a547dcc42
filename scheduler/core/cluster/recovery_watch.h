/* Whether the cluster could recover from a lost disk: the alerts backup_fails, backup_overdue,
 * backup_versions_kept and no_redundancy.
 *
 * The edge runs scheduled backups and Raft, and reports on both. The times and counts that these
 * alerts compare with are replicated, so a new leader raises the same alerts. The functions that
 * begin with core_ are for the edge. */
#ifndef SCHEDULER_CORE_CLUSTER_RECOVERY_WATCH_H
#define SCHEDULER_CORE_CLUSTER_RECOVERY_WATCH_H

#include "scheduler/core/core.h"

enum { BACKUP_FAILURE_BYTES = 448 };

/* What this scheduler knows of its scheduled backups. */
struct backup_report {
    uint64_t every_ms;                  /* 0: it has no schedule */
    uint64_t newest_ms;                 /* Unix time of the newest in the target; 0: not known */
    char failure[BACKUP_FAILURE_BYTES]; /* empty: nothing fails */
    /* Why deleted backups outlast the retention limit in the bucket; empty: they do not. */
    char old_versions[BACKUP_FAILURE_BYTES];
    bool production; /* the cluster is not from skep dev */
};

/* All zeros: nothing was reported. */
struct recovery_watch {
    struct backup_report report;
    uint64_t scheduled_ms; /* Unix time of the first report with a schedule */
    uint64_t empty_ms;     /* Unix time of the last report while the cluster was empty */
    uint32_t voters;       /* 0: not known */
};

/* Unix times. */
struct backup_times {
    uint64_t last_ms;     /* of the newest scheduled backup; 0: none is known */
    uint64_t deadline_ms; /* from then on a backup is overdue; 0: none is expected */
};

void recovery_watch_alert(struct core *c, struct core_time now);

void core_backups_report(struct core *c, struct core_time now, const struct backup_report *report);
struct backup_times core_backup_times(const struct core *c, struct core_time now);
/* Reports how many schedulers vote. */
void core_voters(struct core *c, uint32_t count);

#endif
