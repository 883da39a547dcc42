/* The metrics by function. The core counts them (scheduler/core/stats/usage_totals.h), and they are
 * written from there: in the registry each call would cost a search, and each function a dozen
 * series. Names of functions need no escapes. */
#include "scheduler/core/model/function_alerts.h"
#include "scheduler/core/stats/usage_totals.h"
#include "scheduler/server/base/server_internal.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdio.h>

#define AT(field) offsetof(struct usage_row, field)

static const struct function_metric_family {
    const char *name, *help, *type;
    size_t offset;
    unsigned outcomes; /* so many numbers follow each other there; 0: one, without the label */
} families[] = {
    {"skep_function_calls_total",
     "Finished calls." /* by outcome (ok, failed, timeout, limit, crashed, unknown) */, "counter",
     AT(totals.calls), USAGE_OUTCOMES},
    {"skep_function_attempts_total", "Finished durable attempts." /* by outcome (ok, failed) */,
     "counter", AT(totals.attempts), USAGE_FAILED + 1},
    {"skep_function_cold_starts_total", "Instance starts requested, including restores.", "counter",
     AT(totals.cold_starts), 0},
    {"skep_function_calls_queued", "Calls waiting for an instance.", "gauge", AT(calls_queued), 0},
    {"skep_function_durable_waiting", "Due durable invocations not yet running.", "gauge",
     AT(durable_queued), 0},
    {"skep_function_instances", "Instances in any state.", "gauge", AT(instances), 0},
};

static const struct function_metric_family durations = {
    "skep_function_duration_seconds",
    "Time from call arrival, or durable attempt start, to completion.", "histogram", 0, 0};

static struct status print_head(const struct function_metric_family *f, struct buffer *out)
{
    return buffer_printf(out, "# HELP %s %s\n# TYPE %s %s\n", f->name, f->help, f->name, f->type);
}

static struct status print_numbers(const struct function_metric_family *f,
                                   const struct usage_row *row, struct buffer *out)
{
    static const char *const outcomes[USAGE_OUTCOMES] = {"ok",    "failed",  "timeout",
                                                         "limit", "crashed", "unknown"};
    const uint64_t *numbers = (const uint64_t *)(const void *)((const char *)row + f->offset);
    if (f->outcomes == 0) {
        return buffer_printf(out, "%s{function=\"%s\"} %" PRIu64 "\n", f->name, row->function,
                             numbers[0]);
    }
    for (unsigned i = 0; i < f->outcomes; i++) {
        TRY(buffer_printf(out, "%s{function=\"%s\",outcome=\"%s\"} %" PRIu64 "\n", f->name,
                          row->function, outcomes[i], numbers[i]));
    }
    return status_ok();
}

struct bounds {
    char texts[USAGE_BOUNDS + 1][16];
};

static struct status print_durations(const char *name, const struct usage_row *row,
                                     const uint64_t counts[USAGE_BOUNDS + 1], uint64_t us,
                                     const struct bounds *bounds, struct buffer *out)
{
    uint64_t count = 0;
    for (size_t i = 0; i <= USAGE_BOUNDS; i++) {
        count += counts[i];
        TRY(buffer_printf(out, "%s_bucket{function=\"%s\",le=\"%s\"} %" PRIu64 "\n", name,
                          row->function, bounds->texts[i], count));
    }
    TRY(buffer_printf(out, "%s_sum{function=\"%s\"} %" PRIu64 ".%06" PRIu64 "\n", name,
                      row->function, us / 1000000, us % 1000000));
    return buffer_printf(out, "%s_count{function=\"%s\"} %" PRIu64 "\n", name, row->function,
                         count);
}

static const struct function_metric_family requests = {"skep_function_http_requests_total",
                                                       "Finished HTTP requests." /* by status */,
                                                       "counter", 0, 0};
static const struct function_metric_family latencies = {
    "skep_function_http_latency_seconds",
    "Time from an HTTP request's head to its response's head.", "histogram", 0, 0};

static struct status print_statuses(const struct usage_row *row, struct buffer *out)
{
    const struct web_totals *t = row->web;
    for (size_t i = 0; i < USAGE_STATUSES_MAX && t->statuses[i].status != 0; i++) {
        TRY(buffer_printf(out, "%s{function=\"%s\",status=\"%" PRIu32 "\"} %" PRIu64 "\n",
                          requests.name, row->function, t->statuses[i].status,
                          t->statuses[i].count));
    }
    return t->other_statuses == 0
               ? status_ok()
               : buffer_printf(out, "%s{function=\"%s\",status=\"other\"} %" PRIu64 "\n",
                               requests.name, row->function, t->other_statuses);
}

static struct status print_requests(const struct usage_row *rows, unsigned count,
                                    const struct bounds *bounds, struct buffer *out)
{
    bool any = false;
    for (unsigned i = 0; i < count; i++) {
        if (rows[i].web != nullptr) {
            TRY(any ? status_ok() : print_head(&requests, out));
            TRY(print_statuses(&rows[i], out));
            any = true;
        }
    }
    TRY(any ? print_head(&latencies, out) : status_ok());
    for (unsigned i = 0; i < count; i++) {
        const struct web_totals *t = rows[i].web;
        if (t != nullptr) {
            TRY(print_durations(latencies.name, &rows[i], t->durations, t->duration_us, bounds,
                                out));
        }
    }
    return status_ok();
}

static struct status print_rows(const struct usage_row *rows, unsigned count, struct buffer *out)
{
    for (size_t k = 0; k < countof(families); k++) {
        TRY(print_head(&families[k], out));
        for (unsigned i = 0; i < count; i++) {
            TRY(print_numbers(&families[k], &rows[i], out));
        }
    }
    struct bounds bounds = {.texts[USAGE_BOUNDS] = "+Inf"};
    for (size_t i = 0; i < USAGE_BOUNDS; i++) {
        (void)snprintf(bounds.texts[i], sizeof bounds.texts[i], "%g",
                       (double)usage_bounds_us[i] / 1e6);
    }
    TRY(print_head(&durations, out));
    for (unsigned i = 0; i < count; i++) {
        const struct usage_totals *t = &rows[i].totals;
        TRY(print_durations(durations.name, &rows[i], t->durations, t->duration_us, &bounds, out));
    }
    return print_requests(rows, count, &bounds, out);
}

static const struct function_metric_family alerts = {
    "skep_function_alert", "1 for each active alert about the function." /* by kind */, "gauge", 0,
    0};

struct alert_lines {
    struct buffer *out;
    size_t count;
    struct status status;
};

static void print_alert(void *data, const char *function, const char *kind)
{
    struct alert_lines *l = data;
    if (l->count++ == 0) {
        l->status = print_head(&alerts, l->out);
    }
    if (status_is_ok(l->status)) {
        l->status = buffer_printf(l->out, "%s{function=\"%s\",kind=\"%s\"} 1\n", alerts.name,
                                  function, kind);
    }
}

struct status function_metrics_print(const struct core *c, struct core_time now, struct buffer *out)
{
    struct alert_lines lines = {.out = out};
    function_alerts_each(c, now, print_alert, &lines);
    TRY(lines.status);
    struct usage_row *rows = mem_zalloc(USAGE_ROWS_MAX, sizeof *rows);
    if (rows == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    unsigned count = usage_rows(c, rows);
    struct status s = count == 0 ? status_ok() : print_rows(rows, count, out);
    mem_free(rows);
    return s;
}
