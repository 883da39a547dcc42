#include "agent/gpu/gpu_metrics.h"

#include "common/ids.h"
#include "common/mem.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

/* A number of gpu_report that is a series. */
struct gpu_metric_row {
    struct metric_def def;
    size_t offset;
    bool wide; /* 64 bits */
    bool counter;
    uint32_t known; /* of enum gpu_known; 0: always */
    double divisor; /* of gauges */
};

#define AT(member) offsetof(struct gpu_report, member)

static const struct gpu_metric_row rows[] = {
    {{"skep_gpu_memory_bytes", "Total GPU memory.", 1, nullptr, 0},
     AT(memory_bytes),
     true,
     false,
     GPU_KNOWS_MEMORY,
     1},
    {{"skep_gpu_memory_used_bytes", "GPU memory used by all processes.", 1, nullptr, 0},
     AT(memory_used_bytes),
     true,
     false,
     GPU_KNOWS_MEMORY,
     1},
    {{"skep_gpu_busy_ratio", "GPU utilization.", 1, nullptr, 0},
     AT(busy_percent),
     false,
     false,
     GPU_KNOWS_BUSY,
     100},
    {{"skep_gpu_temperature_celsius", "GPU temperature.", 1, nullptr, 0},
     AT(temperature_c),
     false,
     false,
     GPU_KNOWS_TEMPERATURE,
     1},
    {{"skep_gpu_power_watts", "GPU power draw.", 1, nullptr, 0},
     AT(power_mw),
     false,
     false,
     GPU_KNOWS_POWER,
     1000},
    {{"skep_gpu_processes", "Compute processes on the GPU.", 1, nullptr, 0},
     AT(processes),
     false,
     false,
     GPU_KNOWS_PROCESSES,
     1},
    {{"skep_gpu_ecc_uncorrected_total", "Uncorrected ECC errors since the driver loaded.", 1,
      nullptr, 0},
     AT(ecc_uncorrected),
     true,
     true,
     GPU_KNOWS_ECC,
     1},
    {{"skep_gpu_rows_remapped", "Remapped memory rows.", 1, nullptr, 0},
     AT(rows_remapped),
     false,
     false,
     GPU_KNOWS_ROWS,
     1},
    {{"skep_gpu_pages_retired", "Retired memory pages.", 1, nullptr, 0},
     AT(pages_retired),
     false,
     false,
     GPU_KNOWS_PAGES,
     1},
    {{"skep_gpu_xid_errors_total", "Xid errors since the agent started.", 1, nullptr, 0},
     AT(xid_count),
     true,
     true,
     GPU_KNOWS_XID,
     1},
    {{"skep_gpu_health", "0: healthy, 1: degraded, 2: failed.", 1, nullptr, 0},
     AT(health),
     false,
     false,
     0,
     1},
};
enum { ROWS_COUNT = countof(rows) };

static const struct metric_def info_def = {
    "skep_gpu_info",
    "Always 1; labels describe the GPU." /* by model, pci, parent, mig_profile, simulated */, 1,
    nullptr, 0};
static const struct metric_def dirty_def = {
    "skep_gpu_dirty", "1 while leftover state makes the GPU unusable.", 1, nullptr, 0};
static const struct metric_def reserved_def = {
    "skep_gpu_holder_reserved_ratio",
    "The part of the GPU that the function's instances reserve." /* by namespace, function */, 1,
    nullptr, 0};
static const struct metric_def busy_def = {
    "skep_gpu_holder_busy_ratio",
    "GPU utilization, divided equally among its instances." /* by namespace, function */, 1,
    nullptr, 0};
static const struct metric_def state_def = {
    "skep_gpu_state", "1 for GPU discovery's current state." /* by state */, 1, nullptr, 0};
static const struct metric_def count_def = {"skep_gpu_devices",
                                            "GPUs found, including MIG instances.", 1, nullptr, 0};

/* The instances of one function on one device. */
struct gpu_holder {
    size_t device; /* in the inventory */
    struct name function;
    uint32_t instances, millis;
    struct gauge *reserved, *busy; /* NULL: there is no such series */
};

struct gpu_metrics {
    struct metrics *registry;
    struct gauge *gauges[GPUS_MAX * (ROWS_COUNT + 2) + 1]; /* of devices, and the state */
    size_t gauges_count;
    struct counter *counters[GPUS_MAX * ROWS_COUNT];
    size_t counters_count;
    struct gpu_holder holders[GPU_HOLDERS_MAX];
    size_t holders_count;
    uint32_t instances[GPUS_MAX]; /* on each device */
};

struct status gpu_metrics_open(struct gpu_metrics **out, struct metrics *registry)
{
    struct gpu_metrics *m = mem_zalloc(1, sizeof *m);
    if (m == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    m->registry = registry;
    *out = m;
    return status_ok();
}

void gpu_metrics_close(struct gpu_metrics *m)
{
    mem_free(m);
}

static void series_end(struct gpu_metrics *m)
{
    for (size_t i = 0; i < m->gauges_count; i++) {
        metrics_remove_gauge(m->registry, m->gauges[i]);
    }
    for (size_t i = 0; i < m->counters_count; i++) {
        metrics_remove_counter(m->registry, m->counters[i]);
    }
    m->gauges_count = 0;
    m->counters_count = 0;
}

static void gauge_make(struct gpu_metrics *m, const struct metric_def *def,
                       struct metric_labels labels, double value)
{
    struct gauge *g = metrics_gauge(m->registry, def, labels);
    gauge_set(g, value);
    m->gauges[m->gauges_count++] = g;
}

static uint64_t number_of(const struct gpu_metric_row *row, const struct gpu_report *g)
{
    const uint8_t *at = (const uint8_t *)g + row->offset;
    uint64_t wide;
    uint32_t narrow;
    if (row->wide) {
        memcpy(&wide, at, sizeof wide);
        return wide;
    }
    memcpy(&narrow, at, sizeof narrow);
    return narrow;
}

static void device_set(struct gpu_metrics *m, const struct gpu_report *g)
{
    for (size_t i = 0; i < ROWS_COUNT; i++) {
        const struct gpu_metric_row *row = &rows[i];
        uint64_t number = number_of(row, g);
        if (row->known != 0 && (g->known & row->known) == 0) {
            continue;
        }
        if (!row->counter) {
            gauge_make(m, &row->def, METRIC_LABELS({"gpu", g->uuid}),
                       (double)number / row->divisor);
            continue;
        }
        struct counter *c =
            metrics_counter(m->registry, &row->def, METRIC_LABELS({"gpu", g->uuid}));
        c->value = number;
        m->counters[m->counters_count++] = c;
    }
    gauge_make(m, &dirty_def, METRIC_LABELS({"gpu", g->uuid}),
               g->dirty != nullptr && g->dirty[0] != '\0' ? 1 : 0);
    gauge_make(m, &info_def,
               METRIC_LABELS({"gpu", g->uuid}, {"model", g->model}, {"pci", g->pci},
                             {"parent", g->parent}, {"mig_profile", g->profile},
                             {"simulated", g->simulated ? "true" : "false"}),
               1);
}

/* Two devices of one name would share their series, which end only once. */
static bool named_before(const struct gpu_inventory *gpu, size_t at)
{
    for (size_t i = 0; i < at; i++) {
        if (strcmp(gpu->gpus[i].uuid, gpu->gpus[at].uuid) == 0) {
            return true;
        }
    }
    return false;
}

void gpu_metrics_set(struct gpu_metrics *m, const struct gpu_inventory *gpu)
{
    series_end(m);
    gauge_set(metrics_gauge(m->registry, &count_def, METRIC_NO_LABELS), (double)gpu->gpus_count);
    gauge_make(m, &state_def, METRIC_LABELS({"state", gpu_state_name(gpu->state)}), 1);
    for (size_t i = 0; i < gpu->gpus_count && i < GPUS_MAX; i++) {
        if (!named_before(gpu, i)) {
            device_set(m, &gpu->gpus[i]);
        }
    }
}

/* ---- Holders ---- */

void gpu_metrics_holders_begin(struct gpu_metrics *m)
{
    for (const struct gpu_holder *h = m->holders; h < m->holders + m->holders_count; h++) {
        if (h->reserved != nullptr) {
            metrics_remove_gauge(m->registry, h->reserved);
        }
        if (h->busy != nullptr) {
            metrics_remove_gauge(m->registry, h->busy);
        }
    }
    m->holders_count = 0;
    memset(m->instances, 0, sizeof m->instances);
}

/* NULL: there are too many. */
static struct gpu_holder *holder_get(struct gpu_metrics *m, size_t device, const char *function)
{
    struct gpu_holder wanted = {.device = device};
    (void)snprintf(wanted.function.text, sizeof wanted.function.text, "%s", function);
    for (struct gpu_holder *h = m->holders; h < m->holders + m->holders_count; h++) {
        if (h->device == device && strcmp(h->function.text, wanted.function.text) == 0) {
            return h;
        }
    }
    if (m->holders_count == GPU_HOLDERS_MAX) {
        return nullptr;
    }
    m->holders[m->holders_count] = wanted;
    return &m->holders[m->holders_count++];
}

void gpu_metrics_holders_add(struct gpu_metrics *m, const struct gpu_inventory *gpu,
                             const struct instance_report *r)
{
    const size_t devices = gpu->gpus_count < GPUS_MAX ? gpu->gpus_count : GPUS_MAX;
    for (size_t k = 0; k < r->gpus_count; k++) {
        size_t device = 0;
        while (device < devices && strcmp(gpu->gpus[device].uuid, r->gpus[k].text) != 0) {
            device++;
        }
        if (device == devices) {
            continue;
        }
        m->instances[device]++;
        struct gpu_holder *h = holder_get(m, device, r->function);
        if (h != nullptr) {
            h->instances++;
            h->millis += r->gpu_share_millis != 0 ? r->gpu_share_millis : 1000;
        }
    }
}

void gpu_metrics_holders_end(struct gpu_metrics *m, const struct gpu_inventory *gpu)
{
    for (struct gpu_holder *h = m->holders; h < m->holders + m->holders_count; h++) {
        const struct gpu_report *g = &gpu->gpus[h->device];
        struct name space;
        qname_namespace(h->function.text, &space);
        const struct metric_labels labels = METRIC_LABELS(
            {"gpu", g->uuid}, {"namespace", space.text}, {"function", h->function.text});
        h->reserved = metrics_gauge(m->registry, &reserved_def, labels);
        gauge_set(h->reserved, h->millis / 1000.0);
        if ((g->known & GPU_KNOWS_BUSY) != 0) {
            h->busy = metrics_gauge(m->registry, &busy_def, labels);
            gauge_set(h->busy, g->busy_percent / 100.0 * h->instances / m->instances[h->device]);
        }
    }
}
