/* What has happened to the cluster, to each namespace, function and node: a series of steps
 * (series.h), and a function's failed calls (failures.h).
 *
 *     usage.c, usage_levels.c -> a meter's open step -> closed: here -> copied to the followers
 *
 * Every scheduler holds this in memory, outside the log, and saves it in a file of its own. Backups
 * do not have it. A subject's activity is deleted with the subject. */
#ifndef SCHEDULER_CORE_STATS_ACTIVITY_H
#define SCHEDULER_CORE_STATS_ACTIVITY_H

#include "common/share_table.h"
#include "scheduler/core/base/parts.h"
#include "scheduler/core/stats/counted_calls.h"
#include "scheduler/core/stats/failures.h"
#include "scheduler/core/stats/series.h"

/* These numbers are sent to other schedulers. */
enum activity_kind {
    ACTIVITY_CLUSTER, /* its name is empty */
    ACTIVITY_NAMESPACE,
    ACTIVITY_FUNCTION,
    ACTIVITY_NODE,
    ACTIVITY_KINDS,
};

enum { ACTIVITIES_MAX = 65536 }; /* more than a catalog has subjects */

struct activity {
    struct activity_key {
        uint32_t kind;
        struct name name;
    } key;
    /* The catalog's time when this began. It tells the subject from an earlier one of its name. */
    uint64_t born_ms;
    struct series series;
    struct failures failures;
    UT_hash_handle hh;
};

/* All zeros: nothing is recorded. */
struct activities {
    struct activity *all;
    struct failure_shares failure_shares;
    struct counted_calls counted;
    struct activity *sweep_next;
    uint64_t sweep_due_us;
    struct activity *save_next;       /* of core_activity_save, like the next */
    struct share_table saved_buckets; /* the bytes of the series that have kept their buckets */
    struct activity_feed *feed;       /* activity_copies.c; NULL: no follower gets copies */
};

void activities_close(struct core *c);
/* Drops expired failures and the activities of deleted subjects, a slice at a time. */
void activities_tick(struct core *c, struct core_time now);
/* Follows a command that was applied. */
void activities_applied(struct core *c, const struct command *cmd);

/* NULL: nothing is recorded. The result is borrowed until the next event. */
struct activity *activity_find(const struct core *c, enum activity_kind kind, const char *name);
/* For the leader: finds or begins it. NULL: there is no such subject, or no memory. */
struct activity *activity_get(struct core *c, enum activity_kind kind, const char *name);
/* For a follower: the same for a subject that its catalog may not have yet. */
struct activity *activity_get_born(struct core *c, enum activity_kind kind, const char *name,
                                   uint64_t born_ms);

#endif
