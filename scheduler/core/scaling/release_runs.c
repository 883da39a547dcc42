#include "scheduler/core/scaling/release_runs.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/submit.h"
#include "scheduler/core/scaling/release_split.h"
#include "scheduler/core/scaling/release_starts.h"
#include "scheduler/core/scaling/start_failures.h"
#include "scheduler/state/function_spec.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    AGAIN_US = 1000000,
    LATE_RESULT_MS = 60000, /* after a release: a result of an unknown instance may be its */
    ALERT_MS = 24 * 3600 * 1000,
};

/* ---- Following the record ---- */

void release_run_close(struct function_state *f)
{
    mem_free(f->release);
    f->release = NULL;
}

static void state_tell(struct core *c, struct core_time now, const struct function_state *f,
                       const struct state_release *r)
{
    char revision[DIGEST_STRING_BYTES];
    digest_format(&r->revision, revision);
    const struct decision_subject about = {.function = f->name};
    if (r->state == RELEASE_STARTING) {
        decisions_of(c, now, about, "the canary revision %.12s starts", revision);
    } else if (r->state == RELEASE_SHIFTING) {
        decisions_of(c, now, about, "the canary revision %.12s gets %g%% of the invocations",
                     revision, release_weight(r) / 10.0);
    } else if (r->state == RELEASE_DONE) {
        decisions_of(c, now, about, "the canary revision %.12s is promoted by %s", revision,
                     r->ended_by);
    } else {
        decisions_of(c, now, about, "the canary revision %.12s is %s by %s: %s", revision,
                     r->state == RELEASE_BACK ? "rolled back" : "superseded", r->ended_by,
                     r->reason);
    }
}

static void step_begin(struct core *c, struct core_time now, struct function_state *f)
{
    struct release_run *run = f->release;
    run->moves = run->record->moves;
    run->step_us = now.mono_us;
    run->step = (struct release_counts){0};
    run->worse = false;
    release_split_begin(run);
    state_tell(c, now, f, run->record);
}

void release_run_follow(struct core *c, struct core_time now, struct function_state *f,
                        const struct catalog_function *known)
{
    const struct state_release *r =
        c->leader && known != NULL && known->release != NULL ? &known->release->record : NULL;
    struct release_run *run = f->release;
    if (run != NULL && (r == NULL || r->id != run->id || r->began_ms != run->began_ms)) {
        release_run_close(f);
    } else if (run != NULL) {
        run->record = r;
        if (run->moves != r->moves) {
            c->stats.releases_promoted += r->state == RELEASE_DONE;
            c->stats.releases_rolled_back += r->state == RELEASE_BACK;
            step_begin(c, now, f);
        }
        if (!release_is_open(r) && (r->state != RELEASE_BACK || r->followed)) {
            release_run_close(f);
        }
    }
    if (f->release == NULL && f->canary != NULL) {
        CHECK(r != NULL);
        run = f->release = mem_must(mem_zalloc(1, sizeof *run));
        run->record = r;
        run->id = r->id;
        run->began_ms = r->began_ms;
        run->ready_us = now.mono_us;
        step_begin(c, now, f);
    }
}

void release_run_restored(struct function_state *f)
{
    if (f->release != NULL) {
        f->release->restored = true;
    }
}

/* ---- Results ---- */

static void error_note(const struct core *c, struct core_time now, struct release_run *run,
                       const char *what, const char *words)
{
    (void)snprintf(run->error, sizeof run->error, "%s%s%s", what, words[0] == '\0' ? "" : ": ",
                   words);
    run->error_ms = durable_wall_ms(c, now);
}

/* The error of a durable attempt is erased with its invocation, so it is not copied here. */
static void failure_note(const struct core *c, struct core_time now, const struct attempt *a,
                         enum status_code code, const char *message)
{
    char what[32];
    (void)snprintf(what, sizeof what, "HTTP status %u", a->stream.http_status);
    if (a->job != NULL) {
        char id[ID_STRING_BYTES], text[ID_STRING_BYTES + 64];
        id_format(a->id, INVOCATION_PREFIX, id);
        (void)snprintf(text, sizeof text, "see skep invocation attempts %s", id);
        error_note(c, now, a->function->release, status_name(code), text);
        return;
    }
    const bool quotes =
        code != STATUS_OK && message != NULL && !spec_is_sensitive(&a->function->current->spec);
    error_note(c, now, a->function->release, code == STATUS_OK ? what : status_name(code),
               quotes ? message : "");
}

/* again: a response whose head was counted as a success has failed. If the counts have
 * restarted since, there may be no success to turn into that failure. */
static void result_count(struct release_count *count, bool failed, bool again)
{
    const bool has_success = count->results > count->failures;
    if (!again || !has_success) {
        count->results++;
    }
    count->failures += failed;
}

void release_run_result(struct core *c, struct core_time now, struct attempt *a,
                        enum status_code code, const char *message)
{
    struct release_run *run = a->function->release;
    const bool again = a->counted;
    /* What a superseded canary still runs says nothing about the old revision. */
    const bool compared =
        instance_is_live(a->instance) ||
        digest_compare(&a->instance->side->id, &a->function->handover.revision) == 0;
    /* A stream may well last until its timeout, and an upload depends on its client. */
    if (!compared || (a->stream.body_asked && code == STATUS_TIMEOUT) || a->pin != NULL ||
        code == STATUS_CANCELED || code == STATUS_UNKNOWN ||
        (again && (code == STATUS_OK || code == STATUS_TIMEOUT || a->stream.http_status >= 500))) {
        return;
    }
    a->counted = true;
    const bool canary = a->instance->side == a->function->canary;
    const bool failed = code != STATUS_OK || attempt_has_failed(a, code);
    result_count(canary ? &run->step.canary : &run->step.old, failed, again);
    result_count(canary ? &run->total.canary : &run->total.old, failed, again);
    if (!again) {
        usage_spread_add(&run->durations[canary ? SIDE_CANARY : SIDE_OLD], now.mono_us - a->sent_us,
                         1);
    }
    if (canary && failed) {
        failure_note(c, now, a, code, message);
    } else if (canary) {
        run->failed_starts = 0;
    }
    const bool was_worse = run->worse;
    run->worse = release_rule_is_worse(&run->step, &run->total);
    if (run->worse && !was_worse) {
        rounds_hasten(c);
    }
}

void release_run_start_failed(struct core *c, struct core_time now, struct function_state *f,
                              const char *message)
{
    f->release->failed_starts += f->canary->ready == 0;
    error_note(c, now, f->release, "a failed start", message);
}

void release_run_exited(struct core *c, struct core_time now, const struct instance *i,
                        enum status_code code, const char *message)
{
    const struct function_state *f = i->function;
    const bool stopped = i->state != INSTANCE_READY || (i->ending && code == STATUS_OK);
    if (i->side == f->canary && !stopped && i->used_us == i->ready_us && start_is_own_fault(code)) {
        f->release->failed_starts += f->canary->ready <= 1;
        error_note(c, now, f->release, "an exit before the first invocation", message);
    }
}

bool release_run_covers(const struct core *c, const struct function_state *f,
                        const struct instance *i)
{
    if (i != NULL && instance_is_live(i)) {
        return i->side == f->canary;
    }
    const struct catalog_function *k = catalog_function_find(&c->catalog, f->name);
    const struct state_release *r = k == NULL || k->release == NULL ? NULL : &k->release->record;
    if (r == NULL || r->state == RELEASE_DONE) {
        return false;
    }
    const struct catalog_revision *tried = catalog_revision_find(k, &r->revision);
    if (r->followed && tried != NULL && tried->order > r->id) {
        return false; /* It has been the current revision since. */
    }
    return i != NULL ? digest_compare(&i->side->id, &r->revision) == 0
                     : release_is_open(r) || c->catalog.time_ms < r->moved_ms + LATE_RESULT_MS;
}

void release_run_figures(const struct release_run *r, struct release_figures out[RELEASE_SIDES])
{
    for (size_t side = 0; side < RELEASE_SIDES; side++) {
        const struct release_count *count = side == SIDE_CANARY ? &r->total.canary : &r->total.old;
        out[side] =
            (struct release_figures){.calls = count->results,
                                     .failures = count->failures,
                                     .p50_us = usage_spread_percentile(&r->durations[side], 50),
                                     .p99_us = usage_spread_percentile(&r->durations[side], 99)};
    }
}

/* ---- Moves ---- */

static struct release_view view_of(struct core_time now, const struct function_state *f)
{
    const struct release_run *run = f->release;
    const struct state_release *r = run->record;
    return (struct release_view){
        .shifting = r->state == RELEASE_SHIFTING,
        .first_step = r->step == 0,
        .last_step = r->step + 1 == r->steps_count,
        .hold = r->hold,
        .step = run->step,
        .total = run->total,
        .running = f->canary->slots,
        .ready = f->canary->ready,
        .starting = f->canary->starting,
        .failed_starts = run->failed_starts,
        .never_fits = run->never_fits,
        .step_ms = (now.mono_us - run->step_us) / 1000,
        .unready_ms = (now.mono_us - run->ready_us) / 1000,
        .lacking_ms = run->lacking_us == 0 ? 0 : (now.mono_us - run->lacking_us) / 1000,
        .timeout_ms = f->canary->revision->spec.timeout_ms,
        .boot_ms = run->boot_ms};
}

static enum release_cause cause_explain(const struct function_state *f,
                                        enum release_verdict verdict, char out[REASON_BYTES_MAX])
{
    const struct release_run *run = f->release;
    const struct release_counts *n = run->step.canary.failures == 0 ? &run->total : &run->step;
    if (verdict == RELEASE_BACK_FAILURES) {
        (void)snprintf(out, REASON_BYTES_MAX,
                       "%" PRIu64 " of %" PRIu64
                       " invocations failed on the canary revision, and %" PRIu64 " of %" PRIu64
                       " on the old revision",
                       n->canary.failures, n->canary.results, n->old.failures, n->old.results);
        return RELEASE_CAUSE_FAILURES;
    }
    if (verdict == RELEASE_BACK_STARTS) {
        (void)snprintf(out, REASON_BYTES_MAX, "%u starts of the canary revision failed",
                       run->failed_starts);
        return RELEASE_CAUSE_START;
    }
    if (run->lacking_why[0] != '\0') {
        (void)snprintf(
            out, REASON_BYTES_MAX,
            "there is no capacity for the canary revision beside the old revision (%.190s)",
            run->lacking_why);
        return RELEASE_CAUSE_CAPACITY;
    }
    (void)snprintf(out, REASON_BYTES_MAX,
                   "no instance of the canary revision became ready in time");
    return RELEASE_CAUSE_START;
}

struct move_sent {
    struct core *core;
    char function[NAME_BYTES_MAX + 1];
};

static void on_moved(void *data, struct status s, const char *message, uint64_t index)
{
    (void)message;
    (void)index;
    struct move_sent *sent = data;
    const struct function_state *f = function_state_find(sent->core, sent->function);
    if (f != NULL && f->release != NULL) {
        f->release->proposed = 0;
        f->release->again_us = status_is_ok(s) ? 0 : sent->core->applying.mono_us + AGAIN_US;
    }
    mem_free(sent);
}

static void move_propose(struct core *c, struct core_time now, const struct function_state *f,
                         enum release_verdict verdict)
{
    struct release_run *run = f->release;
    const struct state_release *r = run->record;
    struct release_figures figures[RELEASE_SIDES];
    char reason[REASON_BYTES_MAX] = "";
    struct command_release_move m = {
        .name = f->name, .id = r->id, .moves = r->moves, .reason = reason};
    if (verdict == RELEASE_GO_STEP) {
        m.state = RELEASE_SHIFTING;
        m.step = r->state == RELEASE_STARTING ? 0 : r->step + 1;
    } else {
        release_run_figures(run, figures);
        m.state = verdict == RELEASE_GO_DONE ? RELEASE_DONE : RELEASE_BACK;
        m.cause = m.state == RELEASE_DONE ? RELEASE_CAUSE_NONE : cause_explain(f, verdict, reason);
        m.figures = figures;
        m.figures_count = RELEASE_SIDES;
    }
    struct move_sent *sent = mem_must(mem_zalloc(1, sizeof *sent));
    sent->core = c;
    memcpy(sent->function, f->name, sizeof sent->function);
    run->proposed = m.state;
    const struct command cmd = {
        .type = COMMAND_RELEASE_MOVE, .by = "scheduler", .command_release_move = m};
    core_submit_end(c, now, &cmd, on_moved, sent);
}

void release_run_tick(struct core *c, struct core_time now, struct function_state *f)
{
    struct release_run *run = f->release;
    release_starts_tick(c, now, f);
    /* A cluster without a ready node says nothing about the canary, so its clocks stop. */
    const bool no_nodes = fleet_totals(c->fleet).nodes == 0;
    run->restored = run->restored && f->canary->ready == 0;
    if (run->lacking_us != 0 && (no_nodes || run->restored)) {
        run->lacking_us = now.mono_us;
    }
    if (f->canary->ready > 0 || no_nodes || !core_settled(c, now)) {
        run->ready_us = now.mono_us;
    }
    if (!core_settled(c, now) || run->proposed != 0 || now.mono_us < run->again_us) {
        return;
    }
    const struct release_view view = view_of(now, f);
    const enum release_verdict verdict = release_rule_next(&view);
    if (verdict >= RELEASE_GO_STEP) {
        move_propose(c, now, f, verdict);
    }
}

/* ---- For people ---- */

void release_run_explain(struct core_time now, const struct function_state *f,
                         char out[REASON_BYTES_MAX])
{
    const struct release_view v = view_of(now, f);
    const enum release_verdict verdict = release_rule_next(&v);
    const uint64_t max_s = v.first_step ? RELEASE_FIRST_MAX_S : RELEASE_LATER_MAX_S;
    const char *text = "its next move to be committed";
    if (verdict == RELEASE_WAIT_RESULTS) {
        (void)snprintf(out, REASON_BYTES_MAX,
                       "%d results of the canary revision (%" PRIu64 " so far), or %" PRIu64
                       " more seconds",
                       v.first_step ? RELEASE_FIRST_RESULTS : RELEASE_LATER_RESULTS,
                       v.step.canary.results, max_s - v.step_ms / 1000);
        return;
    }
    if (verdict == RELEASE_WAIT_INSTANCE && f->release->lacking_why[0] != '\0') {
        (void)snprintf(out, REASON_BYTES_MAX, "capacity for the canary revision (%.220s)",
                       f->release->lacking_why);
        return;
    }
    if (verdict == RELEASE_WAIT_USER) {
        (void)snprintf(out, REASON_BYTES_MAX, "skep release promote %s", f->name);
        return;
    }
    if (verdict == RELEASE_WAIT_INSTANCE) {
        text = "an instance of the canary revision to become ready";
    } else if (verdict == RELEASE_WAIT_TIME) {
        text = "the minimum time of a step";
    } else if (verdict == RELEASE_WAIT_PROOF) {
        text = v.total.canary.results == 0
                   ? "the first result of the canary revision"
                   : "more results, because most invocations of the canary revision failed";
    }
    (void)snprintf(out, REASON_BYTES_MAX, "%s", text);
}

void release_run_alert(struct core *c, struct core_time now, const struct function_state *f)
{
    const struct catalog_function *k = catalog_function_find(&c->catalog, f->name);
    const struct state_release *r = k == NULL || k->release == NULL ? NULL : &k->release->record;
    if (r == NULL || r->state != RELEASE_BACK || r->cause == RELEASE_CAUSE_USER || r->followed ||
        durable_wall_ms(c, now) >= r->moved_ms + ALERT_MS) {
        return;
    }
    char revision[DIGEST_STRING_BYTES];
    digest_format(&r->revision, revision);
    const struct alert_found found = {.kind = ALERT_RELEASE_ROLLED_BACK,
                                      .object = f->name,
                                      .command = "skep release status",
                                      .options = ""};
    alert_raise(c, now, &found, "the canary revision %.12s was rolled back because %s", revision,
                r->reason);
}
