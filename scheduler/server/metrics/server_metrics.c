/* What a scheduler counts, for Prometheus: callbacks that read the counters where they are kept. */
#include "common/build_version.h"
#include "common/log.h"
#include "scheduler/payloads/payloads.h"
#include "scheduler/server/archive/audit_files.h"
#include "scheduler/server/archive/backups_internal.h"
#include "scheduler/server/archive/surveys.h"
#include "scheduler/server/base/server_internal.h"
#include "scheduler/server/metrics/vuln_metrics.h"
#include "scheduler/state/access_reviews.h"

#include <stdcountof.h>
#include <string.h>

enum {
    SOURCE_CORE,
    SOURCE_LINK,
    SOURCE_REPLICA,
    SOURCE_SERVER,
    SOURCE_BACKUPS,
    SOURCE_SURVEYS,
    SOURCE_PAYLOADS,
    SOURCE_AUDIT
};

/* One number and where it lives. */
struct stat_row {
    struct metric_def def;
    const char *label, *value; /* NULL: no label */
    int source;
    size_t offset;
    bool gauge;
};

#define CORE(field) SOURCE_CORE, offsetof(struct core_stats, field)
#define LINK(field) SOURCE_LINK, offsetof(struct link_stats, field)
#define REPLICA(field) SOURCE_REPLICA, offsetof(struct replica_status, field)
#define BACKUPS(field) SOURCE_BACKUPS, offsetof(struct backups, field)
#define SERVER(field) SOURCE_SERVER, offsetof(struct server, field)
#define PAYLOADS(field) SOURCE_PAYLOADS, offsetof(struct payloads_stats, field)
#define AUDIT(field) SOURCE_AUDIT, offsetof(struct audit_files_stats, field)
#define SURVEYS(field) SOURCE_SURVEYS, offsetof(struct survey_stats, field)
#define CALLS {"skep_calls_total", "Finished calls.", 1, nullptr, 0}, "outcome"
#define LINKS_REFUSED {"skep_link_refused_total", "Connections refused.", 1, nullptr, 0}, "reason"
#define MESSAGES_REFUSED                                                                           \
    {"skep_messages_refused_total", "Messages refused.", 1, nullptr, 0}, "reason"
#define INVOCATIONS                                                                                \
    {"skep_durable_ended_total", "Finished durable invocations.", 1, nullptr, 0}, "outcome"
#define ALERT_POSTS                                                                                \
    {"skep_webhook_posts_total", "Posts to the alert webhook.", 1, nullptr, 0}, "outcome"
#define HEARTBEATS                                                                                 \
    {"skep_webhook_heartbeats_total", "Posts to the heartbeat URL.", 1, nullptr, 0}, "outcome"
#define PLAIN(name, help) {name, help, 1, nullptr, 0}, nullptr, nullptr
#define SECONDS(name, help, parts) {name, help, parts, nullptr, 0}, nullptr, nullptr

static const struct stat_row rows[] = {
    {PLAIN("skep_calls_received_total", "Calls received."), CORE(calls), false},
    {CALLS, "ok", CORE(calls_ok), false},
    {CALLS, "failed", CORE(calls_failed), false},
    {CALLS, "timeout", CORE(calls_timeout), false},
    {CALLS, "limit", CORE(calls_limit), false},
    {CALLS, "crashed", CORE(calls_crashed), false},
    {CALLS, "unknown", CORE(calls_unknown), false},
    {PLAIN("skep_calls_assigned_total", "Calls for which a gateway asked for a slot."),
     CORE(calls_assigned), false},
    {PLAIN("skep_calls_tried_total", "Calls that a gateway sent to an agent without asking."),
     CORE(calls_tried), false},
    {PLAIN("skep_calls_requeued_total", "Calls requeued after an agent's refusal."),
     CORE(calls_requeued), false},
    {PLAIN("skep_instance_starts_total", "Instance starts requested."), CORE(cold_starts), false},
    {PLAIN("skep_instance_start_failures_total", "Instances that never became ready."),
     CORE(starts_failed), false},
    {PLAIN("skep_instance_starts_canceled_total",
           "Starts canceled because the queue emptied before their turn."),
     CORE(starts_canceled), false},
    {PLAIN("skep_instance_overbooking_evictions_total",
           "Instances evicted because the CPU of their node was overbooked."),
     CORE(instances_overbooked), false},
    {PLAIN("skep_instance_health_replacements_total",
           "Instances whose replacement began because their invocations or probes kept failing."),
     CORE(instances_unhealthy), false},
    {PLAIN("skep_instance_stops_total", "Instances stopped by autoscaling."),
     CORE(instances_stopped), false},
    {PLAIN("skep_streams_open", "Open calls and HTTP requests whose callers take items."),
     CORE(streams_open), true},
    {PLAIN("skep_stream_items_total", "Items of streams that were passed on."), CORE(stream_items),
     false},
    {PLAIN("skep_streams_broken_total", "Streams that broke off with an unknown outcome."),
     CORE(streams_broken), false},
    {PLAIN("skep_results_late_total", "Results that no caller awaited."), CORE(results_late),
     false},
    {PLAIN("skep_reports_stale_total", "Reports about unknown instances."), CORE(reports_stale),
     false},
    {PLAIN("skep_calls_queued", "Calls waiting for an instance."), CORE(queued), true},
    {PLAIN("skep_calls_running", "Running calls."), CORE(running), true},
    {PLAIN("skep_instances", "Instances in any state."), CORE(instances), true},
    {PLAIN("skep_instances_ready", "Ready instances."), CORE(instances_ready), true},
    {PLAIN("skep_nodes_ready", "Nodes that accept work."), CORE(nodes_ready), true},
    {PLAIN("skep_gateways", "Gateways that are members of the cluster."), CORE(gateways), true},
    {PLAIN("skep_gateways_ready", "Gateways that are connected to the leader."),
     CORE(gateways_ready), true},
    {ALERT_POSTS, "ok", CORE(alert_posts), false},
    {ALERT_POSTS, "failed", CORE(alert_posts_failed), false},
    {PLAIN("skep_webhook_queued", "Beginnings and ends of alerts that wait to be posted."),
     CORE(alerts_unposted), true},
    {HEARTBEATS, "ok", CORE(heartbeats), false},
    {HEARTBEATS, "failed", CORE(heartbeats_failed), false},
    {LINKS_REFUSED, "no_certificate", LINK(refused_no_certificate), false},
    {LINKS_REFUSED, "untrusted", LINK(refused_untrusted), false},
    {LINKS_REFUSED, "expired", LINK(refused_expired), false},
    {LINKS_REFUSED, "revoked", LINK(refused_revoked), false},
    {LINKS_REFUSED, "protocol", LINK(refused_protocol), false},
    {LINKS_REFUSED, "identity", LINK(refused_identity), false},
    {LINKS_REFUSED, "timeout", LINK(refused_timeout), false},
    {LINKS_REFUSED, "limit", LINK(refused_limit), false},
    {LINKS_REFUSED, "frame", LINK(refused_frame), false},
    {PLAIN("skep_link_accepted_total", "Connections accepted."), LINK(accepted), false},
    {PLAIN("skep_link_closed_total", "Connections closed."), LINK(closed), false},
    {PLAIN("skep_link_sent_bytes_total", "Bytes sent."), LINK(bytes_sent), false},
    {PLAIN("skep_link_received_bytes_total", "Bytes received."), LINK(bytes_received), false},
    {PLAIN("skep_link_connections", "Open connections."), LINK(connections), true},
    {PLAIN("skep_link_send_queue_bytes", "Bytes in send queues."), LINK(send_queue_bytes), true},
    {PLAIN("skep_responses_waiting_bytes", "Responses that wait for a slow connection."),
     SERVER(answers.bytes), true},
    {PLAIN("skep_responses_dropped_total", "Responses dropped at the limit of those that wait."),
     SERVER(answers_dropped), false},
    {MESSAGES_REFUSED, "role", SERVER(refused_role), false},
    {MESSAGES_REFUSED, "token", SERVER(refused_credential), false},
    {MESSAGES_REFUSED, "hello", SERVER(refused_hello), false},
    {MESSAGES_REFUSED, "malformed", SERVER(refused_malformed), false},
    {PLAIN("skep_spawns_received_total", "Spawns received."), CORE(spawns), false},
    {PLAIN("skep_spawns_limited_total", "Spawns refused by a limit."), CORE(spawns_limit), false},
    {INVOCATIONS, "done", CORE(jobs_done), false},
    {INVOCATIONS, "dead", CORE(jobs_dead), false},
    {INVOCATIONS, "canceled", CORE(jobs_canceled), false},
    {PLAIN("skep_durable_attempts_total", "Durable attempts started."), CORE(attempts_durable),
     false},
    {PLAIN("skep_durable_attempts_lost_total", "Attempts lost with their node."),
     CORE(attempts_lost), false},
    {PLAIN("skep_durable_attempts_preempted_total",
           "Attempts interrupted for a higher priority, by reclaim_after, or in a deadlock."),
     CORE(attempts_preempted), false},
    {PLAIN("skep_durable_attempts_canary_total",
           "Attempts that failed on a canary revision, and were retried without using up a retry."),
     CORE(attempts_canary_retried), false},
    {PLAIN("skep_releases_open", "Canary releases in progress."), CORE(releases_open), true},
    {PLAIN("skep_releases_promoted_total", "Canary releases that reached 100%."),
     CORE(releases_promoted), false},
    {PLAIN("skep_releases_rolled_back_total", "Canary releases that were rolled back or aborted."),
     CORE(releases_rolled_back), false},
    {PLAIN("skep_durable_results_late_total", "Attempt results that arrived after the first."),
     CORE(jobs_late), false},
    {PLAIN("skep_schedules_fired_total", "Invocations created by schedules."),
     CORE(schedules_fired), false},
    {PLAIN("skep_durable_held", "Stored durable invocations, including finished invocations."),
     CORE(jobs), true},
    {PLAIN("skep_durable_queued", "Unfinished durable invocations."), CORE(jobs_queued), true},
    {PLAIN("skep_durable_bytes", "Size of stored durable invocations."), CORE(jobs_bytes), true},
    {PLAIN("skep_work_held", "1 while work.hold pauses durable invocations and schedules."),
     CORE(work_held), true},
    {PLAIN("skep_chunks_bytes", "Size of the code and images on this scheduler."),
     SERVER(chunk_space.bytes), true},
    {PLAIN("skep_chunks_limit_bytes", "The value of limits.chunks."),
     SERVER(chunk_space.limit_bytes), true},
    {PLAIN("skep_chunks_reserved_bytes", "Space that unfinished uploads have reserved."),
     SERVER(chunk_space.reserved_bytes), true},
    {PLAIN("skep_chunks_available_bytes", "Space for uploads, within the limit and the disk."),
     SERVER(chunk_space.available_bytes), true},
    {PLAIN("skep_chunks_collected_bytes_total", "Size of the unreferenced chunks removed."),
     SERVER(collector.removed_bytes), false},
    {PLAIN("skep_chunks_message_bytes_total",
           "Size of the chunks received in messages instead of on lanes."),
     SERVER(chunk_space.message_bytes), false},
    {PLAIN("skep_payloads", "Payload files on this scheduler."), PAYLOADS(count), true},
    {PLAIN("skep_payloads_bytes", "Size of the payload files."), PAYLOADS(bytes), true},
    {PLAIN("skep_payloads_missing", "Referenced payloads missing on this scheduler."),
     PAYLOADS(missing), true},
    {PLAIN("skep_payloads_lost", "Referenced payloads that no scheduler has."),
     SERVER(storage.report.payloads_lost), true},
    {PLAIN("skep_chunks_missing", "Chunks of code and images missing on this scheduler."),
     SERVER(storage.report.chunks_missing), true},
    {PLAIN("skep_chunks_lost", "Chunks of code and images that no scheduler has."),
     SERVER(storage.report.chunks_lost), true},
    {PLAIN("skep_scheduler_disk_free_bytes", "Free space for this scheduler's data."),
     SERVER(storage.report.free_bytes), true},
    {PLAIN("skep_scheduler_disk_floor_bytes",
           "Free space below which code and payloads are refused."),
     SERVER(storage.report.floor_bytes), true},
    {PLAIN("skep_payloads_storing", "Payloads waiting for a quorum."), PAYLOADS(storing), true},
    {PLAIN("skep_payloads_storing_bytes", "Size of payloads waiting for a quorum."),
     PAYLOADS(storing_bytes), true},
    {PLAIN("skep_payloads_loading", "Messages waiting for their payload."), PAYLOADS(loading),
     true},
    {PLAIN("skep_payloads_stored_total", "Payloads stored on a quorum."), PAYLOADS(stored), false},
    {PLAIN("skep_payloads_refused_total", "Payloads that could not be stored."), PAYLOADS(refused),
     false},
    {PLAIN("skep_payloads_fetched_total", "Payloads fetched from other schedulers."),
     PAYLOADS(fetched), false},
    {PLAIN("skep_payloads_deleted_total", "Payloads deleted."), PAYLOADS(deleted), false},
    {PLAIN("skep_payloads_corrupt_total", "Corrupt payload files found."), PAYLOADS(corrupt),
     false},
    {PLAIN("skep_payloads_load_failures_total", "Messages whose payload no scheduler had."),
     PAYLOADS(load_failures), false},
    {PLAIN("skep_backups_made_total", "Manual and scheduled backups created."), BACKUPS(made),
     false},
    {PLAIN("skep_backup_failures_total", "Backups that could not be created."), BACKUPS(failed),
     false},
    {PLAIN("skep_backups_stored_total", "Scheduled backups stored."), BACKUPS(stored), false},
    {PLAIN("skep_backup_store_failures_total", "Failed steps of scheduled backups."),
     BACKUPS(store_failures), false},
    {PLAIN("skep_backups_removed_total", "Expired scheduled backups deleted."), BACKUPS(removed),
     false},
    {PLAIN("skep_backup_stored_time_seconds", "Unix time of this scheduler's last stored backup, "
                                              "excluding extra backups without invocations."),
     BACKUPS(stored_at_s), true},
    {PLAIN("skep_backup_last_time_seconds",
           "Unix time of the cluster's last scheduled backup; 0 on followers."),
     BACKUPS(last_s), true},
    {PLAIN("skep_backup_deadline_time_seconds",
           "Unix time from which a backup is overdue; 0 on followers, or if none is expected."),
     BACKUPS(deadline_s), true},
    {PLAIN("skep_backup_stored_bytes", "Size of the last stored backup and its new objects."),
     BACKUPS(stored_bytes), true},
    {PLAIN("skep_backup_stored_microseconds", "Duration of the last stored backup."),
     BACKUPS(stored_us), true},
    {SECONDS("skep_backup_stored_duration_seconds", "Duration of the last stored backup.", 1000000),
     BACKUPS(stored_us), true},
    {PLAIN("skep_audit_records", "Number of the newest audit record."), AUDIT(records), true},
    {PLAIN("skep_audit_unstored_bytes", "Size of audit records not yet in a quorum's files."),
     AUDIT(unstored_bytes), true},
    {PLAIN("skep_audit_records_missing", "Retained audit records missing on this scheduler."),
     AUDIT(missing), true},
    {PLAIN("skep_audit_files", "Audit files on this scheduler."), AUDIT(files), true},
    {PLAIN("skep_audit_day_bytes", "Estimated size of the last 24 hours' audit files."),
     AUDIT(day_bytes), true},
    {PLAIN("skep_audit_disk_free_bytes", "Free space for audit files."), AUDIT(free_bytes), true},
    {PLAIN("skep_audit_unwritable", "1 while the audit log is unwritable."), AUDIT(unwritable),
     true},
    {PLAIN("skep_audit_reads_refused_total", "Reads refused because auditing failed."),
     AUDIT(reads_refused), false},
    {PLAIN("skep_audit_files_fetched_total", "Audit files fetched from other schedulers."),
     AUDIT(fetched), false},
    {PLAIN("skep_audit_files_damaged_total", "Audit files found corrupt or missing."),
     AUDIT(damaged), false},
    {PLAIN("skep_audit_signed_time_seconds",
           "Unix time this scheduler last stored a signed audit head."),
     AUDIT(signed_at_s), true},
    {PLAIN("skep_audit_head_failures_total", "Failures to store a signed audit head."),
     AUDIT(head_failures), false},
    {PLAIN("skep_isolation_rounds_total", "Completed rounds of isolation checks."),
     CORE(isolation_rounds), false},
    {PLAIN("skep_isolation_not_run_total", "Isolation check rounds that could not run."),
     CORE(isolation_not_run), false},
    {PLAIN("skep_isolation_nodes_breached", "Nodes that failed their last isolation checks."),
     CORE(isolation_nodes_breached), true},
    {PLAIN("skep_retention_survey_time_seconds",
           "Unix start time of this leader's last retention scan."),
     SURVEYS(time_s), true},
    {PLAIN("skep_retention_found",
           "Locations where that scan found expired data or tracer records."),
     SURVEYS(found), true},
    {PLAIN("skep_retention_unknown", "Locations that scan could not inspect."), SURVEYS(unknown),
     true},
    {PLAIN("skep_certificate_expiry_time_seconds", "Unix time a certificate expires."),
     SERVER(own.not_after_s), true},
    {PLAIN("skep_cluster_version", "Active cluster version."), CORE(cluster_version), true},
    {PLAIN("skep_cluster_version_possible", "Highest cluster version that a scheduler supports."),
     CORE(cluster_version_possible), true},
    {PLAIN("skep_raft_term", "Current Raft term."), REPLICA(term), true},
    {PLAIN("skep_raft_commit_index", "Last committed log index."), REPLICA(commit_index), true},
    {PLAIN("skep_raft_applied_index", "Last applied log index."), REPLICA(applied_index), true},
    {PLAIN("skep_raft_last_index", "Last log index."), REPLICA(last_index), true},
    {PLAIN("skep_raft_snapshot_index", "Last log index in a Raft snapshot."),
     REPLICA(snapshot_index), true},
    {PLAIN("skep_raft_snapshot_bytes", "Size of the last Raft snapshot."), REPLICA(snapshot_bytes),
     true},
    {PLAIN("skep_raft_snapshot_milliseconds", "Time to write the last Raft snapshot."),
     REPLICA(snapshot_ms), true},
    {SECONDS("skep_raft_snapshot_duration_seconds", "Time to write the last Raft snapshot.", 1000),
     REPLICA(snapshot_ms), true},
    {PLAIN("skep_raft_dropped_total", "Incoming Raft messages dropped."), SERVER(raft_dropped),
     false},
};
enum { ROWS = countof(rows) };

/* The families' definitions must live as long as the process; a row names its server for the
 * callback. */
struct stat_handle {
    const struct server *server;
    const struct stat_row *row;
};

struct server_metrics {
    struct stat_handle handles[ROWS];
    /* Taken once for each print, since they look at all nodes and connections. */
    struct core_stats core;
    struct link_stats links;
};

static uint64_t at(const void *base, size_t offset)
{
    return *(const uint64_t *)(const void *)((const char *)base + offset);
}

static uint64_t read_row(void *data)
{
    const struct stat_handle *h = data;
    const struct server *s = h->server;
    if (h->row->source == SOURCE_CORE) {
        return at(&s->own_metrics->core, h->row->offset);
    }
    if (h->row->source == SOURCE_LINK) {
        return at(&s->own_metrics->links, h->row->offset);
    }
    if (h->row->source == SOURCE_REPLICA) {
        struct replica_status stats = replica_status(s->replica);
        return at(&stats, h->row->offset);
    }
    if (h->row->source == SOURCE_PAYLOADS) {
        struct payloads_stats stats = payloads_stats(s->payloads);
        return at(&stats, h->row->offset);
    }
    if (h->row->source == SOURCE_AUDIT) {
        struct audit_files_stats stats = audit_files_stats(s);
        return at(&stats, h->row->offset);
    }
    if (h->row->source == SOURCE_SURVEYS) {
        struct survey_stats stats = surveys_stats(s);
        return at(&stats, h->row->offset);
    }
    if (h->row->source == SOURCE_BACKUPS) {
        return at(s->backups, h->row->offset);
    }
    return at(s, h->row->offset);
}

static double read_gauge(void *data)
{
    const struct stat_handle *h = data;
    return (double)read_row(data) / (double)h->row->def.divisor;
}

static double read_leader(void *data)
{
    const struct server *s = data;
    return core_is_leader(s->core) ? 1 : 0;
}

static uint64_t read_count(void *count)
{
    return *(const uint64_t *)count;
}

static double read_overdue(void *data)
{
    struct server *s = data;
    return (double)access_reviews_overdue(core_catalog(s->core), server_now(s).unix_ms);
}

static void access_open(struct server *s)
{
    static const struct metric_def overdue = {"skep_access_reviews_overdue",
                                              "Bindings and API tokens whose review is overdue.", 1,
                                              nullptr, 0};
    static const struct metric_def denied = {
        "skep_access_denied_total", "Requests denied for a missing permission." /* by permission */,
        1, nullptr, 0};
    static const struct metric_def would = {
        "skep_access_would_deny_total",
        "Requests that mode enforce would deny." /* by permission */, 1, nullptr, 0};
    struct core_stats *stats = &s->own_metrics->core;
    metrics_gauge_callback(s->metrics, &overdue, METRIC_NO_LABELS, read_overdue, s);
    for (unsigned p = 0; p < PERMISSION_COUNT_; p++) {
        const struct metric_labels labels =
            METRIC_LABELS({"permission", permission_name((enum permission)p)});
        metrics_counter_callback(s->metrics, &denied, labels, read_count, &stats->access_denied[p]);
        metrics_counter_callback(s->metrics, &would, labels, read_count,
                                 &stats->access_would_deny[p]);
    }
}

struct status server_metrics_open(struct server *s, struct errmsg *msg)
{
    static const struct metric_def leader = {"skep_raft_leader", "1 on the leader.", 1, nullptr, 0};
    static const struct metric_def build = {
        "skep_build_info", "Always 1; the label names the daemon's build." /* by version */, 1,
        nullptr, 0};
    struct status status = metrics_open(&s->metrics, 0);
    s->own_metrics = status_is_ok(status) ? mem_zalloc(1, sizeof *s->own_metrics) : nullptr;
    if (s->own_metrics == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    for (size_t i = 0; i < ROWS; i++) {
        struct stat_handle *h = &s->own_metrics->handles[i];
        *h = (struct stat_handle){s, &rows[i]};
        const struct metric_label label = {rows[i].label, rows[i].value};
        const struct metric_labels labels = {&label, rows[i].label == nullptr ? 0 : 1};
        if (rows[i].gauge) {
            metrics_gauge_callback(s->metrics, &rows[i].def, labels, read_gauge, h);
        } else {
            metrics_counter_callback(s->metrics, &rows[i].def, labels, read_row, h);
        }
    }
    access_open(s);
    gauge_set(metrics_gauge(s->metrics, &build, METRIC_LABELS({"version", build_version})), 1);
    metrics_gauge_callback(s->metrics, &leader, METRIC_NO_LABELS, read_leader, s);
    return status_ok();
}

void server_metrics_isolation_failed(void *server, const char *node, const char *check,
                                     const char *detail)
{
    static const struct metric_def failed = {
        "skep_isolation_failed_total", "Isolation checks that found a breach." /* by node, check */,
        1, nullptr, 0};
    struct server *s = server;
    counter_add(
        metrics_counter(s->metrics, &failed, METRIC_LABELS({"node", node}, {"check", check})), 1);
    LOG_ERROR("isolation check failed", LOG_STR("node", node), LOG_STR("check", check),
              LOG_STR("detail", detail));
}

/* Labels come from a known few, whatever an agent says. */
static const char *known(const char *const *names, size_t count, const char *name)
{
    for (size_t i = 0; i < count; i++) {
        if (strcmp(names[i], name) == 0) {
            return names[i];
        }
    }
    return "other";
}

void server_metrics_start_took(void *server, const char *origin, const char *phase, uint64_t us)
{
    static const uint64_t bounds[] = {100,     250,     500,     1000,     2500,     5000,
                                      10000,   25000,   50000,   100000,   250000,   500000,
                                      1000000, 2500000, 5000000, 10000000, 30000000, 60000000};
    static const struct metric_def starts = {
        "skep_instance_start_seconds",
        "Time from start decision to ready instance." /* by origin (cold, restored, standby) */,
        1000000, bounds, countof(bounds)};
    static const struct metric_def phases = {"skep_instance_start_phase_seconds",
                                             "Duration of each start phase." /* by origin, phase */,
                                             1000000, bounds, countof(bounds)};
    static const char *const origins[] = {"cold", "restored", "standby"};
    static const char *const names[] = {"queue", "place",   "start", "fetch",       "turn",
                                        "cell",  "restore", "init",  "first_result"};
    struct server *s = server;
    const struct metric_label by_origin = {"origin", known(origins, 3, origin)};
    if (phase[0] == '\0') {
        distribution_record(
            metrics_distribution(s->metrics, &starts, (struct metric_labels){&by_origin, 1}), us);
        return;
    }
    const struct metric_label by_phase = {"phase", known(names, countof(names), phase)};
    const struct metric_label both[] = {by_origin, by_phase};
    distribution_record(metrics_distribution(s->metrics, &phases, (struct metric_labels){both, 2}),
                        us);
}

static void alerts_set(void *server, const char *kind, uint64_t count)
{
    static const struct metric_def alerts = {"skep_alert", "Active alerts." /* by kind */, 1,
                                             nullptr, 0};
    struct server *s = server;
    gauge_set(metrics_gauge(s->metrics, &alerts, METRIC_LABELS({"kind", kind})), (double)count);
}

struct status server_metrics_print(struct server *s, struct buffer *out)
{
    core_alerts(s->core, server_now(s), alerts_set, s);
    s->own_metrics->core = core_stats(s->core);
    s->own_metrics->links = link_hub_stats(s->hub);
    TRY(metrics_print(s->metrics, out));
    TRY(namespace_metrics_print(s->core, out));
    TRY(pool_metrics_print(s->core, out));
    TRY(exercise_metrics_print(s->core, out));
    TRY(vuln_metrics_print(s->core, core_wall_ms(s->core, server_now(s)), out));
    return function_metrics_print(s->core, server_now(s), out);
}
