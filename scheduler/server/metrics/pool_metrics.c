/* The metrics by pool, written from scheduler/core/pools/pool_tally.h. Names of pools need no
 * escapes. */
#include "scheduler/core/pools/pool_tally.h"
#include "scheduler/server/base/server_internal.h"

#include <inttypes.h>
#include <stdcountof.h>

#define AT(field) offsetof(struct pool_tally, field)

static const struct pool_metric_family {
    const char *name, *help, *type;
    size_t offset;
} families[] = {
    {"skep_pool_machines",
     "Machines of the pool." /* by state (booting, ready, lost, cordoned, leaving, removing) */,
     "gauge", AT(ready)},
    {"skep_pool_machines_wanted", "Machines that the leader wants.", "gauge", AT(wanted)},
    {"skep_pool_machines_max", "The pool's max.", "gauge", AT(max)},
    {"skep_pool_machines_added_total", "Machines requested.", "counter", AT(added)},
    {"skep_pool_machines_removed_total", "Machines removed.", "counter", AT(removed)},
    {"skep_pool_join_failures_total", "Machines that never joined.", "counter", AT(join_failures)},
    {"skep_pool_provider_errors_total", "Failed orders.", "counter", AT(provider_errors)},
};

struct pool_metrics_printer {
    const struct pool_metric_family *family;
    struct buffer *out;
    bool has_head;
};

static struct status print_states(const struct pool_metrics_printer *p, const struct pool_tally *n)
{
    const struct {
        const char *name;
        uint64_t count;
    } states[] = {{"booting", n->booting},   {"ready", n->ready},     {"lost", n->lost},
                  {"cordoned", n->cordoned}, {"leaving", n->leaving}, {"removing", n->removing}};
    for (size_t i = 0; i < countof(states); i++) {
        TRY(buffer_printf(p->out, "%s{pool=\"%s\",state=\"%s\"} %" PRIu64 "\n", p->family->name,
                          n->name, states[i].name, states[i].count));
    }
    return status_ok();
}

static struct status print_series(void *data, const struct pool_tally *n)
{
    struct pool_metrics_printer *p = data;
    const struct pool_metric_family *f = p->family;
    const uint64_t value = *(const uint64_t *)(const void *)((const char *)n + f->offset);
    if (value == POOL_NO_FIGURE) {
        return status_ok();
    }
    if (!p->has_head) {
        TRY(buffer_printf(p->out, "# HELP %s %s\n# TYPE %s %s\n", f->name, f->help, f->name,
                          f->type));
        p->has_head = true;
    }
    return f->offset == AT(ready)
               ? print_states(p, n)
               : buffer_printf(p->out, "%s{pool=\"%s\"} %" PRIu64 "\n", f->name, n->name, value);
}

struct status pool_metrics_print(const struct core *c, struct buffer *out)
{
    for (size_t k = 0; k < countof(families); k++) {
        struct pool_metrics_printer p = {.family = &families[k], .out = out};
        TRY(pool_tally_each(c, print_series, &p));
    }
    return status_ok();
}
