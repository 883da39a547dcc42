#include "scheduler/core/cluster/recovery_watch.h"

#include "common/dates.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/alerts.h"
#include "scheduler/state/backup_spec.h"
#include "scheduler/state/settings.h"

#include <string.h>

#define CLUSTER "cluster"

enum {
    /* A backup is overdue after its interval and a grace period: the interval, within these. */
    GRACE_MS_MIN = 10 * 1000,
    GRACE_MS_MAX = 3600 * 1000,
    REDUNDANT_VOTERS = 3,
};

static uint64_t max_of(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* ---- Backups ---- */

void core_backups_report(struct core *c, struct core_time now, const struct backup_report *report)
{
    struct recovery_watch *w = &c->recovery;
    if (report->every_ms != 0 && w->report.every_ms == 0) {
        w->scheduled_ms = now.unix_ms;
    }
    /* A follower's state is also empty while it replays the log. */
    if (c->leader && catalog_is_empty(&c->catalog)) {
        w->empty_ms = now.unix_ms;
    }
    w->report = *report;
}

/* A time from a clock that was ahead must not postpone the alert. */
static uint64_t unless_future(uint64_t ms, struct core_time now)
{
    return ms <= now.unix_ms + SETTING_FUTURE_MS_MAX ? ms : 0;
}

static uint64_t stored_ms(const struct core *c)
{
    uint64_t ms = 0;
    (void)setting_backup_stored(catalog_setting_find(&c->catalog, BACKUP_STORED_SETTING, ""), &ms);
    return ms;
}

struct backup_times core_backup_times(const struct core *c, struct core_time now)
{
    const struct recovery_watch *w = &c->recovery;
    const struct backup_spec *spec = c->catalog.backup;
    uint64_t every_ms = w->report.every_ms;
    struct backup_times t = {.last_ms = max_of(unless_future(stored_ms(c), now),
                                               unless_future(w->report.newest_ms, now))};
    if (catalog_is_empty(&c->catalog)) {
        return t;
    }
    if (every_ms == 0) {
        t.deadline_ms = spec != nullptr && spec->origin == BACKUP_BY_RESTORE ? spec->since_ms : 0;
        return t;
    }
    uint64_t from_ms = max_of(t.last_ms, spec != nullptr ? unless_future(spec->since_ms, now) : 0);
    from_ms = max_of(from_ms != 0 ? from_ms : w->scheduled_ms, unless_future(w->empty_ms, now));
    uint64_t grace_ms = max_of(every_ms < GRACE_MS_MAX ? every_ms : GRACE_MS_MAX, GRACE_MS_MIN);
    t.deadline_ms = from_ms + every_ms + grace_ms;
    return t;
}

static bool schedule_is_missing(const struct core *c)
{
    const struct backup_report *r = &c->recovery.report;
    return r->production && r->every_ms == 0 && c->catalog.backup == nullptr &&
           !catalog_is_empty(&c->catalog);
}

static void check_backups(struct core *c, struct core_time now)
{
    const struct backup_report *r = &c->recovery.report;
    const struct backup_times t = core_backup_times(c, now);
    struct alert_found found = {
        .kind = ALERT_BACKUP_FAILS, .object = CLUSTER, .command = "skep backup schedule"};
    if (r->failure[0] != '\0') {
        alert_raise(c, now, &found, "%s", r->failure);
    }
    found.kind = ALERT_BACKUP_VERSIONS_KEPT;
    if (r->old_versions[0] != '\0') {
        alert_raise(c, now, &found, "%s", r->old_versions);
    }
    found.kind = ALERT_BACKUP_OVERDUE;
    if (schedule_is_missing(c)) {
        alert_raise(c, now, &found,
                    "the cluster has no backup schedule: run skep backup schedule TARGET");
    } else if (t.deadline_ms != 0 && r->every_ms == 0) {
        alert_raise(c, now, &found,
                    "backups to %.200s have not resumed since the restore: set the schedule "
                    "again",
                    c->catalog.backup->to);
    } else if (t.deadline_ms != 0 && now.unix_ms >= t.deadline_ms) {
        char every[UNIT_STRING_BYTES], last[DATE_STRING_BYTES] = "";
        unit_format(UNIT_DURATION, r->every_ms, every);
        if (t.last_ms != 0) {
            date_format(t.last_ms, last);
        }
        alert_raise(c, now, &found, "a backup is due every %s, and none was stored%s%s", every,
                    t.last_ms != 0 ? " since " : "", last);
    }
}

/* ---- Redundancy ---- */

void core_voters(struct core *c, uint32_t count)
{
    c->recovery.voters = count;
}

/* After `recover`, the catalog still lists the lost schedulers. A cluster that never had three
 * schedulers never had redundancy, so removing its second scheduler loses nothing. */
static uint32_t voters_expected(const struct catalog *k)
{
    const char *set = catalog_setting_find(k, SCHEDULERS_EXPECTED_SETTING, "");
    uint64_t count = 0;
    if (status_is_ok(unit_parse(UNIT_COUNT, set, strlen(set), &count, nullptr))) {
        return (uint32_t)count;
    }
    return (uint32_t)max_of(HASH_COUNT(k->schedulers),
                            k->schedulers_most >= REDUNDANT_VOTERS ? k->schedulers_most : 0);
}

static void check_redundancy(struct core *c, struct core_time now)
{
    uint32_t voters = c->recovery.voters, expected = voters_expected(&c->catalog);
    const struct alert_found found = {
        .kind = ALERT_NO_REDUNDANCY, .object = CLUSTER, .command = "skep cluster status"};
    if (voters > 0 && voters < REDUNDANT_VOTERS && voters < expected) {
        alert_raise(c, now, &found,
                    "only %u of %u expected schedulers vote%s, so a single failure stops the "
                    "cluster: add schedulers, or run skep setting set " SCHEDULERS_EXPECTED_SETTING
                    " %u",
                    voters, expected, voters == 1 ? "s" : "", voters);
    }
}

void recovery_watch_alert(struct core *c, struct core_time now)
{
    check_backups(c, now);
    check_redundancy(c, now);
}
