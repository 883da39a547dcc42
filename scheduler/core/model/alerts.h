/* What is wrong now, for `skep alerts` and the metric skep_alert.
 *
 *     a pass looks at the cluster, each node and each function (alert_checks.c) -> alert_raise for
 *     what is wrong -> at its end, what it has not raised is over and forgotten
 *
 * No other part tells of an alert: a pass reads what they keep anyway. Passes go on in slices, so
 * that a tick costs the same in a cluster of any size; whoever asks gets a whole one at once. All
 * of this is soft: a new leader finds the same alerts under the same ids, taken by nobody. */
#ifndef SCHEDULER_CORE_MODEL_ALERTS_H
#define SCHEDULER_CORE_MODEL_ALERTS_H

#include "scheduler/core/base/parts.h"

/* In the order in which they are listed: the gravest first. */
enum alert_kind {
    ALERT_ISOLATION_BREACH,
    ALERT_KEPT_TOO_LONG,
    ALERT_EMERGENCY,
    ALERT_ACCESS_LOWERED,
    ALERT_PRIVATE_OPENED,
    ALERT_ISOLATION_UNMET,
    ALERT_NO_CLUSTER_KEY,
    ALERT_NODE_UNENCRYPTED,
    ALERT_SCHEDULER_UNENCRYPTED,
    ALERT_FOREIGN_SCHEDULER,
    ALERT_FOREIGN_NODE,
    ALERT_NODE_CLONED,
    ALERT_WRONG_ARCHITECTURE,
    ALERT_SCHEDULER_AWAY,
    ALERT_DATA_LOST,
    ALERT_DISK_LOW,
    ALERT_SCHEDULER_INCOMPLETE,
    ALERT_LEADER_FULL,
    ALERT_OUTPUTS_BLOCKED,
    ALERT_AUDIT_UNWRITTEN,
    ALERT_AUDIT_FILLS_DISK,
    ALERT_BACKUP_OVERDUE,
    ALERT_BACKUP_FAILS,
    ALERT_BACKUP_VERSIONS_KEPT,
    ALERT_WEBHOOK_FAILS,
    ALERT_WEBHOOK_PAUSED,
    ALERT_NO_REDUNDANCY,
    ALERT_CERTIFICATE_EXPIRES,
    ALERT_CREDENTIAL_EXPIRES,
    ALERT_CLOCK_APART,
    ALERT_GATEWAY_LOST,
    ALERT_NODE_LOST,
    ALERT_NODE_UNUSABLE,
    ALERT_GATEWAY_UNREACHABLE,
    ALERT_URL_UNAVAILABLE,
    ALERT_CERTIFICATE_MISSING,
    ALERT_EGRESS_BLOCKED,
    ALERT_VOLUMES_UNAVAILABLE,
    ALERT_VOLUMES_FULL,
    ALERT_POOL_NO_RUNNER,
    ALERT_POOL_PROVIDER_FAILS,
    ALERT_POOL_JOIN_FAILS,
    ALERT_NAMESPACE_FULL,
    ALERT_START_FAILS,
    ALERT_CRASH_LOOP,
    ALERT_CALLS_FAIL,
    ALERT_INSTANCE_UNHEALTHY,
    ALERT_SNAPSHOT_FAILS,
    ALERT_RELEASE_ROLLED_BACK,
    ALERT_NEVER_FITS,
    ALERT_CALLS_TIME_OUT,
    ALERT_NO_ROOM,
    ALERT_MINIMUMS_BLOCK,
    ALERT_POOL_AT_MAX,
    ALERT_POOL_OUTDATED,
    ALERT_POOL_MACHINES_UNKNOWN,
    ALERT_STARTS_REFUSED,
    ALERT_GPU_UNHEALTHY,
    ALERT_GPU_DIRTY,
    ALERT_VULN_OVERDUE,
    ALERT_VULN_DUE_SOON,
    ALERT_VULN_SCAN_OLD,
    ALERT_DEAD_LETTERS,
    ALERT_EXERCISE_FAILED,
    ALERT_EXERCISE_OVERDUE,
    ALERT_REVIEW_OVERDUE,
    ALERT_VOLUMES_UNBOUNDED,
    ALERT_WORK_HELD,
    ALERT_POOL_PAUSED,
    ALERT_DRAIN_WAITS,
    ALERT_UPGRADE_OPEN,
    ALERT_KINDS
};

enum {
    /* Shared among namespaces (share.h). Further alerts are only counted. */
    ALERTS_OF_KIND_MAX = 256,
    ALERT_TEXT_BYTES = 512,
    ALERT_COMMAND_BYTES = 128,
};

/* What a pass looks at, one after the other. */
enum alerts_stage {
    ALERTS_AT_REST,
    ALERTS_AT_NODES,
    ALERTS_AT_FUNCTIONS,
    ALERTS_AT_JOBS,
};

struct alert_share;

/* All zeros: none, and no pass is under way. */
struct alerts {
    struct alert *of_kind[ALERT_KINDS];      /* by object, the oldest first */
    struct alert_share *shares[ALERT_KINDS]; /* how many each namespace has */
    uint64_t more[ALERT_KINDS];              /* what this pass found beyond the limit */
    uint64_t pass;
    enum alerts_stage stage;
    char next[NAME_BYTES_MAX + 1]; /* where the stage goes on; "": at its beginning */
    uint64_t due_us;               /* of the next slice */
};

/* What a check has found. */
struct alert_found {
    enum alert_kind kind;
    const char *object; /* a node, a function, a namespace, a scheduler, or "cluster" */
    uint64_t since_us;  /* 0: since a pass first found it */
    uint64_t count;     /* of devices, starts or invocations; 0 is taken as 1 */
    /* The command that ends it, or that shows what would: command, the object, then options, or
     * command alone where options is NULL. */
    const char *command, *options;
    /* whose share of the alerts it takes; NULL: that of the object's namespace */
    const char *scope;
};

struct alert {
    char object[NAME_BYTES_MAX + 1];
    bool of_function;
    bool announced; /* to core_env.alert_changed */
    uint64_t pass;  /* the last that found it */
    uint64_t since_us, since_ms;
    uint64_t count;
    char text[ALERT_TEXT_BYTES];
    char command[ALERT_COMMAND_BYTES];
    char taken_by[NAME_BYTES_MAX + 1]; /* "": nobody */
    uint64_t taken_ms;
    struct alert_share *share;
    UT_hash_handle hh;
};

/* For the checks: it is wrong now. The format gives the text. */
void alert_raise(struct core *c, struct core_time now, const struct alert_found *found,
                 const char *format, ...) __attribute__((format(printf, 4, 5)));

/* Tells the environment which alerts the finished pass has begun or ended. Call it before the
 * sweep. */
void alerts_announce(struct core *c, struct core_time now);
/* Forgets all, as whoever stops leading does. */
void alerts_clear(struct core *c);
/* How many alerts of the kind are shown, as the last pass found them. */
uint64_t alerts_firing(const struct core *c, enum alert_kind kind, struct core_time now);
const char *alert_kind_name(enum alert_kind kind);
/* The namespace whose share the alert takes. */
const char *alert_namespace(const struct alert *a);
/* Whether an alert that began at since_us is shown by now. */
bool alert_has_lasted(enum alert_kind kind, uint64_t since_us, struct core_time now);
/* NULL: the last pass found no such alert. */
struct alert *alert_find(const struct alerts *s, enum alert_kind kind, const char *object);
/* Forgets what the current pass has not found. */
void alerts_sweep(struct alerts *s);
/* id: KIND/OBJECT. NULL: no such alert is shown. */
struct alert *alert_find_shown(const struct alerts *s, const char *id, struct core_time now);

#endif
