#include "scheduler/core/releases/release_moves.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/revision_notes.h"
#include "scheduler/core/model/submit.h"
#include "scheduler/core/releases/release_groups.h"
#include "scheduler/core/releases/release_results.h"
#include "scheduler/core/releases/release_runs.h"
#include "scheduler/core/releases/release_starts.h"
#include "scheduler/core/scaling/prefetch.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum {
    AGAIN_US = 1000000,
    PENDING_US_MAX = 120000000, /* between the commits of one deploy */
    NEVER_FITS_MS = 2000,       /* until a staged revision that fits no node is given up */
};

/* ---- The verdict ---- */

struct release_move_verdict {
    enum release_verdict verdict;
    const struct function_state *of; /* NULL: of the roots of all members */
};

static struct release_view view_of(struct core_time now, const struct function_state *f)
{
    const struct release_run *run = f->release;
    const struct state_release *r = run->record;
    return (struct release_view){
        .shifting = r->state == RELEASE_SHIFTING,
        .first_step = r->step == 0,
        .last_step = r->step + 1 == r->steps_count,
        .hold = r->hold,
        .evidence = &run->evidence,
        .tests = release_group_tests(f->release_group),
        .weight = release_weight(r),
        .running = f->canary->slots,
        .ready = f->canary->ready,
        .starting = f->canary->starting,
        .failed_starts = run->failed_starts,
        .old_roots = run->old_roots,
        .never_fits = run->never_fits,
        .step_ms = (now.mono_us - f->release_group->step_us) / 1000,
        .unready_ms = (now.mono_us - run->ready_us) / 1000,
        .lacking_ms = run->lacking_us == 0 ? 0 : (now.mono_us - run->lacking_us) / 1000,
        .timeout_ms = f->canary->revision->spec.timeout_ms,
        .boot_ms = run->boot_ms};
}

/* A callee's canary may succeed, and still break a caller that has not changed. */
static struct release_view roots_view(struct core_time now, const struct release_group *g)
{
    struct release_view v = view_of(now, g->members);
    v.evidence = &g->roots;
    v.only_doubts = true;
    v.timeout_ms = release_group_timeout_ms(g);
    v.running = (uint32_t)g->open;
    v.old_roots = g->roots.total.old.results;
    v.ready = 1; /* The members' verdicts cover their instances. */
    return v;
}

/* How long a staged revision waits for capacity. The function's last old instance may take work
 * for a timeout before it is closed (victims.c). */
static uint64_t capacity_wait_ms(const struct function_state *f)
{
    const uint64_t own_work_ms = f->side->ready > 0 ? 2 * f->current->spec.timeout_ms : 0;
    return f->canary->revision->spec.startup_timeout_ms + own_work_ms;
}

/* A revision stays untested only if others' work or a pool has withheld the capacity for all of
 * that time. It then gets its trial once it is current. */
static enum release_verdict staged_verdict(struct core_time now, const struct function_state *f)
{
    const struct revision_state *s = f->canary;
    const struct release_view view = view_of(now, f);
    if (s->ready > 0 || f->release->passed) {
        return RELEASE_GO_DONE;
    }
    if (view.failed_starts + s->failures > 0) {
        const enum release_verdict verdict = release_rule_next(&view);
        return verdict == RELEASE_BACK_CAPACITY ? RELEASE_BACK_STARTS : verdict;
    }
    if (s->starting > 0) {
        return RELEASE_WAIT_INSTANCE;
    }
    if (view.never_fits && view.lacking_ms >= NEVER_FITS_MS) {
        return RELEASE_BACK_CAPACITY;
    }
    if (view.unready_ms < capacity_wait_ms(f)) {
        return RELEASE_WAIT_INSTANCE;
    }
    const bool is_withheld = s->refused == 0 && f->release->lacking_why[0] != '\0' &&
                             (f->obstacles.node_fits || f->obstacles.pool_fits);
    return is_withheld ? RELEASE_GO_DONE : RELEASE_BACK_UNREADY;
}

/* A function that has come with the deploy is current already, and has a trial instance. Canaries
 * keep their capacity, so they do not wait for a trial that lacks it. */
static enum release_verdict newcomer_verdict(const struct core *c, struct core_time now,
                                             const struct function_state *f)
{
    const bool cannot_start =
        release_group_splits(f->release_group) &&
        (trial_state(c, now, f) == TRIAL_WAITING || trial_start_lacks_capacity(now, f));
    if (revision_proof(f, f->current) == PROOF_SERVED ||
        f->trial_start.state == TRIAL_START_SKIPPED || cannot_start) {
        return RELEASE_GO_DONE;
    }
    return trial_is_lost(f) || f->trial_start.gave_up ? RELEASE_BACK_STARTS : RELEASE_WAIT_INSTANCE;
}

static bool has_traffic(const struct function_state *f)
{
    const struct release_counts *n = &f->release->evidence.total;
    return n->canary.results + n->old.results + f->slots + f->connections > 0;
}

/* A function that nobody invokes does not hold up those that have results. */
static enum release_verdict member_verdict(const struct core *c, struct core_time now,
                                           const struct function_state *f, bool others_have_traffic)
{
    if (f->canary == nullptr) {
        const bool starts = release_group_record(f->release_group)->state == RELEASE_STARTING;
        return starts && release_group_is_newcomer(f) ? newcomer_verdict(c, now, f)
                                                      : RELEASE_GO_DONE;
    }
    if (release_is_staged(f)) {
        return staged_verdict(now, f);
    }
    const struct release_view view = view_of(now, f);
    const enum release_verdict verdict =
        f->release->worse ? RELEASE_BACK_FAILURES : release_rule_next(&view);
    return verdict == RELEASE_WAIT_RESULTS && others_have_traffic && !has_traffic(f)
               ? RELEASE_GO_DONE
               : verdict;
}

/* Any way back comes before any wait, and any wait before the next step. */
static int precedence_of(enum release_verdict verdict)
{
    return verdict >= RELEASE_BACK_FAILURES   ? 3
           : verdict == RELEASE_WAIT_INSTANCE ? 2
                                              : verdict < RELEASE_GO_STEP;
}

static struct release_move_verdict verdict_of(const struct core *c, struct core_time now,
                                              const struct release_group *g)
{
    const struct state_release *r = release_group_record(g);
    const bool ends =
        r->steps_count == 0 || (r->state == RELEASE_SHIFTING && r->step + 1 == r->steps_count);
    struct release_move_verdict v = {ends ? RELEASE_GO_DONE : RELEASE_GO_STEP, g->members};
    bool traffic = false;
    for (const struct function_state *f = g->members; f != nullptr && f->canary != nullptr;
         f = f->member_next) {
        traffic = traffic || has_traffic(f);
    }
    for (const struct function_state *f = g->members; f != nullptr; f = f->member_next) {
        const enum release_verdict own = member_verdict(c, now, f, traffic);
        v = precedence_of(own) > precedence_of(v.verdict) ? (struct release_move_verdict){own, f}
                                                          : v;
    }
    if (precedence_of(v.verdict) == 0 && r->state == RELEASE_SHIFTING &&
        release_group_tests(g) > 1) {
        const struct release_view view = roots_view(now, g);
        v = (struct release_move_verdict){release_rule_next(&view), nullptr};
    }
    return g->worse && v.verdict < RELEASE_BACK_FAILURES
               ? (struct release_move_verdict){RELEASE_BACK_FAILURES, nullptr}
               : v;
}

/* The reason of an end reaches the readers of all members. */
static bool spans_namespaces(const struct release_group *g)
{
    const struct function_state *f = g->members;
    while (f != nullptr && f->space == g->members->space) {
        f = f->member_next;
    }
    return f != nullptr;
}

static enum release_cause cause_explain(const struct release_group *g,
                                        struct release_move_verdict v, char *out, size_t size)
{
    const struct release_run *run =
        v.of == nullptr || v.of->canary == nullptr ? nullptr : v.of->release;
    const char *which = release_group_splits(g) && run != nullptr ? "canary" : "new";
    if (v.verdict == RELEASE_BACK_FAILURES) {
        release_rule_reason(run == nullptr ? &g->roots : &run->evidence, out, size);
        return RELEASE_CAUSE_FAILURES;
    }
    if (v.verdict == RELEASE_BACK_UNTRIED) {
        (void)snprintf(out, size,
                       "the canary revision got no request in %d minutes, while the old revision "
                       "did; deploy with --hold or --at-once",
                       RELEASE_LAST_DOUBT_MAX_S / 60);
        return RELEASE_CAUSE_CONFLICT;
    }
    if (v.verdict == RELEASE_BACK_STARTS || run == nullptr) {
        (void)snprintf(out, size, "%u starts of the %s revision failed",
                       run != nullptr ? run->failed_starts : v.of->trial.failed_count, which);
        return RELEASE_CAUSE_START;
    }
    if (run->lacking_why[0] != '\0') {
        (void)snprintf(out, size, "%s (%.*s)",
                       release_is_staged(v.of)
                           ? "no node can take an instance of the new revision"
                           : "there is no capacity for the canary revision beside the old revision",
                       (int)size - 80, spans_namespaces(g) ? "see skep why" : run->lacking_why);
        return RELEASE_CAUSE_CAPACITY;
    }
    (void)snprintf(out, size, "no instance of the %s revision became ready in time", which);
    return RELEASE_CAUSE_START;
}

/* ---- Moves ---- */

static struct release_figures *figures_new(const struct function_state *f, struct arena *a)
{
    struct release_figures *figures = mem_must(arena_zalloc(a, RELEASE_SIDES, sizeof *figures));
    release_run_figures(f->release, figures);
    return figures;
}

void release_moves_end(const struct function_state *f, uint32_t state, struct arena *a,
                       struct command_release_move *m)
{
    const struct release_group *g = f->release_group;
    m->name = f->name;
    m->id = f->release->record->id;
    m->state = state;
    m->gradual = release_group_ends_gradually(g, state);
    m->figures = figures_new(f, a);
    m->figures_count = RELEASE_SIDES;
    m->members = mem_must(arena_zalloc(a, g->changed, sizeof *m->members));
    for (const struct function_state *each = g->members; each != nullptr && each->canary != nullptr;
         each = each->member_next) {
        if (each != f) {
            m->members[m->members_count++] =
                (struct release_member){.name = each->name,
                                        .figures = figures_new(each, a),
                                        .figures_count = RELEASE_SIDES};
        }
    }
}

struct move_sent {
    struct core *core;
    uint64_t key;
};

static void on_moved(void *data, struct status s, const char *, uint64_t)
{
    struct move_sent *sent = data;
    struct release_group *g;
    HASH_FIND(hh, sent->core->release_groups, &sent->key, sizeof sent->key, g);
    if (g != nullptr) {
        g->proposed = 0;
        g->again_us = status_is_ok(s) ? 0 : sent->core->applying.mono_us + AGAIN_US;
    }
    mem_free(sent);
}

/* m has its state, its cause and its reason. */
static void move_propose(struct core *c, struct core_time now, struct release_group *g,
                         struct command_release_move m)
{
    const struct state_release *r = release_group_record(g);
    struct arena a = {};
    m.name = g->members->name;
    m.id = r->id;
    m.moves = r->moves;
    if (m.state == RELEASE_SHIFTING) {
        m.step = r->state == RELEASE_STARTING ? 0 : r->step + 1;
    } else {
        release_moves_end(g->members, m.state, &a, &m);
    }
    g->proposed = m.state;
    const struct command cmd = {
        .type = COMMAND_RELEASE_MOVE, .by = "scheduler", .command_release_move = m};
    const struct move_sent sent = {c, g->key};
    core_submit_end(c, now, &cmd, on_moved, mem_must(mem_dup(&sent, sizeof sent)));
    arena_close(&a);
}

/* Names the function, unless its release has no other, or spans namespaces. */
static size_t member_name(const struct release_group *g, const struct function_state *f,
                          char out[REASON_BYTES_MAX])
{
    const bool named = f != nullptr && g->members->member_next != nullptr && !spans_namespaces(g);
    return named ? (size_t)snprintf(out, REASON_BYTES_MAX, "in %s, ", f->name) : 0;
}

static void verdict_propose(struct core *c, struct core_time now, struct release_group *g)
{
    const struct release_move_verdict v = verdict_of(c, now, g);
    char reason[REASON_BYTES_MAX] = "";
    struct command_release_move m = {
        .state = v.verdict == RELEASE_GO_STEP ? RELEASE_SHIFTING : RELEASE_DONE, .reason = reason};
    if (v.verdict >= RELEASE_BACK_FAILURES) {
        const size_t used = member_name(g, v.of, reason);
        m.state = RELEASE_BACK;
        m.cause = cause_explain(g, v, reason + used, sizeof reason - used);
    }
    if (v.verdict >= RELEASE_GO_STEP) {
        move_propose(c, now, g, m);
    }
}

static void group_tick(struct core *c, struct core_time now, struct release_group *g)
{
    const struct state_release *r = release_group_record(g);
    release_results_tick(c, now, g);
    if (!core_settled(c, now) || g->proposed != 0 || now.mono_us < g->again_us) {
        return;
    }
    /* Only the leader that was asked knows of a trial instance. */
    for (struct function_state *f = r->state == RELEASE_STARTING ? g->members : nullptr;
         f != nullptr; f = f->member_next) {
        if (release_group_is_newcomer(f) && f->trial_start.state == TRIAL_START_NONE &&
            newcomer_verdict(c, now, f) == RELEASE_WAIT_INSTANCE) {
            trial_start_request(c, f->name, &f->current->id);
        }
    }
    if (r->pending && now.mono_us - g->step_us >= PENDING_US_MAX) {
        move_propose(c, now, g,
                     (struct command_release_move){
                         .state = RELEASE_BACK,
                         .cause = RELEASE_CAUSE_CONFLICT,
                         .reason = "the deploy stopped before the last function of its manifest"});
    } else if (r->ending != 0 && release_group_settle(now, g)) {
        move_propose(c, now, g, (struct command_release_move){.state = r->ending, .reason = ""});
    } else if (!r->pending && r->ending == 0) {
        verdict_propose(c, now, g);
    }
}

void release_moves_tick(struct core *c, struct core_time now, struct function_state *f)
{
    struct release_run *run = f->release;
    release_starts_tick(c, now, f);
    /* A cluster without a ready node says nothing about the canary, so its clocks stop. A staged
     * deploy ends, as the trial of a single function does. */
    const bool no_nodes = fleet_totals(c->fleet).nodes == 0 && !release_is_staged(f);
    run->restored = run->restored && f->canary->ready == 0;
    if (run->lacking_us != 0 && (no_nodes || run->restored)) {
        run->lacking_us = now.mono_us;
    }
    const bool awaits_nodes = no_nodes || (run->restored && release_is_staged(f));
    if (f->canary->ready > 0 || awaits_nodes || !core_settled(c, now) ||
        prefetch_awaited(now, f) != nullptr) {
        run->ready_us = now.mono_us;
    }
    if (f == f->release_group->members) {
        group_tick(c, now, f->release_group);
    }
}

/* ---- For people ---- */

bool release_moves_await_builder(struct core_time now, const struct function_state *f)
{
    const struct function_state *g = release_is_staged(f) ? f->release_group->members : nullptr;
    while (g != nullptr && !trial_start_awaits_builder(now, g)) {
        g = g->member_next;
    }
    return g != nullptr;
}

static void wait_explain(struct core_time now, const struct function_state *f,
                         enum release_verdict verdict, char *out, size_t size)
{
    const char *which = f->canary != nullptr && !release_is_staged(f) ? "canary" : "new";
    char fetch[REASON_BYTES_MAX];
    if (verdict == RELEASE_WAIT_INSTANCE && trial_fetch_explain(now, f, fetch, sizeof fetch)) {
        (void)snprintf(out, size, "an instance of the %s revision (%.*s)", which, (int)size - 40,
                       fetch);
    } else if (verdict == RELEASE_WAIT_INSTANCE && f->canary != nullptr &&
               f->release->lacking_why[0] != '\0') {
        (void)snprintf(out, size, "capacity for the %s revision (%.*s)", which, (int)size - 40,
                       f->release->lacking_why);
    } else if (verdict == RELEASE_WAIT_INSTANCE) {
        (void)snprintf(out, size, "an instance of the %s revision to become ready", which);
    } else {
        const struct release_view view = view_of(now, f);
        release_rule_waits_for(&view, out, size);
    }
}

void release_moves_explain(const struct core *c, struct core_time now,
                           const struct function_state *f, char out[REASON_BYTES_MAX])
{
    const struct release_group *g = f->release_group;
    const struct state_release *r = f->release->record;
    const struct release_move_verdict v = verdict_of(c, now, g);
    if (r->pending) {
        (void)snprintf(out, REASON_BYTES_MAX, "the deploy of the other functions of its manifest");
    } else if (r->ending != 0) {
        (void)snprintf(out, REASON_BYTES_MAX,
                       "the invocations that began on the %s revision to end, for at most %" PRIu64
                       " more seconds",
                       r->ending == RELEASE_DONE ? "old" : "canary",
                       (release_group_left_ms(now, g) + 999) / 1000);
    } else if (v.verdict >= RELEASE_GO_STEP) {
        (void)snprintf(out, REASON_BYTES_MAX, "its next move to be committed");
    } else if (v.verdict == RELEASE_WAIT_USER) {
        (void)snprintf(out, REASON_BYTES_MAX, "skep release promote %s", f->name);
    } else if (v.of == nullptr && !spans_namespaces(g)) {
        const struct release_view view = roots_view(now, g);
        release_rule_waits_for(&view, out, REASON_BYTES_MAX);
    } else if (v.of == nullptr || v.of->space != f->space) {
        (void)snprintf(out, REASON_BYTES_MAX, "a function of its manifest in another namespace");
    } else {
        const size_t used =
            v.of == f ? 0 : (size_t)snprintf(out, REASON_BYTES_MAX, "%s: ", v.of->name);
        wait_explain(now, v.of, v.verdict, out + used, REASON_BYTES_MAX - used);
    }
}
