#include "scheduler/core/model/alerts.h"

#include "common/mem.h"
#include "common/share.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/function_alerts.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

/* patience_s: what has lasted less is part of a cluster's ordinary life, and is not shown. */
static const struct {
    const char *name;
    uint32_t patience_s;
} kinds[ALERT_KINDS] = {
    [ALERT_ISOLATION_BREACH] = {"isolation_breach", 0},
    [ALERT_KEPT_TOO_LONG] = {"kept_too_long", 0},
    [ALERT_EMERGENCY] = {"emergency", 0},
    [ALERT_ACCESS_LOWERED] = {"access_lowered", 0},
    [ALERT_PRIVATE_OPENED] = {"private_opened", 0},
    [ALERT_ISOLATION_UNMET] = {"isolation_unmet", 0},
    [ALERT_NO_CLUSTER_KEY] = {"no_cluster_key", 0},
    [ALERT_NODE_UNENCRYPTED] = {"node_unencrypted", 10},
    [ALERT_SCHEDULER_UNENCRYPTED] = {"scheduler_unencrypted", 60},
    [ALERT_FOREIGN_SCHEDULER] = {"foreign_scheduler", 0},
    [ALERT_FOREIGN_NODE] = {"foreign_node", 0},
    [ALERT_NODE_CLONED] = {"node_cloned", 0},
    [ALERT_WRONG_ARCHITECTURE] = {"wrong_architecture", 0},
    [ALERT_SCHEDULER_AWAY] = {"scheduler_away", 30},
    [ALERT_DATA_LOST] = {"data_lost", 0},
    [ALERT_DISK_LOW] = {"disk_low", 0},
    [ALERT_SCHEDULER_INCOMPLETE] = {"scheduler_incomplete", 60},
    [ALERT_LEADER_FULL] = {"leader_full", 0},
    [ALERT_OUTPUTS_BLOCKED] = {"outputs_blocked", 10},
    [ALERT_AUDIT_UNWRITTEN] = {"audit_unwritten", 0},
    [ALERT_AUDIT_FILLS_DISK] = {"audit_fills_disk", 0},
    [ALERT_BACKUP_OVERDUE] = {"backup_overdue", 0},
    [ALERT_BACKUP_FAILS] = {"backup_fails", 0},
    [ALERT_BACKUP_VERSIONS_KEPT] = {"backup_versions_kept", 0},
    [ALERT_WEBHOOK_FAILS] = {"webhook_fails", 30},
    [ALERT_WEBHOOK_PAUSED] = {"webhook_paused", 0},
    [ALERT_NO_REDUNDANCY] = {"no_redundancy", 10},
    [ALERT_CERTIFICATE_EXPIRES] = {"certificate_expires", 0},
    [ALERT_CREDENTIAL_EXPIRES] = {"credential_expires", 0},
    [ALERT_CLOCK_APART] = {"clock_apart", 0},
    [ALERT_GATEWAY_LOST] = {"gateway_lost", 45},
    [ALERT_NODE_LOST] = {"node_lost", 0},
    [ALERT_NODE_UNUSABLE] = {"node_unusable", 0},
    [ALERT_GATEWAY_UNREACHABLE] = {"gateway_unreachable", 60},
    [ALERT_URL_UNAVAILABLE] = {"url_unavailable", 5},
    [ALERT_CERTIFICATE_MISSING] = {"certificate_missing", 60},
    [ALERT_EGRESS_BLOCKED] = {"egress_blocked", 0},
    [ALERT_VOLUMES_UNAVAILABLE] = {"volumes_unavailable", 10},
    [ALERT_VOLUMES_FULL] = {"volumes_full", 0},
    [ALERT_POOL_NO_RUNNER] = {"pool_no_runner", 60},
    [ALERT_POOL_PROVIDER_FAILS] = {"pool_provider_fails", 0},
    [ALERT_POOL_JOIN_FAILS] = {"pool_join_fails", 0},
    [ALERT_NAMESPACE_FULL] = {"namespace_full", 0},
    [ALERT_START_FAILS] = {"start_fails", 0},
    [ALERT_CRASH_LOOP] = {"crash_loop", 0},
    [ALERT_CALLS_FAIL] = {"calls_fail", 0},
    [ALERT_INSTANCE_UNHEALTHY] = {"instance_unhealthy", 0},
    [ALERT_SNAPSHOT_FAILS] = {"snapshot_fails", 0},
    [ALERT_RELEASE_ROLLED_BACK] = {"release_rolled_back", 0},
    [ALERT_NEVER_FITS] = {"never_fits", 0},
    [ALERT_CALLS_TIME_OUT] = {"calls_time_out", 0},
    [ALERT_NO_ROOM] = {"no_room", 30},
    [ALERT_MINIMUMS_BLOCK] = {"minimums_block", 30},
    [ALERT_POOL_AT_MAX] = {"pool_at_max", 60},
    [ALERT_POOL_OUTDATED] = {"pool_outdated", 0},
    [ALERT_POOL_MACHINES_UNKNOWN] = {"pool_machines_unknown", 60},
    [ALERT_STARTS_REFUSED] = {"starts_refused", 30},
    [ALERT_GPU_UNHEALTHY] = {"gpu_unhealthy", 0},
    [ALERT_GPU_DIRTY] = {"gpu_dirty", 60},
    [ALERT_VULN_OVERDUE] = {"vuln_overdue", 0},
    [ALERT_VULN_DUE_SOON] = {"vuln_due_soon", 0},
    [ALERT_VULN_SCAN_OLD] = {"vuln_scan_old", 0},
    [ALERT_DEAD_LETTERS] = {"dead_letters", 0},
    [ALERT_EXERCISE_FAILED] = {"exercise_failed", 0},
    [ALERT_EXERCISE_OVERDUE] = {"exercise_overdue", 0},
    [ALERT_REVIEW_OVERDUE] = {"review_overdue", 0},
    [ALERT_VOLUMES_UNBOUNDED] = {"volumes_unbounded", 0},
    [ALERT_WORK_HELD] = {"work_held", 0},
    [ALERT_POOL_PAUSED] = {"pool_paused", 0},
    [ALERT_DRAIN_WAITS] = {"drain_waits", 60},
    [ALERT_UPGRADE_OPEN] = {"upgrade_open", 0},
};

/* The alerts of one kind and namespace. Nodes and the cluster count as the namespace default. */
struct alert_share {
    struct name space;
    uint32_t count;
    UT_hash_handle hh;
};

/* ---- The table ---- */

bool alert_has_lasted(enum alert_kind kind, uint64_t since_us, struct core_time now)
{
    return now.mono_us - since_us >= kinds[kind].patience_s * UINT64_C(1000000);
}

struct alert *alert_find(const struct alerts *s, enum alert_kind kind, const char *object)
{
    struct alert *a;
    HASH_FIND_STR(s->of_kind[kind], object, a);
    return a;
}

/* Counts another alert. NULL: the namespace has its share. Its first alert always fits. */
static struct alert_share *share_take(struct alerts *s, const struct alert_found *found)
{
    struct name space;
    struct alert_share *share;
    qname_namespace(found->object, &space);
    if (found->scope != nullptr) {
        (void)snprintf(space.text, sizeof space.text, "%.*s", (int)strcspn(found->scope, "/"),
                       found->scope);
    }
    HASH_FIND_STR(s->shares[found->kind], space.text, share);
    if (share == nullptr) {
        share = mem_must(mem_zalloc(1, sizeof *share));
        share->space = space;
        HASH_ADD_STR(s->shares[found->kind], space.text, share);
    }
    const struct share_use use = {share->count + 1, HASH_COUNT(s->of_kind[found->kind]) + 1};
    if (share->count > 0 && !share_fits(use, ALERTS_OF_KIND_MAX)) {
        return nullptr;
    }
    share->count++;
    return share;
}

static void alert_remove(struct alerts *s, size_t kind, struct alert *a)
{
    if (--a->share->count == 0) {
        HASH_DEL(s->shares[kind], a->share);
        mem_free(a->share);
    }
    HASH_DEL(s->of_kind[kind], a);
    mem_free(a);
}

/* NULL: its namespace has all alerts of the kind that it may have. */
static struct alert *alert_add(struct alerts *s, struct core_time now,
                               const struct alert_found *found)
{
    struct alert_share *share = share_take(s, found);
    if (share == nullptr) {
        return nullptr;
    }
    struct alert *a = mem_must(mem_zalloc(1, sizeof *a));
    a->share = share;
    a->of_function = s->stage >= ALERTS_AT_FUNCTIONS && found->kind != ALERT_NAMESPACE_FULL &&
                     found->kind != ALERT_MINIMUMS_BLOCK;
    (void)snprintf(a->object, sizeof a->object, "%s", found->object);
    a->since_us = found->since_us != 0 ? found->since_us : now.mono_us;
    a->since_ms = now.unix_ms - (now.mono_us - a->since_us) / 1000;
    HASH_ADD_STR(s->of_kind[found->kind], object, a);
    return a;
}

void alert_raise(struct core *c, struct core_time now, const struct alert_found *found,
                 const char *format, ...)
{
    struct alerts *s = &c->alerts;
    if (found->since_us != 0 && !alert_has_lasted(found->kind, found->since_us, now)) {
        return;
    }
    struct alert *a = alert_find(s, found->kind, found->object);
    a = a != nullptr ? a : alert_add(s, now, found);
    if (a == nullptr) {
        s->more[found->kind]++;
        return;
    }
    a->pass = s->pass;
    a->count = found->count > 0 ? found->count : 1;
    if (found->options == nullptr) {
        (void)snprintf(a->command, sizeof a->command, "%s", found->command);
    } else {
        (void)snprintf(a->command, sizeof a->command, "%s %s%s", found->command, found->object,
                       found->options);
    }
    va_list args;
    va_start(args, format);
    (void)vsnprintf(a->text, sizeof a->text, format, args);
    va_end(args);
}

void alerts_sweep(struct alerts *s)
{
    for (size_t kind = 0; kind < ALERT_KINDS; kind++) {
        struct alert *a, *next;
        HASH_ITER(hh, s->of_kind[kind], a, next) {
            if (a->pass != s->pass) {
                alert_remove(s, kind, a);
            }
        }
    }
}

void alerts_announce(struct core *c, struct core_time now)
{
    for (enum alert_kind kind = 0; kind < ALERT_KINDS && c->env.alert_changed != nullptr; kind++) {
        for (struct alert *a = c->alerts.of_kind[kind]; a != nullptr; a = a->hh.next) {
            const bool fires =
                a->pass == c->alerts.pass && alert_has_lasted(kind, a->since_us, now);
            if (fires != a->announced) {
                a->announced = fires;
                c->env.alert_changed(c->env.data, fires, kinds[kind].name, a->object,
                                     a->of_function ? a->command : a->text);
            }
        }
    }
}

void alerts_clear(struct core *c)
{
    c->alerts.pass++;
    alerts_sweep(&c->alerts);
    c->alerts = (struct alerts){.stage = ALERTS_AT_REST};
}

/* ---- For people ---- */

static uint64_t shown_count(const struct alerts *s, enum alert_kind kind, struct core_time now)
{
    uint64_t count = 0;
    for (const struct alert *a = s->of_kind[kind]; a != nullptr; a = a->hh.next) {
        count += alert_has_lasted(kind, a->since_us, now);
    }
    return count;
}

uint64_t alerts_firing(const struct core *c, enum alert_kind kind, struct core_time now)
{
    uint64_t shown = shown_count(&c->alerts, kind, now);
    return shown > 0 ? shown + c->alerts.more[kind] : 0;
}

const char *alert_kind_name(enum alert_kind kind)
{
    return kinds[kind].name;
}

const char *alert_namespace(const struct alert *a)
{
    return a->share->space.text;
}

void function_alerts_each(const struct core *c, struct core_time now,
                          void (*fn)(void *data, const char *function, const char *kind),
                          void *data)
{
    for (enum alert_kind kind = 0; kind < ALERT_KINDS; kind++) {
        for (const struct alert *a = c->alerts.of_kind[kind]; a != nullptr; a = a->hh.next) {
            if (a->of_function && alert_has_lasted(kind, a->since_us, now)) {
                fn(data, a->object, kinds[kind].name);
            }
        }
    }
}

struct alert *alert_find_shown(const struct alerts *s, const char *id, struct core_time now)
{
    for (enum alert_kind kind = 0; kind < ALERT_KINDS; kind++) {
        size_t size = strlen(kinds[kind].name);
        if (strncmp(id, kinds[kind].name, size) == 0 && id[size] == '/') {
            struct alert *a = alert_find(s, kind, id + size + 1);
            return a != nullptr && alert_has_lasted(kind, a->since_us, now) ? a : nullptr;
        }
    }
    return nullptr;
}
