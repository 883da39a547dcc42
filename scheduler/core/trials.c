/* A revision is on trial until one of its instances is ready. Where its first starts fail by its
 * own fault and nothing serves its function any more, the leader goes back to the revision that
 * served before, by the command that `skep function rollback` gives. That happens once: nothing
 * automatic follows a revision that has served.
 *
 *     deployed -> ready: it has served
 *         |
 *         +-> TRIAL_FAILURES_MAX starts failed -> (nothing serves) -> rollback -> the one before
 *
 * What a leader has seen is not replicated. Its successor goes back to what was there before its
 * time, and does not undo what was the current revision for a while. */
#include "scheduler/core/trials.h"

#include "scheduler/core/attempts.h"
#include "scheduler/core/clock.h"
#include "scheduler/core/core_internal.h"
#include "scheduler/core/decisions.h"
#include "scheduler/core/durable.h"
#include "scheduler/core/functions.h"
#include "scheduler/core/revision_rights.h"
#include "scheduler/core/rollout.h"
#include "scheduler/state/isolation_policy.h"

#include <stdio.h>
#include <string.h>

enum {
    SHOWN = 12,                  /* digits of a revision in texts */
    PROVEN_MS = 10 * 60 * 1000,  /* current for so long: it has served */
    QUEUE_PATIENCE_US = 1000000, /* work that waits longer finds too few instances */
    WAITING_SHOWN_US = 2000000,  /* for room; shorter is part of a start */
};

static bool has_served(const struct trial *t, const struct digest *revision)
{
    for (size_t k = 0; k < TRIAL_SERVED_MAX; k++) {
        if (digest_compare(&t->served[k], revision) == 0) {
            return true;
        }
    }
    return false;
}

static void served_add(struct trial *t, const struct digest *revision)
{
    size_t at = 0;
    while (at < TRIAL_SERVED_MAX - 1 && digest_compare(&t->served[at], revision) != 0) {
        at++;
    }
    memmove(&t->served[1], &t->served[0], at * sizeof t->served[0]);
    t->served[0] = *revision;
}

void trial_begin(const struct core *c, struct core_time now, struct function_state *f)
{
    struct trial *t = &f->trial;
    *t = (struct trial){.inherited = f->side->id, .latest = f->side->id};
    if (f->current != NULL && f->current->time_ms + PROVEN_MS <= durable_wall_ms(c, now)) {
        served_add(t, &f->current->id);
    }
}

void trial_changed(struct function_state *f)
{
    struct trial *t = &f->trial;
    if (f->current == NULL) {
        *t = (struct trial){0}; /* Another function may get the name. */
    }
    if (digest_compare(&t->latest, &f->side->id) != 0) {
        t->replaced = t->latest;
        t->latest = f->side->id;
    }
    t->seen = true;
    t->failures = 0;
    t->undoing = false;
    t->stays = false;
    if (f->current != NULL && digest_compare(&t->failed, &f->current->id) == 0) {
        t->failed_count = 0;
    }
}

void trial_ready(struct function_state *f, const struct digest *revision)
{
    struct trial *t = &f->trial;
    served_add(t, revision);
    if (f->current != NULL && digest_compare(&f->current->id, revision) == 0) {
        t->failures = 0;
    }
    if (digest_compare(&t->failed, revision) == 0) {
        t->failed_count = 0;
    }
}

/* Or the node's, its disk's or the scheduler's? */
static bool own_fault(enum status_code code)
{
    switch (code) {
    case STATUS_OK: /* It exited. */
    case STATUS_INVALID:
    case STATUS_NOT_FOUND:
    case STATUS_DENIED:
    case STATUS_TIMEOUT:
    case STATUS_CRASHED:
    case STATUS_FAILED:
        return true;
    default:
        return false;
    }
}

/* The revision before the current one, as far as the state tells: the last one that stayed for a
 * while; without such a one the last one, if that will do. */
static const struct catalog_revision *predecessor(const struct catalog_function *k,
                                                  const struct catalog_revision *current, bool any)
{
    const struct catalog_revision *r, *last = NULL, *stayed = NULL;
    DL_FOREACH(k->revisions, r) {
        if (last != NULL && last->time_ms + PROVEN_MS <= r->time_ms) {
            stayed = last;
        }
        if (r == current) {
            break;
        }
        last = r;
    }
    return stayed != NULL || !any ? stayed : last;
}

/* No user authorizes the automatic rollback. So it may undo the last change, but it goes further
 * back only to a revision that gains nothing: a failing deploy must not bring back a priority or a
 * secret that was taken away. Returns what the revision has against it; NULL: nothing. */
static const char *objection(const struct core *c, const struct function_state *f,
                             const struct catalog_revision *r)
{
    struct errmsg ignored = {.text = ""};
    if (!status_is_ok(isolation_allow(&c->catalog, &r->spec, "", &ignored))) {
        return "less isolation than the cluster requires";
    }
    bool undoes = digest_compare(&r->id, &f->trial.replaced) == 0;
    return undoes ? NULL : revision_gain(&r->spec, &f->current->spec);
}

/* The revision that served before; NULL: none did. */
static const struct catalog_revision *before(const struct core *c, const struct function_state *f)
{
    const struct trial *t = &f->trial;
    const struct catalog_function *k = catalog_function_find(&c->catalog, f->name);
    const struct catalog_revision *r = NULL;
    for (size_t n = 0; k != NULL && r == NULL && n < TRIAL_SERVED_MAX; n++) {
        r = catalog_revision_find(k, &t->served[n]);
        r = r == f->current ? NULL : r;
    }
    if (k != NULL && r == NULL) {
        r = predecessor(k, f->current, !t->seen);
    }
    if (k != NULL && r == NULL) {
        r = catalog_revision_find(k, &t->inherited);
    }
    return r == f->current ? NULL : r;
}

/* As before, while the current revision is on trial; otherwise NULL. */
static const struct catalog_revision *fallback(const struct core *c, const struct function_state *f)
{
    bool on_trial =
        f->current != NULL && !f->trial.stays && !has_served(&f->trial, &f->current->id);
    return on_trial ? before(c, f) : NULL;
}

static bool can_go_back(const struct core *c, const struct function_state *f)
{
    const struct catalog_revision *r = fallback(c, f);
    return r != NULL && objection(c, f, r) == NULL;
}

void trial_failed(struct function_state *f, enum status_code code, const char *message,
                  uint64_t time_ms)
{
    struct trial *t = &f->trial;
    bool same = digest_compare(&t->failed, &f->current->id) == 0;
    t->failed = f->current->id;
    t->failed_count = same ? t->failed_count + 1 : 1;
    (void)snprintf(t->words, sizeof t->words, "%s", message);
    t->words_ms = time_ms;
    t->own = own_fault(code);
    t->failures += t->own;
}

bool trial_goes_on(const struct core *c, const struct function_state *f)
{
    return f->trial.own && can_go_back(c, f);
}

/* ---- The way back ---- */

struct way_back {
    struct core *core;
    char function[NAME_BYTES_MAX + 1];
    struct digest from, to;
};

static void on_back(void *data, struct status s, const char *message, uint64_t index)
{
    (void)index;
    struct way_back *w = data;
    struct core *c = w->core;
    struct function_state *f = function_state_find(c, w->function);
    char from[DIGEST_STRING_BYTES], to[DIGEST_STRING_BYTES];
    digest_format(&w->from, from);
    digest_format(&w->to, to);
    if (f != NULL && status_is_ok(s)) {
        decisions_of(c, c->applying,
                     ABOUT(.function = w->function, .quotes = true, .quoted_ms = f->trial.words_ms),
                     "back to revision %.*s, which served before: %.*s did not start: %s", SHOWN,
                     to, SHOWN, from, f->trial.words);
    } else if (f != NULL) {
        bool again = s.code == STATUS_LIMIT || s.code == STATUS_UNKNOWN;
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
    bool late = f->queue != NULL && now.mono_us - f->queue->arrived_us > QUEUE_PATIENCE_US;
    return f->side->ready == 0 && f->side->starting == 0 && (!old || late);
}

void trial_tick(struct core *c, struct core_time now, struct function_state *f)
{
    struct trial *t = &f->trial;
    /* A deploy that is on its way into the log must not be undone by what was decided before. */
    if (t->failures < TRIAL_FAILURES_MAX || t->undoing || c->functions_pending > 0 ||
        !nothing_serves(now, f) || !can_go_back(c, f)) {
        return;
    }
    const struct catalog_revision *to = before(c, f);
    struct way_back *w = mem_must(mem_zalloc(1, sizeof *w));
    *w = (struct way_back){.core = c, .from = f->current->id, .to = to->id};
    memcpy(w->function, f->name, sizeof w->function);
    t->undoing = true;
    served_add(t, &to->id);
    const struct command cmd = {
        .type = COMMAND_FUNCTION_ROLLBACK,
        .by = "scheduler",
        .command_function_rollback = {.name = w->function, .revision = w->to}};
    core_submit(c, now, &cmd, on_back, w);
}

/* ---- For people ---- */

const char *trial_words(const struct core *c, const struct function_state *f)
{
    return gate_reads_words(c, f->name) ? f->trial.words
                                        : "the reason requires the log.read permission";
}

bool trial_withheld(const struct core *c, const struct function_state *f,
                    struct trial_withheld *out)
{
    const struct catalog_revision *r = f->trial.failures > 0 ? fallback(c, f) : NULL;
    const char *has = r == NULL ? NULL : objection(c, f, r);
    if (has == NULL) {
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

void trial_obstacle(const struct core *c, const struct function_state *f, char *out,
                    size_t out_size)
{
    const struct trial *t = &f->trial;
    bool failed = f->side->ready == 0 && t->failed_count > 0 && f->current != NULL &&
                  digest_compare(&t->failed, &f->current->id) == 0;
    if (f->pending_us != 0) {
        (void)snprintf(out, out_size, "%s", f->pending_why);
    } else if (f->side->refused > 0) {
        (void)snprintf(out, out_size, "the last start was refused: %s", f->side->refused_why);
    } else {
        (void)snprintf(out, out_size, "%s%s", failed ? "the last start failed: " : "",
                       failed ? trial_words(c, f) : "");
    }
}

enum trial_state trial_state(const struct core *c, struct core_time now,
                             const struct function_state *f)
{
    const struct trial *t = &f->trial;
    if (f->side->ready > 0 || f->current == NULL) {
        return f->side->ready > 0 ? TRIAL_READY : TRIAL_IDLE;
    }
    bool wanted = f->side->starting > 0 || f->current->spec.scale_min > 0 ||
                  f->queued + durable_demand(c, f) > 0 || rollout_wanted(f) > 0;
    if (t->failed_count >= (wanted ? TRIAL_FAILURES_MAX : 1) &&
        digest_compare(&t->failed, &f->current->id) == 0) {
        return TRIAL_FAILED;
    }
    uint64_t since_us = f->side->refused > 0     ? f->side->refused_us
                        : f->side->starting == 0 ? f->pending_us
                                                 : 0;
    bool waits = since_us != 0 && now.mono_us - since_us > WAITING_SHOWN_US;
    return !wanted ? TRIAL_IDLE : waits ? TRIAL_WAITING : TRIAL_STARTING;
}
