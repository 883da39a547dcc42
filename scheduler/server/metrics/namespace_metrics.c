/* The metrics by namespace, written from scheduler/core/scaling/namespace_capacity.h. Names of
 * namespaces need no escapes. */
#include "scheduler/core/scaling/namespace_capacity.h"
#include "scheduler/server/base/server_internal.h"

#include <stdcountof.h>

#define AT(field) offsetof(struct namespace_capacity, field)

static const struct namespace_metric_family {
    const char *name, *help;
    size_t offset;
    double divisor;
} families[] = {
    {"skep_namespace_weight", "The namespace's weight in fair sharing.", AT(weight), 1},
    {"skep_namespace_share_ratio", "The largest part that it holds of the CPU, memory or GPUs.",
     AT(share_milli), 1000},
    {"skep_namespace_fair_share_ratio", "Its weight over that of all active namespaces.",
     AT(fair_share_milli), 1000},
    {"skep_namespace_cpus", "CPUs that its instances request.", AT(cpu_millis), 1000},
    {"skep_namespace_memory_bytes", "Memory that its instances request.", AT(memory_bytes), 1},
    {"skep_namespace_gpus", "GPUs that its instances request.", AT(gpu_millis), 1000},
    {"skep_namespace_quota_cpus", "Its quota of CPUs, if set.", AT(cpu_quota_millis), 1000},
    {"skep_namespace_quota_memory_bytes", "Its quota of memory, if set.", AT(memory_quota_bytes),
     1},
    {"skep_namespace_quota_gpus", "Its quota of GPUs, if set.", AT(gpu_quota_millis), 1000},
    {"skep_namespace_cpu_seconds_total", "CPU time that its instances have requested.",
     AT(cpu_milli_seconds), 1000},
    {"skep_namespace_memory_byte_seconds_total",
     "Memory that its instances have requested, over time.", AT(memory_byte_seconds), 1},
    {"skep_namespace_gpu_seconds_total", "GPU time that its instances have requested.",
     AT(gpu_milli_seconds), 1000},
};

struct printer {
    const struct namespace_metric_family *family;
    struct buffer *out;
    bool has_head;
};

static struct status print_series(void *data, const struct namespace_capacity *n)
{
    struct printer *p = data;
    const struct namespace_metric_family *f = p->family;
    const void *field = (const char *)n + f->offset;
    const bool is_counter = f->offset >= AT(cpu_milli_seconds);
    if (!is_counter && *(const uint64_t *)field == CAPACITY_NO_QUOTA) {
        return status_ok();
    }
    const double value = is_counter ? *(const double *)field : (double)*(const uint64_t *)field;
    if (!p->has_head) {
        TRY(buffer_printf(p->out, "# HELP %s %s\n# TYPE %s %s\n", f->name, f->help, f->name,
                          is_counter ? "counter" : "gauge"));
        p->has_head = true;
    }
    return buffer_printf(p->out, "%s{namespace=\"%s\"} %.15g\n", f->name, n->name,
                         value / f->divisor);
}

struct status namespace_metrics_print(const struct core *c, struct buffer *out)
{
    for (size_t k = 0; k < countof(families); k++) {
        struct printer p = {.family = &families[k], .out = out};
        TRY(namespace_capacity_each(c, print_series, &p));
    }
    return status_ok();
}
