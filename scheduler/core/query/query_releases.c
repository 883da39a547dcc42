/* Queries about canary releases. */
#include "scheduler/core/access/function_names.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/releases/release_groups.h"
#include "scheduler/core/releases/release_moves.h"
#include "scheduler/core/releases/release_runs.h"
#include "scheduler/core/releases/release_split.h"

#include <inttypes.h>
#include <stdio.h>

static void put_share(struct table *t, const char *key, const struct state_release *r)
{
    char text[RELEASE_STEPS_TEXT_BYTES];
    release_steps_format(&(struct release_step){release_weight(r)}, 1, text);
    put(t, key, VALUE_TEXT, text);
}

static uint32_t ready_of(const struct function_state *f, const struct digest *revision)
{
    const struct revision_state *s = f == nullptr ? nullptr : revision_state_find(f, revision);
    return s == nullptr ? 0 : s->ready;
}

static void put_figures(struct table *t, const struct function_state *f,
                        const struct state_release *r)
{
    static const char *const keys[RELEASE_SIDES][5] = {
        {"calls", "failures", "p50_us", "p99_us", "instances"},
        {"old_calls", "old_failures", "old_p50_us", "old_p99_us", "old_instances"}};
    struct release_figures seen[RELEASE_SIDES] = {};
    if (f != nullptr && f->release != nullptr) {
        release_run_figures(f->release, seen);
    }
    for (size_t side = 0; side < RELEASE_SIDES; side++) {
        const struct release_figures *n = r->figures_count > 0 ? &r->figures[side] : &seen[side];
        put_number(t, keys[side][0], n->calls);
        put_number(t, keys[side][1], n->failures);
        put_number(t, keys[side][2], n->p50_us);
        put_number(t, keys[side][3], n->p99_us);
        put_number(t, keys[side][4], ready_of(f, side == SIDE_CANARY ? &r->revision : &r->from));
    }
}

/* A list of the functions that the asker may see. */
struct function_names {
    char text[RELEASE_MEMBERS_MAX * (NAME_BYTES_MAX + 2)];
    size_t used;
};

static void name_add(const struct core *c, struct function_names *n, const char *function)
{
    if (gate_sees(c, function) && n->used < sizeof n->text) {
        n->used += (size_t)snprintf(n->text + n->used, sizeof n->text - n->used, "%s%s",
                                    n->used > 0 ? ", " : "", function);
    }
}

/* The other functions that have a canary in the same open release. */
static void put_others(const struct core *c, struct table *t, const struct function_state *f)
{
    struct function_names names = {.used = 0};
    for (const struct function_state *g =
             f == nullptr || f->canary == nullptr ? nullptr : f->release_group->members;
         g != nullptr && g->canary != nullptr; g = g->member_next) {
        if (g != f) {
            name_add(c, &names, g->name);
        }
    }
    put(t, "released_with", VALUE_TEXT, names.text);
}

void put_application(const struct core *c, struct table *t, const struct catalog_function *k)
{
    struct function_names names = {.used = 0};
    for (const struct catalog_function *g = k->application == 0 ? nullptr : c->catalog.functions;
         g != nullptr; g = g->hh.next) {
        if (g != k && g->application == k->application) {
            name_add(c, &names, g->name);
        }
    }
    if (names.used > 0) {
        put(t, "deployed_with", VALUE_TEXT, names.text);
    }
}

static void release_row(const struct core *c, struct table *t, const struct catalog_function *k)
{
    const struct function_state *f = function_state_find(c, k->name);
    const struct state_release *r = &k->release->record;
    char steps[RELEASE_STEPS_TEXT_BYTES], waits_for[REASON_BYTES_MAX] = "";
    release_steps_format(r->steps, r->steps_count, steps);
    if (f != nullptr && f->canary != nullptr) {
        release_moves_explain(c, t->now, f, waits_for);
    }
    /* A release that has begun again still has the record of its earlier end. */
    const bool decided = !release_is_open(r) || r->ending != 0;
    row_begin(t);
    put(t, "function", VALUE_TEXT, k->name);
    put_number(t, "id", r->id);
    put(t, "state", VALUE_TEXT, release_state_name(r));
    put_bool(t, "open", release_is_open(r));
    put_digest(t, "revision", &r->revision);
    put_digest(t, "old_revision", &r->from);
    put_digest(t, "current_revision", &k->current);
    put_share(t, "share", r);
    put_number(t, "share_milli", release_weight(r));
    put(t, "steps", VALUE_TEXT, steps);
    put_number(t, "step", r->step + 1);
    put_bool(t, "hold", r->hold);
    put(t, "by", VALUE_TEXT, r->by);
    put(t, "ended_by", VALUE_TEXT, decided ? r->ended_by : "");
    put_number(t, "began_ms", r->began_ms);
    put_number(t, "moved_ms", r->moved_ms);
    put(t, "cause", VALUE_TEXT, release_cause_name(decided ? r->cause : RELEASE_CAUSE_NONE));
    put(t, "reason", VALUE_TEXT, decided ? r->reason : "");
    const bool has_error = f != nullptr && f->release != nullptr && gate_reads_words(c, k->name);
    put(t, "error", VALUE_TEXT, has_error ? gate_error_shown(c, k->name, f->release->error) : "");
    put(t, "waits_for", VALUE_TEXT, waits_for);
    if (f != nullptr && f->canary != nullptr && release_moves_await_builder(t->now, f)) {
        put_bool(t, "awaits_builder", true);
    }
    put_figures(t, f, r);
    put_others(c, t, f);
    char instance[ID_STRING_BYTES] = "";
    if (has_error && !id_is_zero(f->release->failed_instance)) {
        id_format(f->release->failed_instance, INSTANCE_PREFIX, instance);
    }
    put(t, "failed_instance", VALUE_TEXT, instance);
}

struct status ask_releases(const struct core *c, const struct query *q, struct table *t,
                           struct errmsg *msg)
{
    const struct catalog_function *k;
    if (q->name[0] != '\0') {
        TRY(find_function(c, q->name, &k, msg));
        if (k->release != nullptr) {
            release_row(c, t, k);
        }
        return status_ok();
    }
    for (k = c->catalog.functions; k != nullptr; k = k->hh.next) {
        if (k->release != nullptr && gate_sees(c, k->name)) {
            release_row(c, t, k);
        }
    }
    return status_ok();
}

struct status ask_release(const struct core *c, const struct query *q, struct table *t,
                          struct errmsg *msg)
{
    const struct catalog_function *k;
    TRY(find_function(c, q->name, &k, msg));
    if (k->release == nullptr) {
        return status_fail(msg, STATUS_NOT_FOUND,
                           "%s has had no canary release; begin one with skep deploy --canary 10%%",
                           k->name);
    }
    release_row(c, t, k);
    return status_ok();
}

void put_canary(struct table *t, const struct catalog_function *k)
{
    if (catalog_canary(k) != nullptr) {
        put_digest(t, "canary_revision", &k->release->record.revision);
        put_share(t, "canary_share", &k->release->record);
    }
}

void why_release(const struct core *c, const char *function, struct table *t)
{
    const struct catalog_function *k = catalog_function_find(&c->catalog, function);
    const struct function_state *f = function_state_find(c, function);
    const struct state_release *r =
        k == nullptr || k->release == nullptr ? nullptr : &k->release->record;
    if (f == nullptr || r == nullptr ||
        (f->canary == nullptr && (r->state != RELEASE_BACK || r->followed))) {
        return;
    }
    struct line l = {.used = 0};
    char revision[DIGEST_STRING_BYTES], waits_for[REASON_BYTES_MAX];
    digest_format(&r->revision, revision);
    if (f->canary == nullptr) {
        line_say(&l, "%s %.12s was rolled back because %s",
                 r->steps_count > 0 ? "the canary revision" : "the deploy of revision", revision,
                 r->reason);
    } else if (r->steps_count == 0) {
        release_moves_explain(c, t->now, f, waits_for);
        line_say(&l, "revision %.12s is not current yet: its deploy waits for %s", revision,
                 waits_for);
    } else {
        release_moves_explain(c, t->now, f, waits_for);
        line_say(
            &l,
            "the canary revision %.12s has %g%% of the invocations, and its release waits for %s",
            revision, release_weight(r) / 10.0, waits_for);
    }
    if (f->canary != nullptr && release_split_overflows(f)) {
        line_say(&l, "; it gets all of them while the old revision cannot start");
    }
    if (f->release != nullptr && f->release->error[0] != '\0' && gate_reads_words(c, function)) {
        line_say(&l, "; its last error was %s", gate_error_shown(c, function, f->release->error));
    }
    line_row(t, function, "release", &l);
}
