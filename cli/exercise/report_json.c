/* A report for programs. Keys that end in _us are durations, or times since began_ms. */
#include "cli/exercise/report_forms.h"

#include "cli/exercise/verdict.h"
#include "cli/exercise/workload.h"
#include "common/build_version.h"
#include "common/check.h"
#include "common/json_buffer.h"
#include "common/mem.h"

static void put(json_t *object, const char *key, json_t *value)
{
    CHECK(json_object_set_new(object, key, value) == 0);
}

static json_t *number(uint64_t n)
{
    return json_integer((json_int_t)n);
}

static json_t *number_if(bool known, uint64_t n)
{
    return known ? number(n) : json_null();
}

static json_t *child(json_t *object, const char *key, json_t *value)
{
    put(object, key, value);
    return value;
}

static json_t *item(json_t *list)
{
    json_t *object = json_object();
    CHECK(json_array_append_new(list, object) == 0);
    return object;
}

static json_t *texts(const char *const *items, size_t count)
{
    json_t *list = json_array();
    for (size_t i = 0; i < count; i++) {
        CHECK(json_array_append_new(list, json_text(items[i])) == 0);
    }
    return list;
}

static void criteria_put(json_t *to, const struct exercise_trial *t)
{
    static const char *const units[] = {
        [AMOUNT_COUNT] = "count", [AMOUNT_MS] = "ms", [AMOUNT_SHARE] = "ppm"};
    for (enum criterion c = 0; c < CRITERIA_COUNT; c++) {
        const struct bound limit = verdict_limit(t, c);
        if (limit.set || t->values[c].set) {
            json_t *o = child(to, criterion_name(c), json_object());
            put(o, "limit", number_if(limit.set, limit.value));
            put(o, "value", number_if(t->values[c].set, t->values[c].value));
            put(o, "unit", json_string(units[criterion_amount(c)]));
            put(o, "verdict",
                limit.set ? json_string(verdict_name(verdict_of_criterion(t, c))) : json_null());
        }
    }
}

static void subjects_put(json_t *list, const struct exercise_trial *t)
{
    for (size_t i = 0; i < t->subjects_count; i++) {
        const struct subject *s = &t->subjects[i];
        const enum verdict v = subject_verdict(s);
        json_t *o = item(list);
        put(o, "kind", json_string(workload_kind_name(s->kind)));
        put(o, "name", json_text(s->name));
        put(o, "command", s->detail[0] != '\0' ? json_text(s->detail) : json_null());
        put(o, "ok", number(s->ok));
        put(o, "failed", number_if(!s->is_blind, s->failed));
        put(o, "recovery_us", number(s->outage.us + s->unseen_us));
        put(o, "unseen_us", number(s->unseen_us));
        put(o, "recovered",
            json_boolean(s->outage.over && !s->is_blind && (s->hit & ~s->served) == 0));
        put(o, "hit", json_boolean(s->hit != 0));
        put(o, "limit_ms", number_if(s->limit.set, s->limit.value));
        put(o, "excused", s->excuse != nullptr ? json_string(s->excuse) : json_null());
        put(o, "verdict", v != VERDICT_NONE ? json_string(verdict_name(v)) : json_null());
        put(o, "why", json_text(v == VERDICT_NOT_MEASURED ? subject_doubt(s) : ""));
        if (s->kind == SUBJECT_URL) {
            put(o, "for", json_text(s->users));
            put(o, "remedy", s->remedy != nullptr ? json_text(s->remedy) : json_null());
        }
    }
}

static void sandboxes_put(json_t *list, const struct exercise_trial *t)
{
    for (const struct trial_sandbox *box = t->sandboxes; box != nullptr; box = box->hh.next) {
        if (box->end == nullptr) {
            continue;
        }
        json_t *o = item(list);
        put(o, "id", json_text(box->id));
        put(o, "function", json_text(box->function));
        put(o, "node", json_text(box->node));
        put(o, "owner", json_text(box->owner));
        put(o, "excepted", json_boolean(box->is_excepted));
        put(o, "end", json_text(box->end));
    }
}

static void steps_put(json_t *list, const struct exercise_trial *t, const struct findings *f)
{
    for (size_t i = 0; i < t->steps_count; i++) {
        const struct trial_step *s = &t->steps[i];
        const struct outage recovery = f != nullptr ? f->recovery[i] : (struct outage){};
        bool waits = s->step->fault == STEP_WAIT;
        json_t *o = item(list);
        put(o, "step", number(i + 1));
        put(o, "action", json_string(waits ? "wait" : step_fault_name(s->step->fault)));
        put(o, "targets", texts(s->targets, s->targets_count));
        put(o, "ordered_us", number_if(s->ordered, s->ordered_us));
        put(o, "begun_us", number_if(s->begun_us != 0, s->begun_us));
        put(o, "ended_us", number_if(s->ended_us != 0, s->ended_us));
        put(o, "took_effect", waits ? json_null() : json_boolean(s->took_effect));
        put(o, "evidence", json_text(s->evidence));
        put(o, "recovery_us", number_if(recovery.over, recovery.us));
    }
}

static json_t *requests_of(const struct report *r, const struct samples *s)
{
    json_t *kind = json_object();
    for (enum phase p = 0; p < PHASES; p++) {
        const struct span span = findings_phase(r->findings, r->trial, p);
        const struct measure_counts n = samples_count(s, span.from_us, span.to_us);
        json_t *o = child(kind, phase_name(p), json_object());
        put(o, "from_us", number(span.from_us));
        put(o, "to_us", number(span.to_us));
        put(o, "sent", number(n.sent));
        put(o, "ok", number(n.ok));
        put(o, "failed", number(n.failed));
        put(o, "limited", number(n.limited));
        put(o, "p50_us", number_if(n.sent > 0, n.p50_us));
        put(o, "p99_us", number_if(n.sent > 0, n.p99_us));
        put(o, "max_us", number_if(n.sent > 0, n.max_us));
        put(o, "slowest_result_us", number_if(n.finished_max_us > 0, n.finished_max_us));
    }
    struct report_series series;
    report_series_fill(&series, r->findings, s);
    put(kind, "interval_us", number(series.interval_us));
    json_t *list = child(kind, "series", json_array());
    for (size_t i = 0; i < series.count; i++) {
        const struct report_point *p = &series.points[i];
        json_t *o = item(list);
        put(o, "at_us", number(series.from_us + i * series.interval_us));
        put(o, "sent", number(p->sent));
        put(o, "succeeded", number(p->succeeded));
        put(o, "failed", number(p->failed));
        put(o, "p50_us", number_if(p->sent > 0, p->p50_us));
        put(o, "max_us", number_if(p->sent > 0, p->max_us));
    }
    return kind;
}

static json_t *load_of(const struct report *r)
{
    const struct findings *f = r->findings;
    json_t *load = json_object();
    put(load, "acknowledged", number(f->recheck.acknowledged));
    put(load, "done", number(f->recheck.done));
    put(load, "dead", number(f->recheck.dead));
    put(load, "lost", number(f->recheck.lost));
    put(load, "twice", number(f->recheck.twice));
    put(load, "unchecked", number(f->recheck.unchecked));
    json_t *gaps = child(load, "gaps", json_array());
    for (size_t i = 0; i < f->gaps_count; i++) {
        json_t *o = item(gaps);
        put(o, "from_us", number(f->gaps[i].from_us));
        put(o, "to_us", number(f->gaps[i].to_us));
        put(o, "cause", json_string(f->gaps[i].stalled ? "stalled" : "isolated"));
    }
    put(load, "spawns", requests_of(r, &f->spawns));
    put(load, "calls", requests_of(r, &f->calls));
    return load;
}

static void record_put(json_t *root, const struct exercise_trial *t)
{
    json_t *guards = child(root, "guards", json_array());
    for (size_t i = 0; i < t->guards_count; i++) {
        json_t *o = item(guards);
        put(o, "guard", json_text(t->guards[i].name));
        put(o, "limit", json_text(t->guards[i].limit));
        put(o, "value", json_text(t->guards[i].value));
        put(o, "ok", json_boolean(t->guards[i].ok));
    }
    json_t *events = child(root, "events", json_array());
    for (size_t i = 0; i < t->events_count; i++) {
        json_t *o = item(events);
        put(o, "at_us", number(t->events[i].at_us));
        put(o, "text", json_text(t->events[i].text));
    }
    put(root, "functions", texts(t->functions, t->functions_count));
    put(root, "notes", texts(t->notes, t->notes_count));
}

void report_json(const struct report *r, FILE *to)
{
    const struct exercise_trial *t = r->trial;
    json_t *root = mem_must(json_object());
    put(root, "exercise", json_text(t->exercise->name));
    put(root, "verdict", json_string(verdict_name(t->verdict)));
    put(root, "why", json_text(t->why));
    put(root, "purpose", json_text(t->exercise->why != nullptr ? t->exercise->why : ""));
    put(root, "run", json_string(t->id));
    put(root, "cluster", json_text(t->cluster));
    put(root, "by", json_text(t->by));
    put(root, "began_ms", number(t->began_unix_ms));
    put(root, "ended_us", number(t->ended_us));
    put(root, "version", json_text(build_version));
    put(root, "report", json_text(r->stem));
    put(root, "file_sha256", json_string(r->file_sha256));
    put(root, "file", json_text(r->file));
    put(root, "platform_only", json_boolean(workload_is_platform_only(t)));
    subjects_put(child(root, "workload", json_array()), t);
    sandboxes_put(child(root, "sandboxes_ended", json_array()), t);
    criteria_put(child(root, "criteria", json_object()), t);
    steps_put(child(root, "steps", json_array()), t, r->findings);
    record_put(root, t);
    put(root, "load", r->findings != nullptr ? load_of(r) : json_null());
    (void)json_dumpf(root, to, JSON_INDENT(2));
    (void)fputc('\n', to);
    json_decref(root);
}
