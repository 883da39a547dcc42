/* The query `recent`: the steps (series.h) of a function, a node, a namespace, or of all that the
 * asker may see. */
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/stats/meter.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum { RANGE_MS_MIN = 60000 };

struct series_chart {
    const struct core *core;
    struct core_time now;
    struct series_reader reader;
    struct series_step sums[SERIES_STEPS_MAX];
    struct series_step range; /* the sum of the steps that are shown */
    /* Of the cluster or the node, in each step. */
    uint64_t seen_ms[SERIES_STEPS_MAX];
    bool web;
};

static void on_step(void *data, const struct series_step *step)
{
    struct series_chart *k = data;
    series_step_add(&k->sums[step->number - k->reader.first], step, false);
    k->web = k->web || series_step_requests(step) > 0;
}

static void on_seen(void *data, const struct series_step *step)
{
    struct series_chart *k = data;
    k->seen_ms[step->number - k->reader.first] = step->values[SERIES_SEEN] / SERIES_SEEN_LEVEL;
}

static void subject_read(struct series_chart *k, struct meter_subject subject,
                         void (*visit)(void *data, const struct series_step *step))
{
    k->reader.visit = visit;
    meter_read(k->core, k->now, &subject, &k->reader);
}

static void function_add(struct series_chart *k, const struct function_state *f)
{
    const struct meter *m = f->usage == nullptr ? nullptr : f->usage->meter;
    subject_read(k, (struct meter_subject){ACTIVITY_FUNCTION, f->name, m}, on_step);
}

/* An asker who sees only some of its functions gets their sum. */
static void namespace_add(struct series_chart *k, const char *space)
{
    const struct namespace_state *n;
    struct access_scope scope;
    HASH_FIND_STR(k->core->namespaces, space, n);
    (void)snprintf(scope.text, sizeof scope.text, "%s", space);
    if (gate_may(k->core, MAY(FUNCTION_READ) | MAY(CLUSTER_READ), &scope)) {
        const struct meter *m = n == nullptr ? nullptr : n->meter;
        subject_read(k, (struct meter_subject){ACTIVITY_NAMESPACE, space, m}, on_step);
        return;
    }
    for (const struct function_state *f = n == nullptr ? nullptr : n->functions; f != nullptr;
         f = f->space_next) {
        if (f->hold == HOLD_NONE && gate_sees(k->core, f->name)) {
            function_add(k, f);
        }
    }
}

static struct status node_add(struct series_chart *k, const char *name, struct errmsg *msg)
{
    if (!gate_may(k->core, MAY(CLUSTER_READ), &access_cluster)) {
        return status_fail(msg, STATUS_DENIED, "the statistics of a node require cluster.read");
    }
    if (catalog_node_find(&k->core->catalog, name) == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND, "no node is named %.80s; see skep node list",
                           name);
    }
    const struct node *n = node_find(k->core, name);
    const struct meter_subject node = {ACTIVITY_NODE, name, n == nullptr ? nullptr : n->meter};
    subject_read(k, node, on_step);
    subject_read(k, node, on_seen);
    return status_ok();
}

static struct status subjects_add(struct series_chart *k, const struct query *q, struct errmsg *msg)
{
    const struct core *c = k->core;
    const struct meter_subject cluster = {ACTIVITY_CLUSTER, "", c->usages.cluster};
    if (query_has(q->name) + query_has(q->space) + query_has(q->node) > 1) {
        return status_fail(msg, STATUS_INVALID, "give only one of function, namespace and node");
    }
    if (query_has(q->node)) {
        return node_add(k, q->node, msg);
    }
    subject_read(k, cluster, on_seen);
    if (query_has(q->name)) {
        const struct catalog_function *known;
        TRY(find_function(c, q->name, &known, msg));
        const struct function_state *f = function_state_find(c, known->name);
        if (f != nullptr) {
            function_add(k, f);
        }
        k->web = k->web || catalog_current(known)->spec.web;
    } else if (query_has(q->space)) {
        TRY(query_selection_check(c, q, msg));
        namespace_add(k, q->space);
    } else if (gate_may(c, MAY(FUNCTION_READ) | MAY(CLUSTER_READ), &access_cluster)) {
        subject_read(k, cluster, on_step);
    } else {
        for (const struct namespace_state *n = c->namespaces; n != nullptr; n = n->hh.next) {
            namespace_add(k, n->name.text);
        }
    }
    return status_ok();
}

static struct status range_take(struct series_chart *k, uint64_t range_ms, struct errmsg *msg)
{
    const struct series_tier *tier = series_tiers;
    range_ms = range_ms != 0 ? range_ms : (uint64_t)tier->step_ms * tier->steps;
    while (tier < series_tiers + SERIES_TIERS && range_ms > (uint64_t)tier->step_ms * tier->steps) {
        tier++;
    }
    if (range_ms < RANGE_MS_MIN || tier == series_tiers + SERIES_TIERS) {
        return status_fail(msg, STATUS_INVALID, "the range must be from 1 minute to 7 days");
    }
    const uint64_t last = k->now.unix_ms / tier->step_ms, before = (range_ms - 1) / tier->step_ms;
    k->reader = (struct series_reader){.tier = (unsigned)(tier - series_tiers),
                                       .first = last > before ? last - before : 0,
                                       .last = last,
                                       .data = k};
    return status_ok();
}

static uint64_t value_of(const struct series_step *step, enum series_value value)
{
    switch (value) {
    case SERIES_P50:
        return usage_spread_percentile(&step->durations[SERIES_OF_CALLS], 50);
    case SERIES_P99:
        return usage_spread_percentile(&step->durations[SERIES_OF_CALLS], 99);
    case SERIES_HTTP_P50:
        return usage_spread_percentile(&step->durations[SERIES_OF_REQUESTS], 50);
    case SERIES_HTTP_P99:
        return usage_spread_percentile(&step->durations[SERIES_OF_REQUESTS], 99);
    default:
        return step->values[value];
    }
}

static void values_put(struct table *t, const struct series_step *step, uint64_t seen_ms, bool web)
{
    static const struct {
        const char *key;
        enum series_value value;
        uint32_t unit; /* of a mean; 0: the value is shown as it is */
        bool web;
    } columns[] = {
        {"calls", SERIES_CALLS, 0, false},
        {"failures", SERIES_FAILURES, 0, false},
        {"queued", SERIES_QUEUED, 0, false},
        {"instances", SERIES_INSTANCES, 0, false},
        {"cold_starts", SERIES_COLD_STARTS, 0, false},
        {"p50_us", SERIES_P50, 0, false},
        {"p99_us", SERIES_P99, 0, false},
        {"http_2xx", SERIES_HTTP_2XX, 0, true},
        {"http_3xx", SERIES_HTTP_3XX, 0, true},
        {"http_4xx", SERIES_HTTP_4XX, 0, true},
        {"http_5xx", SERIES_HTTP_5XX, 0, true},
        {"http_p50_us", SERIES_HTTP_P50, 0, true},
        {"http_p99_us", SERIES_HTTP_P99, 0, true},
        {"cpu_used_millis", SERIES_CPU_USED, 1, false},
        {"cpu_reserved_millis", SERIES_CPU_RESERVED, 1, false},
        {"memory_used_bytes", SERIES_MEMORY_USED, SERIES_MEMORY_UNIT, false},
        {"memory_reserved_bytes", SERIES_MEMORY_RESERVED, SERIES_MEMORY_UNIT, false},
        {"gpu_busy_millis", SERIES_GPU_BUSY, 1, false},
        {"gpu_reserved_millis", SERIES_GPU_RESERVED, 1, false},
        {"gpu_memory_used_bytes", SERIES_GPU_MEMORY, SERIES_MEMORY_UNIT, false},
    };
    for (size_t i = 0; i < countof(columns); i++) {
        const uint64_t value = value_of(step, columns[i].value);
        const uint64_t mean = seen_ms == 0 ? 0 : (value + seen_ms / 2) / seen_ms;
        if (web || !columns[i].web) {
            put_number(t, columns[i].key, columns[i].unit == 0 ? value : mean * columns[i].unit);
        }
    }
}

/* A client cannot compute these from the steps, so the last step has them. */
static void range_put(struct table *t, const struct series_chart *k)
{
    put_number(t, "range_p50_us", value_of(&k->range, SERIES_P50));
    put_number(t, "range_p99_us", value_of(&k->range, SERIES_P99));
    if (k->web) {
        put_number(t, "range_http_p50_us", value_of(&k->range, SERIES_HTTP_P50));
        put_number(t, "range_http_p99_us", value_of(&k->range, SERIES_HTTP_P99));
    }
}

/* A gap has no values. Clients from before there were ranges expect zeros. */
struct status ask_recent(const struct core *c, const struct query *q, struct table *t,
                         struct errmsg *msg)
{
    struct series_chart *k = arena_zalloc(&t->arena, 1, sizeof *k);
    if (k == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    k->core = c;
    k->now = t->now;
    TRY(range_take(k, q->range_ms, msg));
    TRY(subjects_add(k, q, msg));
    const uint64_t step_ms = series_tiers[k->reader.tier].step_ms;
    for (uint64_t number = k->reader.first; number <= k->reader.last; number++) {
        const struct series_step *step = &k->sums[number - k->reader.first];
        const uint64_t seen_ms = k->seen_ms[number - k->reader.first];
        row_begin(t);
        put_number(t, "time_ms", number * step_ms);
        put_number(t, "span_ms", number == k->reader.last ? t->now.unix_ms % step_ms : step_ms);
        put_number(t, "seen_ms", seen_ms);
        if (seen_ms > 0 || q->range_ms == 0) {
            values_put(t, step, seen_ms, k->web);
            series_step_add(&k->range, step, true);
        }
    }
    range_put(t, k);
    return status_ok();
}
