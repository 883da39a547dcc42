#include "scheduler/core/alert_checks.h"

#include "proto/node_checks.h"
#include "scheduler/core/access/access_alerts.h"
#include "scheduler/core/access/expiry_alerts.h"
#include "scheduler/core/access/gateway_members.h"
#include "scheduler/core/access/gateways.h"
#include "scheduler/core/actions/domain_requests.h"
#include "scheduler/core/actions/vuln_requests.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/memory_room.h"
#include "scheduler/core/cluster/exercise_runs.h"
#include "scheduler/core/cluster/namespace_usage.h"
#include "scheduler/core/cluster/webhook_posts.h"
#include "scheduler/core/health/restore_health.h"
#include "scheduler/core/invocations/schedules.h"
#include "scheduler/core/invocations/unstored.h"
#include "scheduler/core/invocations/work_bounds.h"
#include "scheduler/core/minimum_alerts.h"
#include "scheduler/core/model/alerts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/nodes/conflicts.h"
#include "scheduler/core/nodes/node_disks.h"
#include "scheduler/core/nodes/volume_alerts.h"
#include "scheduler/core/pools/pool_rounds.h"
#include "scheduler/core/releases/release_runs.h"
#include "scheduler/core/scaling/demand.h"
#include "scheduler/state/access_holders.h"
#include "scheduler/state/isolation_policy.h"
#include "scheduler/state/pools.h"
#include "scheduler/state/settings.h"

#define CLUSTER "cluster"

/* Refusals are over once no start has been tried for so long after one was allowed. */
enum { REFUSALS_OVER_US = 10000000 };

static const char *plural(uint64_t count)
{
    return count == 1 ? "" : "s";
}

/* ---- The cluster ---- */

static void check_members(struct core *c, struct core_time now)
{
    for (size_t i = 0; i < c->upgrade.count; i++) {
        const struct upgrade_member *m = &c->upgrade.members[i];
        const struct alert_found away = {
            .kind = ALERT_SCHEDULER_AWAY, .object = m->name, .command = "skep cluster status"};
        if (!m->connected) {
            alert_raise(c, now, &away, "the leader has no connection to this scheduler");
        }
    }
    struct core_upgrade u;
    core_upgrade(c, now, &u);
    const struct alert_found open = {
        .kind = ALERT_UPGRADE_OPEN, .object = CLUSTER, .command = "skep cluster finalize"};
    if (u.possible > u.version && !c->upgrade.founding) {
        alert_raise(c, now, &open, "cluster version %u, %u is possible: %s", u.version, u.possible,
                    u.why);
    }
}

static void check_clock(struct core *c, struct core_time now)
{
    const struct core_clock *k = &c->clock;
    const struct alert_found apart = {.kind = ALERT_CLOCK_APART,
                                      .object = CLUSTER,
                                      .since_us = k->doubt_us,
                                      .command = "skep why cluster"};
    if (k->told && !k->followed) {
        alert_raise(
            c, now, &apart, "%s",
            k->refused ? "the leader's clock is ahead of most nodes' clocks and is ignored"
            : k->unconfirmed
                ? "the leader's clock is ahead of cluster time, and too few nodes confirm it, "
                  "so results, schedules and retention are late; correct the clock, or start or "
                  "remove the missing nodes (after 44 days: skep cluster up)"
            : k->slow
                ? "cluster time is ahead of the clocks and runs at half speed until they catch up"
                : "the leader's clock is behind cluster time and is ignored");
    }
}

static void emergency_raise(struct core *c, struct core_time now, const char *user,
                            const char *reason)
{
    const struct alert_found found = {
        .kind = ALERT_EMERGENCY, .object = user, .command = "skep access list", .options = ""};
    alert_raise(c, now, &found, "used break-glass access and is root for an hour: %s", reason);
}

static void check_access(struct core *c, struct core_time now)
{
    const struct access *a = &c->catalog.access;
    const uint64_t now_ms = core_rights_ms(c, now);
    /* Before version 10, the binding is the only record of an emergency. */
    for (const struct access_binding *b = a->of_cluster; b != nullptr; b = b->cluster_next) {
        if (b->until_ms > now_ms && strcmp(b->by, ACCESS_BY_EMERGENCY) == 0) {
            emergency_raise(c, now, b->user->name, b->reason);
        }
    }
    const bool recent = now_ms < a->emergency_ms + ACCESS_EMERGENCY_MS;
    for (const struct access_user *u = a->users; u != nullptr && recent; u = u->hh.next) {
        if (access_in_emergency(u, now_ms)) {
            emergency_raise(c, now, u->name, u->emergency_reason);
        }
    }
    const struct alert_found lowered = {
        .kind = ALERT_ACCESS_LOWERED, .object = CLUSTER, .command = "skep access mode enforce"};
    if (a->lowered_ms != 0) {
        alert_raise(
            c, now, &lowered,
            "access control was lowered from enforce to %s: every certificate has all permissions",
            access_mode_name(a->mode));
    }
}

void alert_check_cluster(struct core *c, struct core_time now)
{
    const char *hold = durable_hold(c);
    const struct alert_found held = {.kind = ALERT_WORK_HELD,
                                     .object = CLUSTER,
                                     .command = "skep setting set " HOLD_SETTING " \"\""};
    if (hold != nullptr) {
        alert_raise(c, now, &held, "durable work and schedules are held: %s", hold);
    }
    const struct alert_found full = {
        .kind = ALERT_LEADER_FULL, .object = CLUSTER, .command = "skep function list"};
    if (!memory_has_room(c, SPAWN_INLINE_BYTES_MAX)) {
        alert_raise(
            c, now, &full,
            "durable invocations fill their share of the leader's memory: spawns are refused");
    }
    unstored_alert(c, now);
    gateways_alert(c, now);
    gateway_members_alert(c, now);
    webhook_posts_alert(c, now);
    function_ports_alert(c, now);
    check_access(c, now);
    access_alerts_raise(c, now);
    expiry_alerts_raise(c, now);
    encryption_alert(c, now);
    audit_alert(c, now);
    namespace_usage_alert(c, now);
    check_members(c, now);
    member_health_alert(c, now);
    check_clock(c, now);
    conflicts_alert(c, now);
    retention_watch_alert(c, now);
    recovery_watch_alert(c, now);
    pool_alerts_raise(c, now);
    exercise_alerts(c, now);
    vuln_alerts(c, now);
    certificate_alerts(c, now);
}

/* ---- Nodes ---- */

static void check_gpus(struct core *c, struct core_time now, const struct node *n)
{
    struct alert_found unwell = {
        .kind = ALERT_GPU_UNHEALTHY, .object = n->name, .command = "skep node show", .options = ""};
    struct alert_found dirty = unwell;
    const struct gpu_report *first_unwell = nullptr, *first_dirty = nullptr;
    if (n->gpu.state == GPU_STATE_FAILING || n->gpu.state == GPU_STATE_SILENT) {
        unwell.count = n->gpu.gpus_count;
        alert_raise(c, now, &unwell, "the driver is %s: %s", gpu_state_name(n->gpu.state),
                    n->gpu.why);
        return;
    }
    dirty.kind = ALERT_GPU_DIRTY;
    for (size_t i = 0; i < n->gpu.gpus_count; i++) {
        const struct gpu_report *g = &n->gpu.gpus[i];
        if (g->health != GPU_HEALTH_OK) {
            first_unwell = unwell.count++ == 0 ? g : first_unwell;
        } else if (g->dirty[0] != '\0' && strcmp(g->dirty, NODE_CHECKS_CUDA_PENDING) != 0) {
            first_dirty = dirty.count++ == 0 ? g : first_dirty;
        }
    }
    if (first_unwell != nullptr) {
        alert_raise(c, now, &unwell, "GPU %s is %s: %s%s%s", first_unwell->uuid,
                    gpu_health_name(first_unwell->health), first_unwell->why,
                    first_unwell->fix[0] != '\0' ? "; fix: " : "", first_unwell->fix);
    }
    if (first_dirty != nullptr) {
        alert_raise(c, now, &dirty, "GPU %s stays dirty: %s", first_dirty->uuid,
                    first_dirty->dirty);
    }
}

/* n NULL: its agent has not connected to this scheduler. Whoever drains a node means it to go. */
static void check_lost(struct core *c, struct core_time now, const struct catalog_node *known,
                       const struct node *n)
{
    const struct alert_found lost = {.kind = ALERT_NODE_LOST,
                                     .object = known->name,
                                     .since_us = n != nullptr ? n->seen_us : 0,
                                     .command = "skep node remove",
                                     .options = ""};
    uint64_t heard_by_us = c->settle_until_us + c->config.lease_ms * UINT64_C(1000);
    bool is_lost = n != nullptr ? n->lost : now.mono_us >= heard_by_us;
    if (is_lost && known->mode != NODE_MODE_DRAINING) {
        alert_raise(c, now, &lost,
                    "its agent does not respond: restart it (after 44 days: skep cluster up), or "
                    "remove the node");
    }
}

static bool runs_egress(const struct node *n)
{
    const struct instance *i = n->instances;
    while (i != nullptr &&
           (i->function->current == nullptr || i->function->current->spec.egress_count == 0)) {
        i = i->node_next;
    }
    return i != nullptr;
}

void alert_check_node(struct core *c, struct core_time now, const struct catalog_node *known)
{
    const struct node *n = node_find(c, known->name);
    check_lost(c, now, known, n);
    if (n == nullptr) {
        return;
    }
    encryption_alert_node(c, now, n);
    node_disks_alert(c, now, n);
    const struct gateway *g = gateway_routes_missing(c, n);
    if (g != nullptr) {
        const struct alert_found unreachable = {.kind = ALERT_GATEWAY_UNREACHABLE,
                                                .object = n->name,
                                                .command = "skep node show",
                                                .options = ""};
        alert_raise(c, now, &unreachable,
                    "it cannot connect to skep-web %s at %s, so their requests depend on the "
                    "leader; open that port, or set advertise in web.yaml",
                    g->name.text, g->said.router);
    }
    if (node_ready(n) && n->egress_why[0] != '\0' && runs_egress(n)) {
        const struct alert_found blocked = {.kind = ALERT_EGRESS_BLOCKED,
                                            .object = n->name,
                                            .command = "skep node show",
                                            .options = ""};
        alert_raise(c, now, &blocked, "%s", n->egress_why);
    }
    volume_alerts_raise(c, now, n);
    if (node_ready(n) && node_cells_fail(n)) {
        const struct alert_found unusable = {.kind = ALERT_NODE_UNUSABLE,
                                             .object = n->name,
                                             .command = "skep node show",
                                             .options = ""};
        alert_raise(c, now, &unusable, "%s", n->no_cells);
    }
    if (n->isolation.failed[0] != '\0') {
        const struct alert_found breach = {.kind = ALERT_ISOLATION_BREACH,
                                           .object = n->name,
                                           .command = "skep isolation run",
                                           .options = ""};
        alert_raise(c, now, &breach, "isolation check %s failed: repair the node, then check again",
                    n->isolation.failed);
    }
    /* A pool's drain waits for long invocations as a matter of course. */
    const struct catalog_machine *m = catalog_machine_find(&c->catalog, n->name);
    const bool routine = m != nullptr && m->state == MACHINE_LEAVING && !m->pool->deleting;
    if (n->drain.on && n->instances_count > 0 && !routine) {
        const struct alert_found waits = {.kind = ALERT_DRAIN_WAITS,
                                          .object = n->name,
                                          .since_us = n->drain.since_us,
                                          .count = n->instances_count,
                                          .command = "skep node drain",
                                          .options = " --now"};
        alert_raise(c, now, &waits, "the drain waits for %llu instance%s",
                    (unsigned long long)waits.count, plural(waits.count));
    }
    if (n->gpu_said) {
        check_gpus(c, now, n);
    }
}

/* ---- Functions ---- */

enum { QUEUE_TIMEOUTS_ALERT = 3 }; /* Fewer may be one impatient caller during a cold start. */

static void check_starts(struct core *c, struct core_time now, const struct function_state *f)
{
    char text[REASON_BYTES_MAX];
    if (trial_fails(c, now, f)) {
        bool stays = !trial_suggests_rollback(c, f);
        struct trial_withheld w = {.why = ""};
        bool withheld = trial_withheld(c, f, &w);
        const struct alert_found fails = {.kind = ALERT_START_FAILS,
                                          .object = f->name,
                                          .count = f->trial.failed_count,
                                          .command = withheld ? w.command
                                                     : stays  ? "skep logs"
                                                              : "skep function rollback",
                                          .options = withheld ? nullptr : ""};
        trial_verdict(c, f, text);
        alert_raise(c, now, &fails, "%s%s%s: %s", w.why, withheld ? "; " : "", text,
                    f->trial.words);
    }
    if (crash_loop_explain(now, f, text)) {
        const struct alert_found loop = {.kind = ALERT_CRASH_LOOP,
                                         .object = f->name,
                                         .count = f->side->crash_loop.crashes,
                                         .command = "skep logs",
                                         .options = ""};
        alert_raise(c, now, &loop, "%s", text);
    }
    if (f->side->refused > 0 && now.mono_us < f->side->backoff_until_us + REFUSALS_OVER_US) {
        const struct alert_found refused = {.kind = ALERT_STARTS_REFUSED,
                                            .object = f->name,
                                            .since_us = f->side->refused_us,
                                            .count = f->side->refused,
                                            .command = "skep why",
                                            .options = ""};
        alert_raise(c, now, &refused, "agents refuse to start it; the last refusal was %s",
                    f->side->refused_why);
    }
}

static void check_timeouts(struct core *c, struct core_time now, const struct function_state *f)
{
    const struct queue_timeouts *t = &f->timeouts;
    if (t->count >= QUEUE_TIMEOUTS_ALERT && now.mono_us - t->last_us < QUEUE_TIMEOUTS_US) {
        const struct alert_found found = {.kind = ALERT_CALLS_TIME_OUT,
                                          .object = f->name,
                                          .since_us = t->first_us,
                                          .count = t->count,
                                          .command = "skep why",
                                          .options = ""};
        alert_raise(c, now, &found, "%llu calls timed out while they waited for an instance",
                    (unsigned long long)t->count);
    }
}

static void check_failures(struct core *c, struct core_time now, const struct function_state *f)
{
    struct calls_verdict v;
    if (failing_calls_explain(c, now, f, &v)) {
        const struct alert_found found = {
            .kind = ALERT_CALLS_FAIL, .object = f->name, .count = v.failures, .command = v.command};
        alert_raise(c, now, &found, "%s", v.text);
    }
    char text[REASON_BYTES_MAX];
    if (instance_health_alert(now, f, text)) {
        const struct alert_found found = {.kind = ALERT_INSTANCE_UNHEALTHY,
                                          .object = f->name,
                                          .command = "skep logs",
                                          .options = ""};
        alert_raise(c, now, &found, "%s", text);
    }
    if (restore_health_alert(c, f, text)) {
        const struct alert_found found = {.kind = ALERT_SNAPSHOT_FAILS,
                                          .object = f->name,
                                          .command = "skep snapshot why",
                                          .options = ""};
        alert_raise(c, now, &found, "%s", text);
    }
}

static void check_isolation(struct core *c, struct core_time now, const struct function_state *f)
{
    struct errmsg why;
    if (!status_is_ok(isolation_deployer_check(&c->catalog, f->current, &why))) {
        const struct alert_found found = {.kind = ALERT_ISOLATION_UNMET,
                                          .object = f->name,
                                          .command = "skep function history",
                                          .options = ""};
        alert_raise(c, now, &found, "%s", why.text);
    }
}

void alert_check_function(struct core *c, struct core_time now, const struct function_state *f)
{
    work_bounds_alert(c, now, f);
    if (f->current == nullptr) {
        return;
    }
    check_isolation(c, now, f);
    check_starts(c, now, f);
    check_timeouts(c, now, f);
    check_failures(c, now, f);
    release_run_alert(c, now, f);
    minimum_alerts_raise(c, now, f);
    while (f != nullptr && !allocation_is_short(f)) {
        f = function_holds_next(f);
    }
    if (f != nullptr) {
        const struct alert_found pending = {.kind = f->obstacles.never ? ALERT_NEVER_FITS
                                                                       : ALERT_NO_ROOM,
                                            .object = f->name,
                                            .since_us = f->pending_us,
                                            .command = "skep why",
                                            .options = ""};
        alert_raise(c, now, &pending, "%s%s",
                    f->obstacles.quota ? "" : "no node fits an instance: ", f->pending_why);
    }
}

void alert_check_jobs(struct core *c, struct core_time now, const struct job_function *jobs)
{
    if (jobs->dead == jobs->dead_once) { /* Their callers get the errors. */
        return;
    }
    const struct catalog_function *f = catalog_function_find(&c->catalog, jobs->name);
    const bool deleted = f == nullptr;
    if (!deleted && f->lease.text[0] != '\0') { /* They go with the lease. */
        return;
    }
    const struct alert_found dead = {.kind = ALERT_DEAD_LETTERS,
                                     .object = jobs->name,
                                     .count = jobs->dead,
                                     .command = deleted ? "skep dead purge --function"
                                                        : "skep dead redrive --function",
                                     .options = ""};
    alert_raise(c, now, &dead, "%llu dead letter%s; see skep dead list %s",
                (unsigned long long)dead.count, plural(dead.count), jobs->name);
}
