/* The query `recent_functions`: each function's last 15 minutes as one row. */
#include "scheduler/core/access/gate.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/stats/meter.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    TREND_STEPS = 3, /* that one number of a trend adds up */
    TREND_NUMBERS = SERIES_STEPS_MAX / TREND_STEPS,
    LATELY_STEPS = 7, /* a whole minute, and the step that has begun */
    /* A row is small but reads up to 90 steps. It counts as so many more bytes, which makes a page
     * at most 1,000 rows, and so bounds how long one request holds up the leader. */
    ROW_WORK_BYTES = 2048,
};

struct recent_totals {
    uint64_t last; /* the number of the step that has begun */
    struct series_step sum;
    uint64_t trend[TREND_NUMBERS]; /* the newest first */
    uint64_t lately_calls, lately_failures;
};

static void on_step(void *data, const struct series_step *step)
{
    struct recent_totals *all = data;
    const uint64_t ago = all->last - step->number;
    series_step_add(&all->sum, step, true);
    all->trend[ago / TREND_STEPS] += step->values[SERIES_CALLS];
    all->lately_calls += ago < LATELY_STEPS ? step->values[SERIES_CALLS] : 0;
    all->lately_failures += ago < LATELY_STEPS ? step->values[SERIES_FAILURES] : 0;
}

/* Under this leader, or an earlier one. */
static bool was_used(const struct core *c, struct core_time now, const struct function_state *f)
{
    if (f->usage != nullptr && f->usage->meter != nullptr) {
        return true;
    }
    const struct activity *a = activity_find(c, ACTIVITY_FUNCTION, f->name);
    return a != nullptr && a->series.tiers[0].size > 0 &&
           a->series.tiers[0].last + SERIES_STEPS_MAX > now.unix_ms / SERIES_STEP_MS;
}

static void put_last_failure(const struct core *c, struct table *t, const char *function)
{
    const struct activity *a = activity_find(c, ACTIVITY_FUNCTION, function);
    struct failure last = {.code = STATUS_OK};
    for (const struct failure_entry *e = a == nullptr ? nullptr : a->failures.entries; e != nullptr;
         e = e->next) {
        last = e->failure.code != STATUS_OK ? e->failure : last;
    }
    put_number(t, "failed_ms", last.time_ms);
    put(t, "failed_code", VALUE_TEXT,
        last.code == STATUS_OK ? "" : status_name(status_from_wire(last.code)));
}

static void put_usage(const struct core *c, struct table *t, const struct function_state *f)
{
    struct recent_totals all = {.last = t->now.unix_ms / SERIES_STEP_MS};
    const struct meter_subject subject = {ACTIVITY_FUNCTION, f->name,
                                          f->usage == nullptr ? nullptr : f->usage->meter};
    const uint64_t first = all.last < SERIES_STEPS_MAX ? 0 : all.last + 1 - SERIES_STEPS_MAX;
    meter_read(
        c, t->now, &subject,
        &(struct series_reader){.first = first, .last = all.last, .visit = on_step, .data = &all});
    char trend[TREND_NUMBERS * 21 + 1];
    size_t used = 0;
    for (size_t k = TREND_NUMBERS; k-- > 0;) {
        used += (size_t)snprintf(trend + used, sizeof trend - used, "%s%" PRIu64,
                                 used == 0 ? "" : " ", all.trend[k]);
    }
    const struct usage_spread *durations = &all.sum.durations[SERIES_OF_CALLS];
    put_number(t, "calls", all.sum.values[SERIES_CALLS]);
    put_number(t, "failures", all.sum.values[SERIES_FAILURES]);
    put_number(t, "cold_starts", all.sum.values[SERIES_COLD_STARTS]);
    put_number(t, "p50_us", usage_spread_percentile(durations, 50));
    put_number(t, "p99_us", usage_spread_percentile(durations, 99));
    put(t, "trend", VALUE_TEXT, trend);
    put_number(t, "lately_ms",
               (uint64_t)(LATELY_STEPS - 1) * SERIES_STEP_MS + t->now.unix_ms % SERIES_STEP_MS);
    put_number(t, "lately_calls", all.lately_calls);
    put_number(t, "lately_failures", all.lately_failures);
    put_last_failure(c, t, f->name);
}

/* What alerts say of the function, for who may not read those. */
static void put_obstacles(const struct core *c, struct table *t, const struct function_state *f,
                          bool fails)
{
    char obstacle[REASON_BYTES_MAX] = "";
    bool pending = f->pending_us != 0;
    /* The words of a failed start are the function's own. */
    if (pending || gate_reads_words(c, f->name)) {
        trial_obstacle(c, f, obstacle, sizeof obstacle);
    }
    put_number(t, "scale_max", f->bounds.max);
    put_number(t, "durable_waiting", f->jobs->waiting);
    put_bool(t, "start_fails", fails);
    put_bool(t, "never_fits", pending && f->obstacles.never);
    put_number(t, "no_room_ms",
               allocation_is_short(f) ? (t->now.mono_us - f->pending_us) / 1000 : 0);
    put(t, "start_why", VALUE_TEXT, obstacle);
    put_calls_fail(c, t, f);
}

/* Totals of the last 15 minutes: a row for each function that was used or cannot start. */
struct status ask_recent_functions(const struct core *c, const struct query *q, struct table *t,
                                   struct errmsg *)
{
    for (const struct function_state *f = c->functions; f != nullptr; f = f->hh.next) {
        bool fails = trial_fails(c, t->now, f);
        bool told = f->current != nullptr && (was_used(c, t->now, f) || fails ||
                                              f->pending_us != 0 || failing_calls_found(t->now, f));
        if (!told || (q->name[0] != '\0' && strcmp(q->name, f->name) != 0) ||
            !gate_sees(c, f->name)) {
            continue;
        }
        row_begin(t);
        put(t, "name", VALUE_TEXT, f->name);
        if (t->row_elsewhere) {
            continue;
        }
        t->bytes += ROW_WORK_BYTES;
        if (!t->full) {
            put_usage(c, t, f);
            put_obstacles(c, t, f, fails);
        }
    }
    return status_ok();
}
