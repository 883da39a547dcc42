#include "agent/agent_metrics.h"

#include "agent/gpu/gpu_metrics.h"
#include "common/build_version.h"
#include "common/mem.h"

#include <stdcountof.h>

struct agent_metrics {
    struct metrics *metrics;
    struct agent_counts counts; /* what the callbacks read */
    struct distribution *startups;
    struct distribution *runs;
    struct gpu_metrics *gpus;
};

/* A number of agent_counts that is a series. */
struct agent_metric_row {
    struct metric_def def;
    const char *label, *value; /* or NULL */
    size_t offset;
    bool gauge;
};

#define COUNTER(member) offsetof(struct agent_counts, member), false
#define GAUGE(member) offsetof(struct agent_counts, member), true
#define PLAIN(name, help) {name, help, 1, nullptr, 0}, nullptr, nullptr
#define STARTS {"skep_agent_starts_total", "Instance starts.", 1, nullptr, 0}, "outcome"
#define REFUSED                                                                                    \
    {"skep_agent_invocations_refused_total", "Invocations refused.", 1, nullptr, 0}, "reason"
#define PREWARMED_STARTS                                                                           \
    {"skep_agent_pool_starts_total", "Starts that sought a pre-warmed cell.", 1, nullptr, 0},      \
        "found"
#define SNAPSHOTS {"skep_agent_snapshots", "Memory snapshots on this node.", 1, nullptr, 0}, "state"
#define SNAPSHOT_BYTES                                                                             \
    {"skep_agent_snapshot_bytes", "Size of memory snapshots.", 1, nullptr, 0}, "where"
#define DISK_BYTES {"skep_agent_disk_bytes", "Data in the disk budget.", 1, nullptr, 0}, "kind"
#define INSTANCES {"skep_agent_instances", "Live instances.", 1, nullptr, 0}, "state"

static const struct agent_metric_row rows[] = {
    {STARTS, "begun", COUNTER(core.starts)},
    {STARTS, "failed", COUNTER(core.starts_failed)},
    {STARTS, "refused", COUNTER(core.starts_refused)},
    {PLAIN("skep_agent_fenced_total", "Commands refused for their term or connection."),
     COUNTER(core.fenced)},
    {PLAIN("skep_agent_invocations_total", "Invocations passed to instances."),
     COUNTER(core.invokes)},
    {REFUSED, "lease", COUNTER(core.invokes_refused_lease)},
    {REFUSED, "busy", COUNTER(core.invokes_refused_busy)},
    {REFUSED, "gone", COUNTER(core.invokes_refused_gone)},
    {PLAIN("skep_agent_invocations_repeated_total", "Duplicates of running invocations received."),
     COUNTER(core.invokes_repeated)},
    {PLAIN("skep_agent_results_total", "Attempt results."), COUNTER(core.results)},
    {PLAIN("skep_agent_results_failed_total", "Results other than OK."),
     COUNTER(core.results_failed)},
    {PLAIN("skep_agent_results_late_total", "Results of already finished attempts."),
     COUNTER(core.results_late)},
    {PLAIN("skep_agent_results_held", "Results waiting for a leader."), GAUGE(core.results_held)},
    {PLAIN("skep_agent_results_held_bytes", "Size of results waiting for a leader."),
     GAUGE(core.results_held_bytes)},
    {PLAIN("skep_agent_results_dropped_total", "Waiting results dropped by age or size limits."),
     COUNTER(core.results_held_dropped)},
    {REFUSED, "conflict", COUNTER(core.invokes_conflict)},
    {PLAIN("skep_agent_results_kept", "Unacknowledged durable results."), GAUGE(core.results_kept)},
    {PLAIN("skep_agent_results_kept_bytes", "Size of unacknowledged durable results."),
     GAUGE(core.results_kept_bytes)},
    {PLAIN("skep_agent_results_acknowledged_total", "Durable results acknowledged."),
     COUNTER(core.results_acked)},
    {PLAIN("skep_agent_results_again_total", "Unacknowledged results sent again."),
     COUNTER(core.results_again)},
    {PLAIN("skep_agent_results_kept_dropped_total",
           "Durable results dropped by age or for lack of memory."),
     COUNTER(core.results_kept_dropped)},
    {PLAIN("skep_agent_timeouts_total", "Attempts that timed out."), COUNTER(core.timeouts)},
    {PLAIN("skep_agent_cancels_total", "Attempts canceled."), COUNTER(core.cancels)},
    {PLAIN("skep_agent_egress_able", "1 if this node supports egress."), GAUGE(egress.able)},
    {PLAIN("skep_agent_egress_cells", "Instances with egress."), GAUGE(egress.cells)},
    {PLAIN("skep_agent_egress_refused_packets",
           "Packets refused since the firewall rules were installed."),
     GAUGE(egress.refused)},
    {PLAIN("skep_agent_egress_open_schedulers",
           "1 while cells may reach a scheduler whose hostname is unresolved."),
     GAUGE(egress.open)},
    {PLAIN("skep_agent_egress_restores_total", "Firewall rule restores after outside changes."),
     COUNTER(egress.restored)},
    {PLAIN("skep_agent_egress_failures_total", "Failed cell network setups."),
     COUNTER(egress.failed)},
    {PLAIN("skep_agent_blank_cells", "Available pre-warmed cells."), GAUGE(prewarm.blank)},
    {PREWARMED_STARTS, "yes", COUNTER(prewarm.taken)},
    {PREWARMED_STARTS, "no", COUNTER(prewarm.missed)},
    {SNAPSHOTS, "offered", GAUGE(snapshots.offered)},
    {SNAPSHOTS, "refused", GAUGE(snapshots.refused)},
    {SNAPSHOTS, "quarantined", GAUGE(snapshots.quarantined)},
    {SNAPSHOT_BYTES, "memory", GAUGE(snapshots.cached_bytes)},
    {SNAPSHOT_BYTES, "disk", GAUGE(snapshots.stored_bytes)},
    {PLAIN("skep_agent_snapshots_made_total", "Memory snapshots created."),
     COUNTER(snapshots.made)},
    {PLAIN("skep_agent_snapshot_failures_total", "Memory snapshots quarantined."),
     COUNTER(snapshots.failed)},
    {PLAIN("skep_agent_snapshots_opened_by_plan_total", "Memory snapshots loaded in advance."),
     COUNTER(snapshots.opened_by_plan)},
    {PLAIN("skep_agent_snapshots_closed_by_plan_total", "Idle memory snapshots unloaded."),
     COUNTER(snapshots.closed_by_plan)},
    {PLAIN("skep_agent_standby_instances", "Restored instances on standby."), GAUGE(standbys)},
    {PLAIN("skep_agent_kills_total", "Instances killed for not stopping an attempt."),
     COUNTER(core.kills)},
    {PLAIN("skep_agent_crashes_total", "Instances that exited unexpectedly."),
     COUNTER(core.crashes)},
    {PLAIN("skep_agent_messages_unexpected_total", "Unexpected messages received."),
     COUNTER(core.messages_unexpected)},
    {INSTANCES, "starting", GAUGE(core.instances_starting)},
    {INSTANCES, "ready", GAUGE(core.instances_ready)},
    {INSTANCES, "stopping", GAUGE(core.instances_stopping)},
    {PLAIN("skep_agent_attempts", "Running attempts."), GAUGE(core.attempts)},
    {PLAIN("skep_agent_cpu_promised_millis", "CPU reserved by instances that start or work."),
     GAUGE(core.cpu_millis_used)},
    {PLAIN("skep_agent_memory_promised_bytes", "Memory reserved by instances."),
     GAUGE(core.memory_bytes_used)},
    {PLAIN("skep_agent_cpu_capacity_millis", "CPU capacity for instances."), GAUGE(cpu_millis)},
    {PLAIN("skep_agent_memory_capacity_bytes", "Memory capacity for instances."),
     GAUGE(memory_bytes)},
    {PLAIN("skep_agent_term", "Highest leader term seen."), GAUGE(core.term)},
    {PLAIN("skep_agent_lease", "1 while the leader's lease is valid."), GAUGE(lease)},
    {PLAIN("skep_agent_schedulers", "Connected schedulers."), GAUGE(schedulers)},
    {PLAIN("skep_certificate_expiry_time_seconds", "Unix time a certificate expires."),
     GAUGE(certificate_expiry_s)},
    {PLAIN("skep_node_memory_used_bytes", "Host memory in use."), GAUGE(machine.memory_used_bytes)},
    {PLAIN("skep_node_memory_bytes", "Total host memory."), GAUGE(machine.memory_total_bytes)},
    {PLAIN("skep_node_disk_free_bytes", "Free space for the data directory."),
     GAUGE(machine.disk_free_bytes)},
    {DISK_BYTES, "code", GAUGE(disk.report.code_bytes)},
    {DISK_BYTES, "images", GAUGE(disk.report.image_bytes)},
    {DISK_BYTES, "snapshots", GAUGE(disk.report.snapshot_bytes)},
    {DISK_BYTES, "volumes", GAUGE(disk.report.volume_bytes)},
    {PLAIN("skep_agent_disk_floor_bytes", "Free space that eviction maintains."),
     GAUGE(disk.report.floor_bytes)},
    {PLAIN("skep_agent_disk_evictable_bytes", "Data that no instance uses."),
     GAUGE(disk.report.evictable_bytes)},
    {PLAIN("skep_agent_disk_evictions_total", "Items evicted from the disk."),
     COUNTER(disk.evictions)},
    {PLAIN("skep_agent_disk_refusals_total", "Requests for disk space refused."),
     COUNTER(disk.refusals)},
    {PLAIN("skep_link_dialled_total", "Outgoing connections opened."), COUNTER(link.dialled)},
    {PLAIN("skep_link_closed_total", "Connections closed."), COUNTER(link.closed)},
    {PLAIN("skep_link_connections", "Open connections."), GAUGE(link.connections)},
    {PLAIN("skep_link_frames_sent_total", "Frames sent."), COUNTER(link.frames_sent)},
    {PLAIN("skep_link_frames_received_total", "Frames received."), COUNTER(link.frames_received)},
    {PLAIN("skep_link_sent_bytes_total", "Bytes sent."), COUNTER(link.bytes_sent)},
    {PLAIN("skep_link_received_bytes_total", "Bytes received."), COUNTER(link.bytes_received)},
    {PLAIN("skep_link_send_queue_bytes", "Bytes in send queues."), GAUGE(link.send_queue_bytes)},
};

static uint64_t read_counter(void *data)
{
    return *(const uint64_t *)data;
}

static double read_gauge(void *data)
{
    return (double)*(const uint64_t *)data;
}

/* Of the machine's sample these are 32 bits wide. */
static double read_cores(void *data)
{
    return read_gauge(data) / 1000;
}

static double read_milli(void *data)
{
    return (double)*(const uint32_t *)data / 1000;
}

static const struct metric_def load_def = {"skep_node_load1", "One-minute load average.", 1,
                                           nullptr, 0};
static const struct metric_def cpu_def = {"skep_node_cpu_used", "Busy CPUs.", 1, nullptr, 0};
static const struct metric_def psi_def = {
    "skep_node_pressure_ratio",
    "Share of the last 10 seconds with stalled tasks." /* by resource (cpu, memory, io) */, 1,
    nullptr, 0};

static const struct metric_def promised_def = {"skep_agent_cpu_promised_cores",
                                               "CPU reserved by instances.", 1, nullptr, 0};
static const struct metric_def capacity_def = {"skep_agent_cpu_capacity_cores",
                                               "CPU capacity for instances.", 1, nullptr, 0};

static const uint64_t startup_bounds[] = {1000,    2000,    5000,     10000,   20000,
                                          50000,   100000,  200000,   500000,  1000000,
                                          2000000, 5000000, 10000000, 60000000};
static const uint64_t run_bounds[] = {50,     100,     200,     500,      1000,
                                      2000,   5000,    10000,   50000,    100000,
                                      500000, 1000000, 5000000, 10000000, 60000000};
static const struct metric_def startup_def = {"skep_agent_startup_seconds",
                                              "Time from instance start to ready.", 1000000,
                                              startup_bounds, countof(startup_bounds)};
static const struct metric_def run_def = {"skep_agent_run_seconds",
                                          "Time from invocation to result.", 1000000, run_bounds,
                                          countof(run_bounds)};

static void rows_register(struct agent_metrics *s)
{
    for (size_t i = 0; i < countof(rows); i++) {
        const struct agent_metric_row *r = &rows[i];
        struct metric_label label = {r->label, r->value};
        struct metric_labels labels = {&label, r->label != nullptr ? 1 : 0};
        void *at = (uint8_t *)&s->counts + r->offset;
        if (r->gauge) {
            metrics_gauge_callback(s->metrics, &r->def, labels, read_gauge, at);
        } else {
            metrics_counter_callback(s->metrics, &r->def, labels, read_counter, at);
        }
    }
}

struct status agent_metrics_open(struct agent_metrics **out)
{
    static const struct metric_def build = {
        "skep_build_info", "Always 1; the label names the daemon's build." /* by version */, 1,
        nullptr, 0};
    struct agent_metrics *s = mem_zalloc(1, sizeof *s);
    if (s == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    struct status status = metrics_open(&s->metrics, 0);
    if (status_is_ok(status)) {
        status = gpu_metrics_open(&s->gpus, s->metrics);
    }
    if (!status_is_ok(status)) {
        metrics_free(s->metrics);
        mem_free(s);
        return status;
    }
    rows_register(s);
    gauge_set(metrics_gauge(s->metrics, &build, METRIC_LABELS({"version", build_version})), 1);
    metrics_gauge_callback(s->metrics, &promised_def, METRIC_NO_LABELS, read_cores,
                           &s->counts.core.cpu_millis_used);
    metrics_gauge_callback(s->metrics, &capacity_def, METRIC_NO_LABELS, read_cores,
                           &s->counts.cpu_millis);
    struct machine_sample *m = &s->counts.machine;
    metrics_gauge_callback(s->metrics, &load_def, METRIC_NO_LABELS, read_milli, &m->load1_milli);
    metrics_gauge_callback(s->metrics, &cpu_def, METRIC_NO_LABELS, read_milli, &m->cpu_used_millis);
    metrics_gauge_callback(s->metrics, &psi_def, METRIC_LABELS({"resource", "cpu"}), read_milli,
                           &m->psi_cpu_milli);
    metrics_gauge_callback(s->metrics, &psi_def, METRIC_LABELS({"resource", "memory"}), read_milli,
                           &m->psi_memory_milli);
    metrics_gauge_callback(s->metrics, &psi_def, METRIC_LABELS({"resource", "io"}), read_milli,
                           &m->psi_io_milli);
    s->startups = metrics_distribution(s->metrics, &startup_def, METRIC_NO_LABELS);
    s->runs = metrics_distribution(s->metrics, &run_def, METRIC_NO_LABELS);
    *out = s;
    return status_ok();
}

void agent_metrics_close(struct agent_metrics *s)
{
    if (s != nullptr) {
        gpu_metrics_close(s->gpus);
        metrics_free(s->metrics);
        mem_free(s);
    }
}

void agent_metrics_started(struct agent_metrics *s, uint64_t startup_us)
{
    distribution_record(s->startups, startup_us);
}

void agent_metrics_ran(struct agent_metrics *s, uint64_t run_us)
{
    distribution_record(s->runs, run_us);
}

void agent_metrics_gpus(struct agent_metrics *s, const struct gpu_inventory *gpu)
{
    gpu_metrics_set(s->gpus, gpu);
}

struct holders_walk {
    struct gpu_metrics *metrics;
    const struct gpu_inventory *gpu;
};

static void holder_add(void *arg, const struct instance_report *r)
{
    const struct holders_walk *w = arg;
    gpu_metrics_holders_add(w->metrics, w->gpu, r);
}

void agent_metrics_gpu_holders(struct agent_metrics *s, const struct gpu_inventory *gpu,
                               const struct agent_core *core)
{
    gpu_metrics_holders_begin(s->gpus);
    agent_core_instances(core, holder_add, &(struct holders_walk){s->gpus, gpu});
    gpu_metrics_holders_end(s->gpus, gpu);
}

static const struct metric_def wall_def = {
    "skep_agent_wall", "1 for each isolation layer's state." /* by wall, state (up, not_needed) */,
    1, nullptr, 0};

void agent_metrics_walls(struct agent_metrics *s, wall_set not_needed)
{
    for (unsigned i = 0; i < WALLS_COUNT_; i++) {
        bool up = (not_needed & (UINT32_C(1) << i)) == 0;
        const char *name = wall_row((enum wall)i)->name;
        struct gauge *g =
            metrics_gauge(s->metrics, &wall_def,
                          METRIC_LABELS({"wall", name}, {"state", up ? "up" : "not_needed"}));
        gauge_set(g, 1);
    }
}

struct status agent_metrics_print(struct agent_metrics *s, const struct agent_counts *counts,
                                  struct buffer *out)
{
    s->counts = *counts;
    return metrics_print(s->metrics, out);
}
