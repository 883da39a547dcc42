#include "scheduler/core/releases/release_runs.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/health/start_failures.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/releases/release_groups.h"
#include "scheduler/core/releases/release_split.h"
#include "scheduler/state/revision_history.h"

#include <stdio.h>
#include <string.h>

enum {
    LATE_RESULT_MS = 60000, /* after a release: a result of an unknown instance may be its */
    ALERT_MS = 24 * 3600 * 1000,
};

/* ---- Following the record ---- */

void release_run_close(struct function_state *f)
{
    mem_free(f->release);
    f->release = nullptr;
}

static void state_tell(struct core *c, struct core_time now, const struct function_state *f,
                       const struct state_release *r)
{
    char revision[DIGEST_STRING_BYTES];
    digest_format(&r->revision, revision);
    const struct decision_subject about = {.function = f->name};
    if (r->ending != 0) {
        decisions_of(c, now, about, "the canary revision %.12s gets %s new invocations%s%s",
                     revision, r->ending == RELEASE_DONE ? "all" : "no",
                     r->reason[0] == '\0' ? "" : ": ", r->reason);
    } else if (r->steps_count == 0 && r->state <= RELEASE_DONE) {
        decisions_of(c, now, about, "revision %.12s %s", revision,
                     r->state == RELEASE_DONE
                         ? "becomes current with the other functions of its manifest"
                         : "starts, and waits for the other functions of its manifest");
    } else if (r->state == RELEASE_STARTING) {
        decisions_of(c, now, about, "the canary revision %.12s starts", revision);
    } else if (r->state == RELEASE_SHIFTING) {
        decisions_of(c, now, about, "the canary revision %.12s gets %g%% of the invocations",
                     revision, release_weight(r) / 10.0);
    } else if (r->state == RELEASE_DONE) {
        decisions_of(c, now, about, "the canary revision %.12s is promoted by %s", revision,
                     r->ended_by);
    } else {
        decisions_of(c, now, about, "the %s revision %.12s is %s by %s: %s",
                     r->steps_count > 0 ? "canary" : "new", revision,
                     r->state == RELEASE_BACK ? "rolled back" : "superseded", r->ended_by,
                     r->reason);
    }
}

/* A deploy during a rollback begins the release again, and most members keep their records. */
static void results_forget(struct release_run *run)
{
    run->evidence = (struct release_evidence){};
    memset(run->durations, 0, sizeof run->durations);
    memset(run->losses, 0, sizeof run->losses);
    run->old_roots = run->error_ms = 0;
    run->failed_starts = 0;
    run->passed = false;
    run->error[0] = '\0';
}

/* The members follow one by one, so the first of them begins the group's step. */
static void step_begin(struct core *c, struct core_time now, struct function_state *f)
{
    struct release_run *run = f->release;
    struct release_group *g = f->canary != nullptr ? f->release_group : nullptr;
    const bool is_anew = run->record->state == RELEASE_STARTING && run->record->ending == 0;
    run->moves = run->record->moves;
    run->worse = false;
    if (is_anew) {
        results_forget(run);
    }
    release_evidence_step(&run->evidence);
    if (g != nullptr && (g->moved_index != c->catalog.index || g->step_us == 0)) {
        g->moved_index = c->catalog.index;
        g->anew_us = is_anew && g->step_us != 0 ? now.mono_us : g->anew_us;
        g->step_us = now.mono_us;
        g->worse = g->old_is_closed = false;
        if (is_anew) {
            g->roots = (struct release_evidence){};
            memset(g->rejected, 0, sizeof g->rejected);
        }
        release_evidence_step(&g->roots);
        release_split_begin(now, g);
    }
    state_tell(c, now, f, run->record);
}

void release_run_follow(struct core *c, struct core_time now, struct function_state *f,
                        const struct catalog_function *known)
{
    const struct state_release *r = c->leader && known != nullptr && known->release != nullptr
                                        ? &known->release->record
                                        : nullptr;
    struct release_run *run = f->release;
    if (run != nullptr && (r == nullptr || r->id != run->id || r->began_ms != run->began_ms)) {
        release_run_close(f);
    }
    const bool is_new = f->release == nullptr && f->canary != nullptr;
    if (is_new) {
        CHECK(r != nullptr);
        f->release = mem_must(mem_alloc(sizeof *run));
        *f->release =
            (struct release_run){.id = r->id, .began_ms = r->began_ms, .ready_us = now.mono_us};
    }
    run = f->release;
    if (run != nullptr) {
        run->record = r;
    }
    f->application = known == nullptr ? 0 : known->application;
    release_group_follow(c, f);
    if (run != nullptr && (is_new || run->moves != r->moves)) {
        c->stats.releases_promoted += r->state == RELEASE_DONE && r->steps_count > 0;
        c->stats.releases_rolled_back += r->state == RELEASE_BACK;
        step_begin(c, now, f);
    }
    if (run != nullptr && !release_is_open(r) && (r->state != RELEASE_BACK || r->followed)) {
        release_run_close(f);
    }
    if (f->canary == nullptr) {
        quota_surge_set(c, f, (struct resources){});
    }
}

void release_run_restored(struct function_state *f)
{
    if (f->release != nullptr) {
        f->release->restored = true;
    }
}

/* ---- Results ---- */

void release_run_error_note(const struct core *c, struct core_time now, struct release_run *run,
                            const char *what, const char *words)
{
    (void)snprintf(run->error, sizeof run->error, "%s%s%s", what, words[0] == '\0' ? "" : ": ",
                   words);
    run->error_ms = durable_wall_ms(c, now);
}

void release_run_start_failed(struct core *c, struct core_time now, struct function_state *f,
                              struct id128 instance, const char *message)
{
    f->release->failed_starts += f->canary->ready == 0;
    f->release->failed_instance = instance;
    release_run_error_note(c, now, f->release, "a failed start", message);
}

void release_run_exited(struct core *c, struct core_time now, const struct instance *i,
                        enum status_code code, const char *message)
{
    const struct function_state *f = i->function;
    const bool stopped = i->state != INSTANCE_READY || (i->ending && code == STATUS_OK);
    if (i->side == f->canary && !stopped && i->used_us == i->ready_us && start_is_own_fault(code)) {
        f->release->failed_starts += f->canary->ready <= 1;
        f->release->passed = false;
        f->release->failed_instance = i->id;
        release_run_error_note(c, now, f->release, "an exit before the first invocation", message);
    }
}

bool release_run_covers(const struct core *c, const struct function_state *f,
                        const struct digest *revision)
{
    const bool is_known = !digest_is_zero(revision);
    const struct revision_state *side = is_known ? revision_state_find(f, revision) : nullptr;
    if (side != nullptr && side->revision != nullptr) {
        return side == f->canary;
    }
    const struct catalog_function *k = catalog_function_find(&c->catalog, f->name);
    const struct state_release *r =
        k == nullptr || k->release == nullptr ? nullptr : &k->release->record;
    /* The record tells only of the last release, and an attempt may outlast several. */
    const struct catalog_revision *own =
        r == nullptr ? nullptr : catalog_revision_find(k, revision);
    if (own != nullptr && own->order == 0 && own->proof != PROOF_UNKNOWN) {
        return true; /* It has never been the current revision. */
    }
    if (r == nullptr || r->state == RELEASE_DONE) {
        return false;
    }
    const struct catalog_revision *tried = catalog_revision_find(k, &r->revision);
    if (r->followed && tried != nullptr && tried->order > r->id) {
        return false; /* It has been the current revision since. */
    }
    return is_known ? digest_compare(revision, &r->revision) == 0
                    : release_is_open(r) || c->catalog.time_ms < r->moved_ms + LATE_RESULT_MS;
}

void release_run_figures(const struct release_run *r, struct release_figures out[RELEASE_SIDES])
{
    for (size_t side = 0; side < RELEASE_SIDES; side++) {
        const struct release_count *count =
            side == SIDE_CANARY ? &r->evidence.total.canary : &r->evidence.total.old;
        out[side] =
            (struct release_figures){.calls = count->results + r->losses[side].repeats,
                                     .failures = count->failures + r->losses[side].repeats,
                                     .p50_us = usage_spread_percentile(&r->durations[side], 50),
                                     .p99_us = usage_spread_percentile(&r->durations[side], 99)};
    }
}

/* ---- For people ---- */

void release_run_alert(struct core *c, struct core_time now, const struct function_state *f)
{
    const struct catalog_function *k = catalog_function_find(&c->catalog, f->name);
    const struct state_release *r =
        k == nullptr || k->release == nullptr ? nullptr : &k->release->record;
    if (r == nullptr || r->state != RELEASE_BACK || r->cause == RELEASE_CAUSE_USER || r->followed ||
        durable_wall_ms(c, now) >= r->moved_ms + ALERT_MS) {
        return;
    }
    char revision[DIGEST_STRING_BYTES];
    digest_format(&r->revision, revision);
    const struct alert_found found = {.kind = ALERT_RELEASE_ROLLED_BACK,
                                      .object = f->name,
                                      .command = "skep release status",
                                      .options = ""};
    alert_raise(c, now, &found, "%s %.12s was rolled back because %s",
                r->steps_count > 0 ? "the canary revision" : "the deploy of revision", revision,
                r->reason);
}
