/* What users read about exercises: the list, alerts, and rows of `why`. */
#include "common/dates.h"
#include "common/units.h"
#include "scheduler/core/cluster/exercise_runs.h"
#include "scheduler/core/invocations/call_faults.h"
#include "scheduler/core/model/exercise_states.h"
#include "scheduler/core/query/query_internal.h"

#include <stdio.h>
#include <string.h>

static bool is_overdue(const struct state_exercise *e, uint64_t wall_ms)
{
    return exercise_period_ms(e) != 0 && wall_ms >= exercise_overdue_ms(e);
}

static void put_texts(struct table *t, const char *key, const struct text *texts, size_t count)
{
    struct buffer all = {};
    struct status s = buffer_printf(&all, "%s", "");
    for (size_t i = 0; i < count && status_is_ok(s); i++) {
        s = buffer_printf(&all, "%s%s", i == 0 ? "" : ",", texts[i].text);
    }
    const char *text = arena_text(&t->arena, all.size == 0 ? "" : (const char *)all.data, all.size);
    t->full = t->full || !status_is_ok(s) || text == nullptr;
    put(t, key, VALUE_TEXT, text == nullptr ? "" : text);
    buffer_close(&all);
}

/* The reason of the standing verdict, which may be that of an earlier run. */
static void why_say(const struct state_exercise *e, struct line *l)
{
    if (exercise_standing(e) == e->verdict) {
        line_say(l, "%s", e->why);
        return;
    }
    char failed[DATE_STRING_BYTES];
    date_format(e->failed_ms, failed);
    line_say(l, "%s", e->failing[0].text);
    if (e->failing_count > 1) {
        line_say(l, " and %zu more", e->failing_count - 1);
    }
    line_say(l, " failed at %s, and passed in no later run; the last run: %s%s%s", failed,
             e->platform_only ? EXERCISE_PLATFORM_ONLY : exercise_verdict_name(e->verdict),
             e->why[0] == '\0' ? "" : ": ", e->why);
}

static void put_exercise(const struct core *c, const struct state_exercise *e, struct table *t)
{
    const struct call_fault *f = call_fault_find(c, e->function);
    const bool stopping = e->verdict == EXERCISE_RUNNING && !exercise_runs_goes_on(c, e);
    char report[DIGEST_STRING_BYTES] = "", run[ID_STRING_BYTES] = "";
    if (!id_is_zero(e->run)) {
        id_format(e->run, EXERCISE_RUN_PREFIX, run);
    }
    if (!digest_is_zero(&e->report)) {
        digest_format(&e->report, report);
    }
    const char *stopped = stopping ? exercise_verdict_name(EXERCISE_STOPPED) : nullptr;
    const uint64_t period_ms = exercise_period_ms(e);
    struct line why = {.used = 0};
    why_say(e, &why);
    row_begin(t);
    put(t, "name", VALUE_TEXT, e->name);
    put(t, "function", VALUE_TEXT, e->function);
    put(t, "state", VALUE_TEXT, stopping ? stopped : exercise_verdict_name(exercise_standing(e)));
    put(t, "verdict", VALUE_TEXT, stopping ? stopped : exercise_standing_name(e));
    put(t, "last_run", VALUE_TEXT, stopping ? stopped : exercise_verdict_name(e->verdict));
    put_bool(t, "platform_only", e->platform_only);
    put_texts(t, "failing", e->failing, e->failing_count);
    put_number(t, "failed_ms", e->failed_ms);
    put_bool(t, "scheduled", e->scheduled);
    put(t, "run", VALUE_TEXT, run);
    put(t, "by", VALUE_TEXT, e->by);
    put_number(t, "since_ms", e->since_ms);
    put_number(t, "until_ms", e->until_ms);
    put_number(t, "ended_ms", e->ended_ms);
    put_texts(t, "targets", e->targets, e->targets_count);
    put_number(t, "step", e->step);
    put(t, "fault", VALUE_TEXT, e->fault);
    put_number(t, "affected", f != nullptr && id_compare(f->run, e->run) == 0 ? f->affected : 0);
    put_number(t, "every_ms", period_ms);
    put_number(t, "due_ms", period_ms == 0 ? 0 : e->counted_ms + period_ms);
    put_bool(t, "overdue", is_overdue(e, core_wall_ms(c, t->now)));
    put(t, "report", VALUE_TEXT, report);
    put(t, "why", VALUE_TEXT, why.text);
}

struct status ask_exercises(const struct core *c, const struct query *q, struct table *t,
                            struct errmsg *)
{
    const bool all = gate_may(c, MAY(CLUSTER_READ) | MAY(EXERCISE_RUN), &access_cluster);
    for (const struct catalog_exercise *x = c->catalog.exercises; x != nullptr; x = x->next) {
        const struct state_exercise *e = &x->record;
        if ((q->name[0] == '\0' || strcmp(q->name, e->name) == 0) &&
            (all || (!exercise_is_of_cluster(e) && gate_sees(c, e->function)))) {
            put_exercise(c, e, t);
        }
    }
    return status_ok();
}

void why_exercise(const struct core *c, const char *function, struct table *t)
{
    const struct call_fault *f = call_fault_find(c, function);
    if (!call_fault_is_active(c, t->now, f)) {
        return;
    }
    struct line l = {.used = 0};
    line_say(&l, "exercise %s %s %g%% of its attempts", f->exercise,
             f->delay_ms == 0 ? "fails" : "delays", f->share_milli / 10.0);
    if (f->delay_ms != 0) {
        line_say(&l, " by %u ms", f->delay_ms);
    }
    line_say(&l, " for another %llu s, %llu of %llu so far; end it with skep exercise stop",
             (unsigned long long)((f->until_ms - core_wall_ms(c, t->now) + 999) / 1000),
             (unsigned long long)f->affected, (unsigned long long)f->attempts);
    line_row(t, function, "exercise", &l);
}

/* The object is the function, where there is one: the names of exercises repeat between teams. */
void exercise_alerts(struct core *c, struct core_time now)
{
    const uint64_t wall_ms = core_wall_ms(c, now);
    for (const struct catalog_exercise *x = c->catalog.exercises; x != nullptr; x = x->next) {
        const struct state_exercise *e = &x->record;
        struct alert_found found = {.object = e->function[0] != '\0' ? e->function : e->name,
                                    .command = "skep exercise list"};
        const bool failed = e->verdict == EXERCISE_FAILED || e->failing_count > 0;
        if (failed || e->missed || e->verdict == EXERCISE_ABANDONED) {
            struct line why = {.used = 0};
            why_say(e, &why);
            found.kind = ALERT_EXERCISE_FAILED;
            alert_raise(c, now, &found, "exercise %s %s%s%s", e->name,
                        failed                             ? "failed"
                        : e->verdict == EXERCISE_ABANDONED ? "was abandoned"
                        : e->verdict == EXERCISE_REFUSED   ? "could not run"
                                                           : "ran without a result",
                        why.text[0] == '\0' ? "" : ": ", why.text);
        }
        if (is_overdue(e, wall_ms) && e->verdict != EXERCISE_RUNNING) {
            char every[UNIT_STRING_BYTES];
            unit_format(UNIT_DURATION, exercise_period_ms(e), every);
            found.kind = ALERT_EXERCISE_OVERDUE;
            alert_raise(c, now, &found,
                        "exercise %s is due every %s, and no run has passed or failed in that time",
                        e->name, every);
        }
    }
}
