/* Daily audit records for what no command records: isolation checks, alerts and scheduled backups.
 *
 *     a new leader -> 15 minutes -> a summary -> 24 hours -> a summary ...
 *
 * The counts are the leader's soft state, so each record says since when it counts. An evidence
 * export asks for a summary first, and has its checksum recorded last. */
#ifndef SCHEDULER_CORE_CLUSTER_AUDIT_SUMMARY_H
#define SCHEDULER_CORE_CLUSTER_AUDIT_SUMMARY_H

#include "scheduler/core/model/alerts.h"

enum {
    AUDIT_SUMMARY_FIRST_MS = 15 * 60 * 1000, /* by then each node has had an isolation check */
    AUDIT_SUMMARY_EVERY_MS = 24 * 3600 * 1000,
    AUDIT_SUMMARY_GAP_MS_MIN = 60 * 1000, /* between summaries that users ask for */
};

struct audit_summary {
    uint64_t since_ms;
    uint64_t due_us, sample_due_us, request_allowed_us;
    uint64_t rounds, not_run, breaches; /* the isolation counters at since_ms */
    uint64_t alerts_most[ALERT_KINDS];  /* firing at the same time */
};

/* Called when this scheduler becomes the leader. */
void audit_summary_begin(struct core *c, struct core_time now);
/* On the leader. */
void audit_summary_tick(struct core *c, struct core_time now);

#endif
