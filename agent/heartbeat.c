/* What the schedulers hear of the node, and when: a heartbeat several times a lease, and one at
 * once when a GPU has become free or dirty. What else has to be done about once a second is done
 * then. */
#include "agent/agent_internal.h"

#include "agent/core/surge.h"
#include "common/log.h"

static void lease_watch(struct agent *a, uint64_t now)
{
    bool lease = agent_core_has_lease(a->core, now);
    if (lease != a->had_lease) {
        a->had_lease = lease;
        if (lease) {
            LOG_INFO("lease held: accepting work");
        } else {
            LOG_WARN("lease lost: no new work until a leader answers");
        }
    }
}

static void beat(struct agent *a)
{
    uint64_t now = agent_now_us();
    machine_read(&a->machine, now, &a->sample);
    instance_usages_read(&a->usages, a->instances);
    disk_budget_tick(a->budget);
    struct disk_report disk = disk_budget_stats(a->budget).report;
    struct stored_item stored[STORED_ITEMS_MAX];
    bool gpus_changed;
    struct gpu_inventory *gpu = agent_gpus_beat(a->gpus, now, &gpus_changed);
    if (gpus_changed) {
        agent_metrics_gpus(a->metrics, agent_gpus_inventory(a->gpus));
    }
    struct snapshot_inventory *snapshots =
        a->snapshots != nullptr ? snapshots_inventory(a->snapshots, a->snapshots_due) : nullptr;
    a->snapshots_due = false;
    bool volumes_changed;
    struct volume_inventory *volumes = volume_store_inventory(a->volumes, &volumes_changed);
    const struct agent_core_stats stats = agent_core_stats(a->core);
    size_t prefetches_count;
    struct prefetch_report *prefetches =
        prefetcher_reports(a->prefetcher, now / 1000, &prefetches_count);
    const struct heartbeat h = {
        .cpu_used_millis = a->sample.cpu_used_millis,
        .memory_used_bytes = a->sample.memory_used_bytes,
        .memory_total_bytes = a->sample.memory_total_bytes,
        .load1_milli = a->sample.load1_milli,
        .psi_cpu_milli = a->sample.psi_cpu_milli,
        .psi_memory_milli = a->sample.psi_memory_milli,
        .psi_io_milli = a->sample.psi_io_milli,
        .disk_free_bytes = a->sample.disk_free_bytes,
        .disk = &disk,
        .disk_count = 1,
        .stored = stored,
        .stored_count = disk_owners_ask(&a->owners, a->budget, now / 1000, stored),
        .instances = a->usages.list,
        .instances_count = a->usages.count,
        .gpu = gpu,
        .gpu_count = gpu != nullptr ? 1 : 0,
        .snapshots = snapshots,
        .snapshots_count = snapshots != nullptr ? 1 : 0,
        .volumes = volumes,
        .volumes_count = volumes_changed ? 1 : 0,
        .prefetches = prefetches,
        .prefetches_count = prefetches_count,
        .gateways = a->gateways != nullptr ? gateway_links_names(a->gateways) : "",
        .egress_why = egress_firewall(a->egress),
        .open_ports = egress_ports_digest(a->egress),
        .results_kept = (uint32_t)(1 + stats.results_kept + stats.results_held),
    };
    agent_core_gvisor(a->core, gvisor_platform(a->gvisor), gvisor_why(a->gvisor));
    if (a->snapshots != nullptr) {
        snapshots_gvisor(a->snapshots, gvisor_sandbox(a->gvisor));
        snapshots_look(a->snapshots);
    }
    agent_core_heartbeat(a->core, now, &h);
    if (a->isolation != nullptr && a->isolation_due != 0) {
        isolation_round_again(a->isolation, a->isolation_due, a->term);
    }
    a->isolation_due = 0;
    lease_watch(a, now);
    agent_tick(a);
    dispatch_arm(a);
}

static void dropped_results_log(const struct agent *a)
{
    const struct agent_core_stats stats = agent_core_stats(a->core);
    const struct agent_results results = agent_core_results(a->core, agent_now_us());
    char oldest[ID_STRING_BYTES];
    if (results.count > 0) {
        id_format(results.oldest, INVOCATION_PREFIX, oldest);
        LOG_WARN("dropping results that no leader has accepted; durable invocations may run again",
                 LOG_UINT("durable", stats.results_kept), LOG_UINT("calls", stats.results_held),
                 LOG_STR("oldest", oldest));
    }
}

bool agent_may_stop(struct agent *a, bool at_once)
{
    const enum agent_exit step =
        at_once ? AGENT_EXIT_NOW : agent_core_exit(a->core, agent_now_us());
    if (step == AGENT_EXIT_NOTIFY) {
        beat(a);
    } else if (step == AGENT_EXIT_NOW) {
        dropped_results_log(a);
    } else if (!a->exit_wait_logged) {
        a->exit_wait_logged = true;
        LOG_INFO("waiting up to a minute to deliver results; a second signal ends the wait",
                 LOG_UINT("durable", agent_core_stats(a->core).results_kept));
    }
    return step == AGENT_EXIT_NOW;
}

void heartbeat_now(struct agent *a)
{
    if (!a->stopping) {
        beat(a);
    }
}

static void on_beat(uv_timer_t *timer)
{
    struct agent *a = timer->data;
    a->quick_beats -= a->quick_beats > 0;
    if (a->quick_beats > 0 && SURGE_BEAT_MS < a->beat_ms) {
        (void)uv_timer_start(timer, on_beat, SURGE_BEAT_MS, a->beat_ms);
    }
    beat(a);
}

void heartbeat_hurry(struct agent *a)
{
    if (a->quick_beats == 0 && !a->stopping) {
        (void)uv_timer_start(&a->beat, on_beat, SURGE_FIRST_BEAT_MS, a->beat_ms);
    }
    a->quick_beats = SURGE_BEATS;
}

/* Schedulers hear at once of devices that have become free or dirty. */
static void on_look(uv_timer_t *timer)
{
    struct agent *a = timer->data;
    if (agent_gpus_look(a->gpus, agent_now_us())) {
        beat(a);
    }
    uint32_t again_ms = agent_gpus_look_ms(a->gpus);
    if (again_ms > 0 && !a->stopping) {
        (void)uv_timer_start(&a->look, on_look, again_ms, 0);
    }
}

void heartbeat_pace(struct agent *a, uint32_t lease_ms)
{
    uint32_t ms = lease_ms / 4;
    ms = ms < AGENT_HEARTBEAT_MS_MIN ? AGENT_HEARTBEAT_MS_MIN : ms;
    ms = ms > AGENT_HEARTBEAT_MS ? AGENT_HEARTBEAT_MS : ms;
    if (ms != a->beat_ms && !a->stopping) {
        a->beat_ms = ms;
        (void)uv_timer_start(&a->beat, on_beat, ms, ms);
    }
}

void heartbeat_soon(struct agent *a)
{
    enum { SOON_MS = 20 };
    if (!a->stopping) {
        (void)uv_timer_start(&a->beat, on_beat, SOON_MS, a->beat_ms);
    }
}

void heartbeat_look_soon(struct agent *a)
{
    if (a->stopping) {
        return;
    }
    const bool is_awaited =
        agent_gpus_look_ms(a->gpus) > 0 && !uv_is_active((const uv_handle_t *)&a->look);
    if (spare_gpus_tell(&a->spare) || is_awaited) {
        (void)uv_timer_start(&a->look, on_look, agent_gpus_look_ms(a->gpus), 0);
    }
}
