/* The content of a report for people. */
#include "cli/exercise/report_forms.h"

#include "cli/exercise/verdict.h"
#include "cli/exercise/workload.h"
#include "common/build_version.h"
#include "common/check.h"
#include "common/dates.h"
#include "common/mem.h"
#include "common/readable.h"
#include "common/store/digest.h"

#include <inttypes.h>
#include <stdarg.h>
#include <string.h>

enum {
    CELL_BYTES = 2048,
    NAMES_SHOWN_MAX = 12,
    FUNCTIONS_SHOWN_MAX = 30,
    INTERVAL_US_MIN = 500 * 1000
};

#define ROW(r, part, ...) row_add(r, part, (struct report_row){.cells = {__VA_ARGS__}})

static struct report_row *row_add(struct report *r, enum report_part part, struct report_row row)
{
    struct report_table *t = &r->tables[part];
    t->rows = mem_must(mem_grow(t->rows, t->count, &t->capacity, sizeof *t->rows));
    t->rows[t->count] = row;
    return &t->rows[t->count++];
}

TRIAL_FORMAT(2) static const char *text(struct report *r, const char *format, ...)
{
    char cell[CELL_BYTES];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(cell, sizeof cell, format, args);
    va_end(args);
    return mem_must(arena_text(&r->arena, cell, strlen(cell)));
}

static const char *number(struct report *r, uint64_t n)
{
    return text(r, "%" PRIu64, n);
}

static const char *duration(struct report *r, uint64_t us)
{
    char out[READABLE_BYTES];
    readable_duration(us, out);
    return text(r, "%s", out);
}

static const char *moment(struct report *r, uint64_t us)
{
    return text(r, "%.2fs", (double)us / 1e6);
}

static const char *amount(struct report *r, enum criterion c, struct bound b)
{
    char out[AMOUNT_TEXT_BYTES];
    amount_format(criterion_amount(c), b.value, out);
    return b.set ? text(r, "%s", out) : "-";
}

static const char *names(struct report *r, const char *const *items, size_t count)
{
    const char *list = count == 0 ? "-" : items[0];
    for (size_t i = 1; i < count && i < NAMES_SHOWN_MAX; i++) {
        list = text(r, "%s, %s", list, items[i]);
    }
    return count > NAMES_SHOWN_MAX ? text(r, "%s and %zu more", list, count - NAMES_SHOWN_MAX)
                                   : list;
}

static void run_rows(struct report *r)
{
    const struct exercise_trial *t = r->trial;
    const struct exercise_load *load = &t->exercise->load;
    char began[DATE_STRING_BYTES];
    date_format(t->began_unix_ms, began);
    if (t->exercise->why != nullptr && t->exercise->why[0] != '\0') {
        ROW(r, REPORT_RUN, "purpose", t->exercise->why);
    }
    ROW(r, REPORT_RUN, "cluster", t->cluster);
    ROW(r, REPORT_RUN, "run", t->id);
    ROW(r, REPORT_RUN, "run by", t->by);
    ROW(r, REPORT_RUN, "began", text(r, "%s, for %s", began, duration(r, t->ended_us)));
    if (r->findings != nullptr) {
        ROW(r, REPORT_RUN, "load",
            text(r, "%g spawns/s and %g calls/s of the probe function, %" PRIu64 " bytes each",
                 (double)load->spawns_milli / 1000, (double)load->calls_milli / 1000,
                 load->payload_bytes));
    }
    if (t->functions_count > 0) {
        ROW(r, REPORT_RUN, "functions on targets", names(r, t->functions, t->functions_count));
    }
    ROW(r, REPORT_RUN, "exercise file", text(r, "sha256:%s", r->file_sha256));
    ROW(r, REPORT_RUN, "skep version", build_version);
}

static void criteria_rows(struct report *r)
{
    static const char *const meanings[CRITERIA_COUNT] = {
        [CRITERION_RTO] = "recovery time",
        [CRITERION_RPO] = "age of the restored data",
        [CRITERION_LOST] = "acknowledged work that was lost",
        [CRITERION_TWICE] = "work that finished twice",
        [CRITERION_ERRORS] = "failed requests, from the first fault on",
        [CRITERION_CALL_ERRORS] = "failed calls, from the first fault on",
        [CRITERION_P99] = "99th percentile of latency, from the first fault on",
        [CRITERION_HEALTHY] = "time until the cluster was healthy",
        [CRITERION_DEAD] = "new dead letters",
        [CRITERION_CUT] = "event streams and WebSockets that were cut",
        [CRITERION_LEAKED] = "slots in use after the load had stopped",
        [CRITERION_REVOKED] = "time until every scheduler refused the identity"};
    const struct exercise_trial *t = r->trial;
    for (enum criterion c = 0; c < CRITERIA_COUNT; c++) {
        enum verdict v = verdict_of_criterion(t, c);
        if (v != VERDICT_NONE || t->values[c].set) {
            ROW(r, REPORT_CRITERIA, criterion_name(c), meanings[c] != nullptr ? meanings[c] : "",
                amount(r, c, verdict_limit(t, c)), amount(r, c, t->values[c]),
                v == VERDICT_NONE ? "no limit" : verdict_name(v))
                ->verdict = v;
        }
        if (v == VERDICT_NOT_MEASURED) {
            ROW(r, REPORT_LIMITS, text(r, "The criterion %s has no value.", criterion_name(c)));
        }
    }
}

/* Only an outage that was seen to end during its fault is a recovery time. */
static const char *recovery_text(struct report *r, const struct subject *s)
{
    const bool is_open = !s->outage.over || (s->was_down && s->kind != SUBJECT_GATEWAY);
    if (s->outage.us > 0 && is_open) {
        return text(r, "over %s", duration(r, s->outage.us));
    }
    if (s->is_blind || (s->outage.us == 0 && subject_verdict(s) == VERDICT_NOT_MEASURED)) {
        return "-";
    }
    return s->unseen_us > 0 && subject_verdict(s) != VERDICT_FAILED
               ? text(r, "at most %s", duration(r, s->outage.us + s->unseen_us))
               : duration(r, s->outage.us);
}

static const char *verdict_text(struct report *r, const struct subject *s)
{
    const enum verdict v = subject_verdict(s);
    if (v == VERDICT_NOT_MEASURED) {
        return text(r, "%s: %s", verdict_name(v), subject_doubt(s));
    }
    if (v == VERDICT_NONE) {
        return s->remedy != nullptr ? "not served; no limit" : "no limit";
    }
    return verdict_name(v);
}

/* The functions come with the longest outage first. */
static void subjects_rows(struct report *r)
{
    const struct exercise_trial *t = r->trial;
    size_t functions = 0;
    for (size_t i = 0; i < t->subjects_count; i++) {
        const struct subject *s = &t->subjects[i];
        const enum verdict v = subject_verdict(s);
        if (s->kind == SUBJECT_FUNCTION && functions++ >= FUNCTIONS_SHOWN_MAX) {
            continue;
        }
        const bool is_url = s->kind == SUBJECT_URL;
        const enum report_part part = s->kind == SUBJECT_GATEWAY ? REPORT_GATEWAY : REPORT_WORKLOAD;
        ROW(r, is_url ? REPORT_URLS : part, is_url ? s->users : workload_kind_name(s->kind),
            s->name, number(r, s->ok), s->is_blind ? "-" : number(r, s->failed),
            recovery_text(r, s), amount(r, CRITERION_RTO, s->limit), verdict_text(r, s))
            ->verdict = v;
        if (s->detail[0] != '\0') {
            ROW(r, REPORT_RUN, s->name, s->detail);
        }
    }
    if (functions > FUNCTIONS_SHOWN_MAX) {
        ROW(r, REPORT_LIMITS,
            text(r, "The JSON report has %zu more functions, with shorter outages.",
                 functions - FUNCTIONS_SHOWN_MAX));
    }
}

static void sandboxes_rows(struct report *r)
{
    for (const struct trial_sandbox *box = r->trial->sandboxes; box != nullptr;
         box = box->hh.next) {
        if (box->end != nullptr) {
            ROW(r, REPORT_SANDBOXES, box->id, box->function, box->node, box->owner,
                box->is_excepted ? "yes" : "no", box->end);
        }
    }
}

static void steps_rows(struct report *r)
{
    const struct exercise_trial *t = r->trial;
    for (size_t i = 0; i < t->steps_count; i++) {
        const struct trial_step *s = &t->steps[i];
        const struct outage o =
            r->findings != nullptr ? r->findings->recovery[i] : (struct outage){};
        bool waits = s->step->fault == STEP_WAIT, held = s->ended_us > s->begun_us;
        const char *effect = !s->ordered      ? "not reached"
                             : waits          ? s->evidence
                             : s->took_effect ? text(r, "seen: %s", s->evidence)
                                              : text(r, "not seen: %s", s->evidence);
        ROW(r, REPORT_STEPS, number(r, i + 1), waits ? "wait" : step_fault_name(s->step->fault),
            names(r, s->targets, s->targets_count), s->ordered ? moment(r, s->ordered_us) : "-",
            held ? duration(r, s->ended_us - s->begun_us) : "-",
            o.us == 0 ? "-" : text(r, "%s%s", o.over ? "" : "over ", duration(r, o.us)), effect)
            ->verdict = waits && s->ordered ? VERDICT_NONE
                        : s->took_effect    ? VERDICT_PASSED
                                            : VERDICT_NOT_MEASURED;
    }
}

static void requests_rows(struct report *r, const char *kind, const struct samples *s)
{
    for (enum phase p = 0; p < PHASES; p++) {
        const struct span span = findings_phase(r->findings, r->trial, p);
        const struct measure_counts n = samples_count(s, span.from_us, span.to_us);
        if (n.sent > 0) {
            ROW(r, REPORT_REQUESTS, kind, phase_name(p), number(r, n.sent), number(r, n.failed),
                number(r, n.limited), duration(r, n.p50_us), duration(r, n.p99_us),
                duration(r, n.max_us),
                n.finished_max_us == 0 ? "-" : duration(r, n.finished_max_us));
        }
    }
}

static void load_rows(struct report *r)
{
    const struct findings *f = r->findings;
    if (f == nullptr) {
        ROW(r, REPORT_LIMITS, "The run had no probe load, so it has no figures of requests.");
        return;
    }
    requests_rows(r, "spawns", &f->spawns);
    requests_rows(r, "calls", &f->calls);
    const struct recheck *k = &f->recheck;
    if (f->spawns.count > 0) {
        ROW(r, REPORT_WORK, number(r, k->acknowledged), number(r, k->done), number(r, k->dead),
            number(r, k->lost), number(r, k->twice), number(r, k->unchecked));
    }
    ROW(r, REPORT_LIMITS,
        "The figures are those of one client and the probe function. Clients with longer timeouts, "
        "and functions that start slowly, recover later.");
    if (f->spawns.count > 0) {
        ROW(r, REPORT_LIMITS,
            "\"Twice\" counts a second result or a second invocation for one key. An attempt that "
            "a fault interrupts may run again, and is not counted.");
    }
}

static void record_rows(struct report *r)
{
    const struct exercise_trial *t = r->trial;
    for (size_t i = 0; i < t->notes_count; i++) {
        ROW(r, REPORT_LIMITS, t->notes[i]);
    }
    for (size_t i = 0; i < t->guards_count; i++) {
        const struct trial_guard *g = &t->guards[i];
        enum verdict v = g->ok ? VERDICT_PASSED : VERDICT_FAILED;
        ROW(r, REPORT_GUARDS, g->name, g->limit, g->value, verdict_name(v))->verdict = v;
    }
    for (size_t i = 0; i < t->events_count; i++) {
        ROW(r, REPORT_EVENTS, moment(r, t->events[i].at_us), t->events[i].text);
    }
}

static const struct report_table empty_tables[REPORT_PARTS] = {
    [REPORT_RUN] = {.title = "Run"},
    [REPORT_WORKLOAD] =
        {.title = "Your workload",
         .caption =
             "Counts begin at the first fault. A function's recovery is the longest time in "
             "which its work waited or failed, and nothing succeeded. It passes only if a fault "
             "hit it, and it served while that fault lasted.",
         .headings = {"kind", "name", "ok", "failed", "recovery", "limit", "verdict"}},
    [REPORT_URLS] = {.title = "Your URLs",
                     .caption = "A browser has only its URL. Skep's clients go on to another "
                                "gateway. A function's own host gets connections, but no requests.",
                     .headings = {"for", "url", "ok", "failed", "recovery", "limit", "verdict"}},
    [REPORT_SANDBOXES] = {.title = "Sandboxes that ended",
                          .caption = "Their unsaved files are gone. The criterion lost counts only "
                                     "spawns.",
                          .headings = {"id", "function", "node", "owner", "excepted", "end"}},
    [REPORT_GATEWAY] = {.title = "Platform: through a gateway",
                        .caption =
                            "A stream fails when it is cut. Its recovery is its longest pause.",
                        .headings = {"kind", "name", "ok", "failed", "recovery", "limit",
                                     "verdict"}},
    [REPORT_CRITERIA] = {.title = "Criteria",
                         .headings = {"criterion", "meaning", "limit", "value", "verdict"}},
    [REPORT_STEPS] = {.title = "Steps",
                      .caption = "Recovery is the longest time from any moment of a fault to the "
                                 "first success that was sent after that moment.",
                      .headings = {"step", "action", "targets", "at", "for", "recovery", "effect"}},
    [REPORT_REQUESTS] = {.title = "Platform: spawns and calls",
                         .caption = "Latency counts from the planned time of sending to a spawn's "
                                    "acknowledgement or a call's result. \"During\" lasts from the "
                                    "first fault until the cluster is healthy.",
                         .headings = {"kind", "phase", "sent", "failed", "limited", "p50", "p99",
                                      "max", "slowest result"}},
    [REPORT_WORK] = {.title = "Platform: acknowledged spawns",
                     .caption = "After the run, the client asked again for each result and key.",
                     .headings = {"acknowledged", "done", "dead", "lost", "twice", "unchecked"}},
    [REPORT_LIMITS] = {.title = "Notes, and what was not measured"},
    [REPORT_GUARDS] = {.title = "Guards",
                       .caption = "Conditions that were checked before the first fault.",
                       .headings = {"guard", "limit", "value", "verdict"}},
    [REPORT_EVENTS] = {.title = "Events", .headings = {"at", "event"}},
};

void report_init(struct report *r, const struct exercise_trial *t, const struct findings *f)
{
    *r = (struct report){.trial = t, .findings = f};
    memcpy(r->tables, empty_tables, sizeof r->tables);
    r->stem = text(r, "%s-%s", t->exercise->name, t->id);
    r->file = mem_must(
        arena_text(&r->arena, (const char *)t->exercise->text.data, t->exercise->text.size));
    struct digest file;
    CHECK(status_is_ok(digest_of(&t->exercise->text, 1, &file)));
    digest_format(&file, r->file_sha256);
    run_rows(r);
    subjects_rows(r);
    sandboxes_rows(r);
    criteria_rows(r);
    steps_rows(r);
    record_rows(r);
    load_rows(r);
}

void report_close(struct report *r)
{
    for (size_t i = 0; i < REPORT_PARTS; i++) {
        mem_free(r->tables[i].rows);
    }
    arena_close(&r->arena);
    *r = (struct report){.trial = nullptr};
}

/* The last, partial interval is left out: it would look like a drop in throughput. */
void report_series_fill(struct report_series *out, const struct findings *f,
                        const struct samples *s)
{
    const uint64_t length_us = f->to_us - f->from_us;
    *out = (struct report_series){.from_us = f->from_us, .interval_us = INTERVAL_US_MIN};
    while (length_us / out->interval_us > REPORT_POINTS_MAX) {
        out->interval_us *= 2;
    }
    out->count = length_us / out->interval_us;
    for (size_t i = 0; i < out->count; i++) {
        uint64_t from_us = f->from_us + i * out->interval_us;
        const struct measure_counts n = samples_count(s, from_us, from_us + out->interval_us);
        out->points[i] = (struct report_point){
            .sent = n.sent, .failed = n.failed, .p50_us = n.p50_us, .max_us = n.max_us};
    }
    for (size_t i = 0; i < s->count; i++) {
        uint64_t at = (s->items[i].answered_us - f->from_us) / out->interval_us;
        if (s->items[i].succeeded && at < out->count) {
            out->points[at].succeeded++;
        }
    }
}
