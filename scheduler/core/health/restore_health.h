/* Judges a revision's memory snapshot by the first invocations of its restored instances. A restore
 * can report success and leave a process that cannot work, above all with a GPU.
 *
 * These count as failures, on all nodes together:
 *
 *   - each failed invocation of a restored instance that has never succeeded;
 *   - the crash or the failing probe of a restored instance that has succeeded at most once, since
 *     a server can begin a response before it dies. Invocations that ran together succeed once.
 *     An instance that has been idle for RESTORE_IDLE_MS does not count.
 *
 * After RESTORE_FAILURES_MAX in a row, the nodes quarantine the snapshot, and the restored
 * instances that have never succeeded take no more work. One failure then quarantines the next
 * snapshot. An instance that may have moved to other GPUs gets one failure less.
 *
 * Until a snapshot is proven, a newly restored server is on probation: it takes one request at a
 * time, so that a server that dies does not fail all requests that have waited for its start. The
 * probation ends with the proof, or RESTORE_PROBATION_MS after a request, unless that has failed
 * and ended.
 *
 * Bad inputs or an outage look the same. If cold instances fail as well, the nodes make a new
 * snapshot, at most once in RESTORE_EXCUSED_MS. Failures then do not count for that time, or until
 * a cold instance succeeds.
 *
 * The counts are soft state. To a new leader, no instance has succeeded yet. */
#ifndef SCHEDULER_CORE_HEALTH_RESTORE_HEALTH_H
#define SCHEDULER_CORE_HEALTH_RESTORE_HEALTH_H

#include "scheduler/core/base/parts.h"

enum {
    RESTORE_FAILURES_MAX = 3,
    RESTORE_EXCUSED_MS = 10 * 60 * 1000,
    RESTORE_IDLE_MS = 2 * 60 * 1000,
    RESTORE_PROBATION_MS = 1000,
};

/* Of an instance. All zeros: no attempt has ended. */
struct restore_record {
    uint32_t successes; /* up to the number that proves the snapshot */
    uint64_t first_success_us;
    bool has_failed;
    bool on_probation;
    bool probation_counted;    /* in restore_health.probations */
    uint64_t probation_end_us; /* 0: the probation awaits a request, or there is none */
};

/* Of a revision. */
struct restore_health {
    bool proven;            /* and no failure has been counted since */
    uint32_t probations;    /* the ready instances on probation that are not leaving */
    uint32_t failures;      /* in a row; stays at the maximum until an instance proves a snapshot */
    bool quarantined;       /* and no cold instance has confirmed or refuted that yet */
    uint32_t cold_failures; /* since the quarantine */
    uint64_t excused_until_us;
    uint64_t next_renewal_us; /* the earliest time for another order to renew the snapshot */
    struct name faulty_node;  /* the last that has reported a faulty snapshot, for the alert */
};

/* Begins the probation of an instance that has just started, if it needs that. The caller calls
 * instance_changed next. */
void restore_health_note_ready(struct core_time now, struct instance *i);
/* Notes that the instance has got an invocation. The caller calls instance_refile next. */
void restore_health_note_attempt(struct core_time now, struct instance *i);
/* When restore_health_look has something to do; UINT64_MAX: never. */
uint64_t restore_health_due_us(const struct instance *i);
/* Ends the probation when its time is over. That time runs whenever the instance is busy. */
void restore_health_look(struct core *c, struct core_time now, struct instance *i);
/* sent_us: when the invocation was sent to the instance. */
void restore_health_note_success(struct core *c, struct core_time now, struct instance *i,
                                 uint64_t sent_us);
void restore_health_note_failure(struct core *c, struct core_time now, struct instance *i);
/* Notes that the instance has crashed, or keeps failing its probe. */
void restore_health_note_broken(struct core *c, struct core_time now, struct instance *i);
/* Notes the end of an instance that was ready, after its attempts have ended. */
void restore_health_note_end(struct core *c, struct core_time now, struct instance *i,
                             enum status_code code);
/* Describes a faulty snapshot of the current revision. False: there is none. */
bool restore_health_alert(const struct core *c, const struct function_state *f,
                          char out[REASON_BYTES_MAX]);

#endif
