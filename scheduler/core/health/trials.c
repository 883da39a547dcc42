/* A revision is on trial until one of its instances is ready. Where its first starts fail by its
 * own fault and nothing serves its function any more, the leader goes back to the revision that
 * served before, by the command that `skep function rollback` gives. That happens once: nothing
 * automatic follows a revision that has served. Functions that go back together return to their
 * previous deploy instead, which may be on trial too.
 *
 *     deployed -> ready: it has served
 *         |
 *         +-> TRIAL_FAILURES_MAX starts failed -> (nothing serves) -> rollback -> the one before
 *
 * A deploy that has requested a trial start (trial_starts.h) is undone as soon as that fails: for
 * any reason, while old instances serve, and also if the revision has served at an earlier time.
 *
 * The starts must fail on TRIAL_NODES_MAX different nodes, or on all nodes that can take one.
 * revision_records.h knows what has served. A revision without a record may have served, so it is
 * not on trial. */
#include "scheduler/core/health/trials.h"

#include "scheduler/core/access/revision_rights.h"
#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/health/start_failures.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/revision_notes.h"
#include "scheduler/core/scaling/demand.h"
#include "scheduler/core/scaling/prefetch.h"
#include "scheduler/core/scaling/rollout.h"
#include "scheduler/state/isolation_policy.h"

#include <stdio.h>
#include <string.h>

enum {
    TOGETHER_MS = 600000,
    SHOWN = 12,                  /* digits of a revision in texts */
    TRYING_US = 10000000,        /* after a start was allowed: no more starts are wanted */
    QUEUE_PATIENCE_US = 1000000, /* work that waits longer finds too few instances */
    WAITING_SHOWN_US = 2000000,  /* for room; shorter is part of a start */
};

static void failures_forget(struct trial *t)
{
    t->failures = 0;
    t->nodes_count = 0;
    t->elsewhere = false;
}

void trial_begin(struct core *c, struct function_state *f)
{
    const struct catalog_function *k = catalog_function_find(&c->catalog, f->name);
    const struct catalog_revision *replaced = k == nullptr ? nullptr : revision_history_replaced(k);
    f->trial = (struct trial){.latest = f->side->id};
    f->trial_start = (struct trial_start){.is_inherited = true};
    f->eviction = (struct eviction_wait){};
    if (replaced != nullptr) {
        f->trial.replaced = replaced->id;
    }
    revision_records_begin(c, f);
    rollout_resume(c, f);
    if (restart_is_on(f)) {
        trial_start_begin(c, f, false);
    }
}

void trial_changed(struct core *c, struct function_state *f)
{
    struct trial *t = &f->trial;
    if (f->current == nullptr) {
        *t = (struct trial){}; /* Another function may get the name. */
        f->eviction = (struct eviction_wait){};
    }
    if (digest_compare(&t->latest, &f->side->id) != 0) {
        t->replaced = t->latest;
        t->latest = f->side->id;
        t->started_ms = 0;
    }
    revision_records_changed(c, f);
    failures_forget(t);
    t->undoing = false;
    t->stays = false;
    if (f->trial_start.state == TRIAL_START_FAILED) {
        f->trial_start.state = TRIAL_START_NONE;
    }
    if (f->current != nullptr && digest_compare(&t->failed, &f->current->id) == 0) {
        t->failed_count = 0;
        t->unplaced = false;
    }
    /* An instance that became ready while its revision was not current serves from now on. */
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        if (instance_is_current(i) && i->state == INSTANCE_READY) {
            trial_ready(c, i);
        }
    }
}

void trial_ready(struct core *c, const struct instance *i)
{
    struct trial *t = &i->function->trial;
    revision_records_prove(c, i->function, &i->side->id, PROOF_SERVED);
    if (instance_is_current(i)) {
        uint64_t started_ms = i->id.high >> 16; /* An ID begins with its time. */
        t->started_ms = started_ms > t->started_ms ? started_ms : t->started_ms;
        if (!restart_replaces(i)) {
            i->function->trial_start.state = TRIAL_START_NONE;
            i->function->trial_start.is_inherited = false;
        }
        eviction_end(i->function);
        failures_forget(t);
    }
    if (digest_compare(&t->failed, &i->side->id) == 0) {
        t->failed_count = 0;
        t->unplaced = false;
    }
}

/* No user authorizes the automatic rollback. So it may undo the last change, but it goes further
 * back only to a revision that gains nothing: a failing deploy must not bring back a priority or a
 * secret that was taken away. Returns what the revision has against it; NULL: nothing. */
static const char *objection(const struct core *c, const struct function_state *f,
                             const struct catalog_revision *r)
{
    struct errmsg ignored = {.text = ""};
    if (!status_is_ok(isolation_allow(&c->catalog, &r->spec, "", &ignored))) {
        return "less isolation than the cluster or its namespace requires";
    }
    bool undoes = digest_compare(&r->id, &f->trial.replaced) == 0;
    return undoes ? nullptr : revision_gain(&r->spec, &f->current->spec);
}

static bool undoes_deploy(const struct function_state *f)
{
    return f->trial_start.state == TRIAL_START_REQUESTED && f->trial_start.undoes;
}

static bool is_on_trial(const struct function_state *f)
{
    return f->current != nullptr && f->hold == HOLD_NONE &&
           (undoes_deploy(f) || !proof_may_have_served(revision_proof(f, f->current)));
}

static const struct catalog_revision *if_served(const struct function_state *f,
                                                const struct catalog_revision *r)
{
    return r != nullptr && proof_may_have_served(revision_proof(f, r)) ? r : nullptr;
}

/* Where an automatic rollback would go; NULL: nowhere. After a user's rollback to a revision that
 * does not start, the revision that the user left may be the only one that has served. */
static const struct catalog_revision *fallback(const struct core *c, const struct function_state *f)
{
    if (!is_on_trial(f) || f->trial.stays || f->canary != nullptr) {
        return nullptr;
    }
    const struct catalog_function *k = catalog_function_find(&c->catalog, f->name);
    const struct catalog_revision *r = if_served(f, revision_previous(f, k));
    const struct catalog_revision *replaced = catalog_revision_find(k, &f->trial.replaced);
    if (!undoes_deploy(f) || replaced == nullptr) {
        return r != nullptr ? r : if_served(f, replaced);
    }
    const enum revision_proof proof = revision_proof(f, replaced);
    return proof_may_have_served(proof) || (r == nullptr && proof == PROOF_UNTRIED) ? replaced : r;
}

static bool can_go_back(const struct core *c, const struct function_state *f)
{
    const struct catalog_revision *r = fallback(c, f);
    return r != nullptr && objection(c, f, r) == nullptr;
}

static void node_note(struct trial *t, const char *node)
{
    for (uint32_t n = 0; n < t->nodes_count; n++) {
        if (strcmp(t->nodes[n].text, node) == 0) {
            return;
        }
    }
    if (t->nodes_count < TRIAL_NODES_MAX) {
        (void)snprintf(t->nodes[t->nodes_count++].text, sizeof t->nodes[0].text, "%s", node);
    }
}

void trial_failed(struct core *c, struct core_time now, struct function_state *f, const char *node,
                  enum status_code code, const char *message)
{
    struct trial *t = &f->trial;
    bool same = digest_compare(&t->failed, &f->current->id) == 0;
    t->failed = f->current->id;
    t->failed_count = same ? t->failed_count + 1 : 1;
    t->unplaced = false;
    (void)snprintf(t->words, sizeof t->words, "%s", message);
    t->words_ms = durable_wall_ms(c, now);
    t->own = start_is_own_fault(code);
    t->failures += t->own && f->hold == HOLD_NONE;
    node_note(t, node);
    struct fleet_choice next;
    t->elsewhere = t->nodes_count < TRIAL_NODES_MAX && f->next == f->side &&
                   fleet_choose(c->fleet, f->group, now.mono_us, &next) && !next.avoided;
    if (t->elsewhere) {
        decisions_of(c, now, ABOUT(.function = f->name),
                     "a start failed on %s, so the next start goes to another node", node);
    }
    if (t->own && is_on_trial(f)) {
        revision_records_prove(c, f, &f->current->id, PROOF_FAILED);
    }
}

void trial_unplaced(struct core *c, struct core_time now, struct function_state *f, const char *why)
{
    struct trial *t = &f->trial;
    if (t->failed_count > 0 && digest_compare(&t->failed, &f->current->id) == 0) {
        return; /* The failed start says more. */
    }
    t->failed = f->current->id;
    t->failed_count = 0;
    t->unplaced = true;
    (void)snprintf(t->words, sizeof t->words, "%s", why);
    t->words_ms = durable_wall_ms(c, now);
}

bool trial_is_lost(const struct function_state *f)
{
    const struct trial *t = &f->trial;
    return t->failed_count >= TRIAL_FAILURES_MAX && !t->elsewhere &&
           digest_compare(&t->failed, &f->side->id) == 0;
}

bool trial_goes_on(const struct core *c, const struct function_state *f)
{
    return f->trial.elsewhere || (f->trial.own && can_go_back(c, f));
}

/* ---- The way back ---- */

struct way_back {
    struct core *core;
    char function[NAME_BYTES_MAX + 1];
    struct digest from, to;
    const char *relation; /* of `to`, for people; NULL: only the other functions go back */
};

static void on_back(void *data, struct status s, const char *message, uint64_t)
{
    struct way_back *w = data;
    struct core *c = w->core;
    struct function_state *f = function_state_find(c, w->function);
    char from[DIGEST_STRING_BYTES], to[DIGEST_STRING_BYTES];
    digest_format(&w->from, from);
    digest_format(&w->to, to);
    if (f != nullptr && status_is_ok(s) && w->relation == nullptr) {
        f->trial.undoing = false;
        f->trial.stays = true;
        decisions_of(c, c->applying, ABOUT(.function = w->function),
                     "the other functions of its deploy go back, because %.*s did not start", SHOWN,
                     from);
    } else if (f != nullptr && status_is_ok(s)) {
        decisions_of(c, c->applying,
                     ABOUT(.function = w->function, .quotes = true, .quoted_ms = f->trial.words_ms),
                     "back to revision %.*s, %s: %.*s did not start: %s", SHOWN, to, w->relation,
                     SHOWN, from, f->trial.words);
    } else if (f != nullptr) {
        /* NOT_LEADER: a transfer of leadership is under way, and may fail. */
        bool again =
            s.code == STATUS_LIMIT || s.code == STATUS_UNKNOWN || s.code == STATUS_NOT_LEADER;
        f->trial.undoing = false;
        f->trial.stays = !again;
        decisions_of(c, c->applying, ABOUT(.function = w->function),
                     "cannot go back to revision %.*s: %s", SHOWN, to, message);
    }
    mem_free(w);
}

static bool nothing_serves(struct core_time now, const struct function_state *f)
{
    bool old = f->handover.old_serves && f->handover.old > 0;
    bool late = f->queue != nullptr && now.mono_us - f->queue->arrived_us > QUEUE_PATIENCE_US;
    return f->side->ready == 0 && f->side->starting == 0 && (!old || late);
}

static bool may_return(const struct core *c, const struct rollback_item *r)
{
    struct function_spec spec = r->to->spec;
    const struct command_deploy d = {.spec = &spec, .revision = r->to->id};
    return status_is_ok(catalog_deploy_check(&c->catalog, &d, nullptr));
}

/* A staged deploy could not try the revision, for lack of capacity. Its other functions go back
 * with it, unless they have served for a while. Returns how many those are. The function then
 * returns to the same deploy as they do, in *to, even if its revision there has never served. */
static size_t others_choose(const struct core *c, struct core_time now,
                            const struct function_state *f, struct digest *to,
                            struct rollback_target out[RELEASE_MEMBERS_MAX])
{
    const struct catalog_function *k = catalog_function_find(&c->catalog, f->name);
    const uint64_t within_ms =
        TOGETHER_MS + TRIAL_FAILURES_MAX * f->current->spec.startup_timeout_ms;
    struct rollback_choice all = {.count = 0};
    size_t count = 0;
    if (f->current->application != 0 &&
        durable_wall_ms(c, now) < f->current->deployed_ms + within_ms) {
        revision_choose_all(c, k, &all);
    }
    for (const struct rollback_item *r = all.items; r < all.items + all.count; r++) {
        const struct function_state *g = function_state_find(c, r->function->name);
        if (g != f && g->canary == nullptr && g->current->application == f->current->application &&
            revision_proof(g, r->to) != PROOF_FAILED && objection(c, g, r->to) == nullptr &&
            may_return(c, r)) {
            out[count++] = (struct rollback_target){r->function->name, r->to->id};
        }
    }
    for (const struct rollback_item *r = all.items; count > 0 && r < all.items + all.count; r++) {
        if (r->function == k && revision_proof(f, r->to) != PROOF_FAILED &&
            objection(c, f, r->to) == nullptr && may_return(c, r)) {
            *to = r->to->id;
        }
    }
    return count;
}

/* Proposes the rollback; false: there is none. A function that has come with a failed deploy has no
 * revision to return to, but the others of that deploy do. */
static bool go_back(struct core *c, struct core_time now, struct function_state *f)
{
    const struct catalog_revision *to = can_go_back(c, f) ? fallback(c, f) : nullptr;
    const bool only_others =
        undoes_deploy(f) && !f->trial.stays && digest_is_zero(&f->trial.replaced);
    if (to == nullptr && !only_others) {
        return false;
    }
    struct rollback_target others[RELEASE_MEMBERS_MAX];
    struct rollback_target first = {.name = f->name,
                                    .revision = to != nullptr ? to->id : f->current->id};
    size_t others_count = others_choose(c, now, f, &first.revision, others);
    if (to == nullptr && others_count == 0) {
        return false;
    }
    struct way_back *w = mem_must(mem_zalloc(1, sizeof *w));
    *w = (struct way_back){.core = c, .from = f->current->id};
    memcpy(w->function, f->name, sizeof w->function);
    if (to == nullptr) {
        first = others[--others_count];
    } else {
        w->relation = digest_compare(&first.revision, &to->id) != 0 ? "with its application"
                      : if_served(f, to) != nullptr                 ? "which served before"
                                                                    : "which was current before";
    }
    w->to = first.revision;
    f->trial.undoing = true;
    const struct command cmd = {.type = COMMAND_FUNCTION_ROLLBACK,
                                .by = "scheduler",
                                .command_function_rollback = {.name = first.name,
                                                              .revision = first.revision,
                                                              .others = others,
                                                              .others_count = others_count}};
    core_submit(c, now, &cmd, on_back, w);
    return true;
}

void trial_tick(struct core *c, struct core_time now, struct function_state *f)
{
    const struct trial *t = &f->trial;
    /* A deploy that is on its way into the log must not be undone by what was decided before. */
    if (t->undoing || c->functions_pending > 0) {
        return;
    }
    const bool has_failed = trial_start_has_failed(f);
    const bool is_due =
        (has_failed && undoes_deploy(f) && f->canary == nullptr) ||
        (t->failures >= TRIAL_FAILURES_MAX && !t->elsewhere && nothing_serves(now, f));
    if (!(is_due && go_back(c, now, f)) && has_failed) {
        trial_start_end(f);
    }
}

/* ---- For people ---- */

static const char *words_of(const struct function_state *f, bool reads_words)
{
    return reads_words || f->trial.unplaced ? f->trial.words
                                            : "the reason requires the log.read permission";
}

const char *trial_words(const struct core *c, const struct function_state *f)
{
    return words_of(f, gate_reads_words(c, f->name));
}

bool trial_withheld(const struct core *c, const struct function_state *f,
                    struct trial_withheld *out)
{
    const struct catalog_revision *r = f->trial.failures > 0 ? fallback(c, f) : nullptr;
    const char *has = r == nullptr ? nullptr : objection(c, f, r);
    if (has == nullptr) {
        return false;
    }
    char to[DIGEST_STRING_BYTES];
    struct errmsg ignored = {.text = ""};
    digest_format(&r->id, to);
    (void)snprintf(out->why, sizeof out->why,
                   "there is no automatic rollback, because revision %.*s has %s", SHOWN, to, has);
    if (status_is_ok(isolation_allow(&c->catalog, &r->spec, "", &ignored))) {
        (void)snprintf(out->command, sizeof out->command,
                       "skep function rollback %s --revision %.*s", f->name, SHOWN, to);
    } else {
        (void)snprintf(out->command, sizeof out->command, "skep function history %s", f->name);
    }
    return true;
}

const struct instance *trial_fetching(struct core_time now, const struct function_state *f)
{
    if (f->pending_us != 0) {
        return prefetch_awaited(now, f);
    }
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        if (i->state == INSTANCE_STARTING && i->fetch.bytes > 0 && instance_is_live(i)) {
            return i;
        }
    }
    return nullptr;
}

const struct listeners *trial_listeners(const struct function_state *f)
{
    if (f->side->ready > 0) {
        return nullptr;
    }
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        if (i->state == INSTANCE_STARTING && i->listeners.count > 0 && instance_is_current(i)) {
            return &i->listeners;
        }
    }
    return nullptr;
}

bool trial_fetch_explain(struct core_time now, const struct function_state *f, char *out,
                         size_t out_size)
{
    const struct instance *i = trial_fetching(now, f);
    return i != nullptr && (instance_fetch_explain(i, out, out_size) ||
                            prefetch_explain(now, i->node, f, out, out_size));
}

void trial_obstacle(const struct core *c, const struct function_state *f, char *out,
                    size_t out_size)
{
    const struct trial *t = &f->trial;
    bool failed = f->side->ready == 0 && t->failed_count > 0 && f->current != nullptr &&
                  digest_compare(&t->failed, &f->current->id) == 0;
    if (trial_fetch_explain(c->gate.now, f, out, out_size)) {
        return;
    }
    const struct listeners *listeners = trial_listeners(f);
    if (listeners != nullptr) {
        char text[LISTENERS_TEXT_BYTES];
        listeners_describe(listeners, text);
        (void)snprintf(out, out_size, "%s", text);
    } else if (f->pending_us != 0 && f->claim.granted > 0 && eviction_is_awaited(f)) {
        (void)snprintf(out, out_size, "the instances that were evicted for it are stopping");
    } else if (f->pending_us != 0) {
        (void)snprintf(out, out_size, "%s", f->pending_why);
    } else if (f->side->refused > 0) {
        (void)snprintf(out, out_size, "the last start was refused: %s", f->side->refused_why);
    } else {
        (void)snprintf(out, out_size, "%s%s", failed ? "the last start failed: " : "",
                       failed ? trial_words(c, f) : "");
    }
}

/* An agent refuses a start at once, so a start that has lasted was accepted. */
bool trial_is_under_way(struct core_time now, const struct function_state *f)
{
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        if (instance_is_current(i) && i->state == INSTANCE_STARTING &&
            now.mono_us - i->created_us > WAITING_SHOWN_US / 4) {
            return true;
        }
    }
    return false;
}

enum trial_state trial_state(const struct core *c, struct core_time now,
                             const struct function_state *f)
{
    const struct trial *t = &f->trial;
    if (f->side->ready > 0 || f->current == nullptr) {
        return f->side->ready > 0 ? TRIAL_READY : TRIAL_IDLE;
    }
    bool wanted = (f->side->starting > 0 && !trial_start_is_unawaited(c, f)) || f->bounds.min > 0 ||
                  f->trial_start.state == TRIAL_START_REQUESTED || function_demand(c, f) > 0 ||
                  rollout_wanted(f) > 0 || eviction_is_awaited(f);
    if (t->failed_count >= (wanted ? TRIAL_FAILURES_MAX : 1) && !(wanted && t->elsewhere) &&
        digest_compare(&t->failed, &f->current->id) == 0) {
        return TRIAL_FAILED;
    }
    uint64_t since_us = f->side->refused > 0     ? f->side->refused_us
                        : f->side->starting == 0 ? f->pending_us
                                                 : 0;
    /* These waits have their own ends. */
    const bool is_bounded = eviction_is_awaited(f) || f->trial_start.state == TRIAL_START_REQUESTED;
    bool waits = since_us != 0 && now.mono_us - since_us > WAITING_SHOWN_US &&
                 !trial_is_under_way(now, f) && !is_bounded;
    return !wanted ? TRIAL_IDLE : waits ? TRIAL_WAITING : TRIAL_STARTING;
}

bool trial_fails(const struct core *c, struct core_time now, const struct function_state *f)
{
    const struct trial *t = &f->trial;
    if (t->failed_count == 0 || f->side->ready == 0) {
        return t->failed_count > 0 && trial_state(c, now, f) == TRIAL_FAILED;
    }
    bool trying = f->side->starting > 0 || now.mono_us < f->side->backoff_until_us + TRYING_US;
    return trial_is_lost(f) && trying;
}

const char *trial_stall(const struct core *c, const struct function_state *f, bool reads_words,
                        char *out, size_t out_size)
{
    out[0] = '\0';
    if (f->current == nullptr || function_serving(f) > 0) {
        return "";
    }
    if (f->pending_us != 0 && f->obstacles.never) {
        (void)snprintf(out, out_size, "%s %s: %s", f->name,
                       f->obstacles.quota ? "exceeds its quota" : "fits on no node",
                       f->pending_why);
        return "no_fit";
    }
    if (trial_state(c, c->gate.now, f) == TRIAL_FAILED && !trial_goes_on(c, f)) {
        (void)snprintf(out, out_size, "%s does not start: %s", f->name, words_of(f, reads_words));
        return "start_failed";
    }
    return "";
}

void trial_verdict(const struct core *c, const struct function_state *f, char out[REASON_BYTES_MAX])
{
    uint64_t since_ms = f->trial.started_ms != 0 ? f->trial.started_ms : f->current->time_ms;
    size_t used = (size_t)snprintf(out, REASON_BYTES_MAX, "the current revision does not start");
    secret_updates_since(c, &f->current->spec, since_ms, out + used, REASON_BYTES_MAX - used);
}

bool trial_suggests_rollback(const struct core *c, const struct function_state *f)
{
    const struct catalog_function *k = catalog_function_find(&c->catalog, f->name);
    return revision_proof(f, f->current) != PROOF_SERVED && revision_previous(f, k) != nullptr;
}
