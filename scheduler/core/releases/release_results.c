#include "scheduler/core/releases/release_results.h"

#include "common/silence.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/releases/release_groups.h"
#include "scheduler/core/releases/release_runs.h"
#include "scheduler/core/releases/release_sides.h"
#include "scheduler/core/releases/release_tokens.h"
#include "scheduler/core/stats/counted_calls.h"
#include "scheduler/state/values/function_spec.h"

#include <stdio.h>

enum {
    LOOK_US = 1000000,
    WEBSOCKET_GOOD_US = RELEASE_STEP_MIN_S * 1000000,
    STREAM_UNFINISHED_US = RELEASE_FIRST_MAX_S * 1000000,
    ONE_BATCH_US = 100000, /* The results of a batch arrive within this time. */
};

/* ---- The window ---- */

void release_results_close(struct attempt *a)
{
    struct function_state *f = a->function;
    if (f->release_group != nullptr && f->release_group->window == a->release.window) {
        f->release_group->open -= a->release.by != SIDE_BY_PARENT;
        if (f->canary != nullptr && f->release->open > 0) {
            f->release->open--;
        }
    }
    a->release.window = 0;
}

/* ---- Results with one cause ---- */

static bool repeats_instance(struct core_time now, const struct attempt *a, enum status_code code)
{
    struct instance *i = a->instance;
    if (code != STATUS_CRASHED && (code == STATUS_OK || !i->batches)) {
        return false;
    }
    const bool repeats = i->failed_us != 0 && now.mono_us - i->failed_us < ONE_BATCH_US;
    i->failed_us = repeats ? i->failed_us : now.mono_us;
    return repeats;
}

/* The children of a call that names its revision do not count at all. */
static bool repeats_sibling(const struct core *c, const struct attempt *a, bool bad)
{
    const struct id128 id = attempt_parent(a);
    struct attempt *parent;
    HASH_FIND(hh, c->attempts, &id, sizeof id, parent);
    if (parent == nullptr) {
        return false;
    }
    const uint64_t bit = a->function->release->bit;
    const bool repeats = (parent->release.children[bad] & bit) != 0;
    parent->release.children[bad] |= bit;
    return repeats || parent->release.by == SIDE_BY_CALLER;
}

/* A browser stays on one side, and may ask for the same missing thing again and again. */
static bool repeats_browser(struct release_group *g, const struct attempt *a)
{
    const uint32_t browser = release_token_browser(a->release.token) % RELEASE_BROWSERS;
    const uint8_t bit = (uint8_t)(1u << browser % 8);
    const bool repeats = (g->rejected[browser / 8] & bit) != 0;
    g->rejected[browser / 8] |= bit;
    return repeats;
}

/* ---- Counting ---- */

static void evidence_add(struct release_evidence *e, const struct attempt *a, bool canary,
                         enum release_outcome outcome, bool repeats)
{
    if (repeats && canary) {
        release_evidence_repeat(e);
    } else if (repeats) {
        return;
    } else if (a->sent_us < a->function->release_group->step_us) {
        release_evidence_add_late(e, canary, outcome);
    } else if (a->release.aside) {
        release_evidence_add_aside(e, outcome);
    } else {
        release_evidence_add(e, canary, outcome);
    }
}

/* The error of a durable attempt is erased with its invocation, so it is not copied here. */
static void failure_note(const struct core *c, struct core_time now, const struct attempt *a,
                         enum status_code code, const char *message)
{
    char what[32];
    (void)snprintf(what, sizeof what, "HTTP status %u", a->stream.http_status);
    if (a->job != nullptr) {
        char id[ID_STRING_BYTES], text[ID_STRING_BYTES + 64];
        id_format(a->id, INVOCATION_PREFIX, id);
        (void)snprintf(text, sizeof text, "see skep invocation attempts %s", id);
        release_run_error_note(c, now, a->function->release, status_name(code), text);
        return;
    }
    const bool quotes =
        code != STATUS_OK && message != nullptr && !spec_is_sensitive(&a->function->current->spec);
    release_run_error_note(c, now, a->function->release,
                           code == STATUS_OK ? what : status_name(code), quotes ? message : "");
}

/* What a superseded canary still runs says nothing about the old revision, and what runs on
 * a failed GPU says nothing about any. */
static bool is_compared(const struct attempt *a)
{
    const struct function_state *f = a->function;
    return release_group_splits(f->release_group) && a->release.by != SIDE_BY_CALLER &&
           !release_group_is_newcomer(f) && !release_group_is_bystander(f) &&
           a->sent_us >= f->release_group->anew_us &&
           a->instance->gpu_health != GPU_HEALTH_FAILED &&
           (instance_is_live(a->instance) ||
            digest_compare(&a->instance->side->id, &f->handover.revision) == 0);
}

static bool is_on_canary(const struct attempt *a)
{
    const struct function_state *f = a->function;
    return f->canary != nullptr ? a->instance->side == f->canary
                                : release_tag_decides(f, a->release.tag) && a->release.tag.canary;
}

/* Returns whether the result counts for a canary of the attempt's function. */
static bool result_count(struct core *c, struct core_time now, struct attempt *a,
                         enum release_outcome outcome, enum status_code code)
{
    struct function_state *f = a->function;
    struct release_group *g = f->release_group;
    const bool again = a->release.counted, is_root = a->release.by != SIDE_BY_PARENT;
    a->release.counted = true;
    if (a->release.window != 0) {
        release_results_close(a);
    }
    if (!is_compared(a) || counted_calls_have(c, a->id) || (again && outcome != RELEASE_FAILURE) ||
        (!is_root && (f->canary == nullptr || repeats_sibling(c, a, outcome != RELEASE_SUCCESS))) ||
        (outcome == RELEASE_REJECTION && a->release.by == SIDE_BY_BROWSER &&
         repeats_browser(g, a))) {
        return false;
    }
    const bool canary = is_on_canary(a), repeats = repeats_instance(now, a, code);
    const bool was_worse = g->worse;
    if (is_root) {
        evidence_add(&g->roots, a, canary, outcome, repeats);
        g->worse = g->worse || (release_group_tests(g) > 1 &&
                                release_rule_is_worse(&g->roots, release_group_tests(g)));
    }
    if (f->canary != nullptr) {
        struct release_run *run = f->release;
        evidence_add(&run->evidence, a, canary, outcome, repeats);
        usage_spread_add(&run->durations[canary ? SIDE_CANARY : SIDE_OLD], now.mono_us - a->sent_us,
                         !again);
        run->old_roots += is_root && !canary;
        run->failed_starts = canary && outcome == RELEASE_SUCCESS ? 0 : run->failed_starts;
        run->worse = run->worse || release_rule_is_worse(&run->evidence, release_group_tests(g));
        g->worse = g->worse || run->worse;
    }
    if (g->worse && !was_worse) {
        rounds_hasten(c);
    }
    return canary && f->canary != nullptr;
}

static enum release_outcome outcome_of_status(const struct attempt *a, enum release_outcome good)
{
    const uint32_t status = a->stream.http_status;
    return status >= 500 ? RELEASE_FAILURE : status >= 400 ? RELEASE_REJECTION : good;
}

void release_results_end(struct core *c, struct core_time now, struct attempt *a,
                         enum status_code code, const char *message)
{
    /* An upload depends on its client. */
    if (code == STATUS_CANCELED || code == STATUS_UNKNOWN ||
        (code == STATUS_TIMEOUT && stream_awaits_body(&a->stream))) {
        return;
    }
    const bool has_head = a->stream.kind == ITEM_KIND_HTTP && stream_has_begun(&a->stream);
    const enum release_outcome outcome = code == STATUS_OK ? outcome_of_status(a, RELEASE_SUCCESS)
                                         : code == STATUS_TIMEOUT && has_head
                                             ? outcome_of_status(a, RELEASE_UNFINISHED)
                                             : RELEASE_FAILURE;
    if (a->release.counted && code == STATUS_OK) {
        return;
    }
    if (result_count(c, now, a, outcome, code) && outcome != RELEASE_SUCCESS) {
        failure_note(c, now, a, code, message);
    }
}

/* A caller that has got nothing may have given up. To leave is how a WebSocket ends. */
void release_results_caller_left(struct core *c, struct core_time now, struct attempt *a)
{
    if (!stream_has_begun(&a->stream)) {
        release_results_end(c, now, a, STATUS_TIMEOUT, "the caller disconnected");
    } else if (!a->release.counted) {
        const bool is_socket = a->stream.http_status == 101;
        (void)result_count(c, now, a,
                           outcome_of_status(a, is_socket ? RELEASE_SUCCESS : RELEASE_UNFINISHED),
                           STATUS_OK);
    }
}

/* A revision can bring its node down, but mostly has not. So the figures show each call, and the
 * evidence gets one failure. The next result judges it. */
void release_results_lost(struct core *c, struct core_time now, struct function_state *f,
                          struct release_tag tag, uint64_t duration_us)
{
    if (f->canary == nullptr || !release_tag_decides(f, tag)) {
        return;
    }
    struct release_run *run = f->release;
    const size_t side = tag.canary ? SIDE_CANARY : SIDE_OLD;
    struct release_losses *losses = &run->losses[side];
    usage_spread_add(&run->durations[side], duration_us, 1);
    if (losses->first_us != 0 &&
        now.mono_us - losses->first_us < SILENCE_LONG_MS * UINT64_C(1000)) {
        losses->repeats++;
        return;
    }
    losses->first_us = now.mono_us;
    release_evidence_add_late(&run->evidence, tag.canary, RELEASE_FAILURE);
    if (tag.canary) {
        release_run_error_note(c, now, run, status_name(STATUS_UNKNOWN), "its node was lost");
    }
}

static void instance_look(struct core *c, struct core_time now, const struct instance *i)
{
    for (struct attempt *a = i->attempts; a != nullptr; a = a->next) {
        const bool is_socket = a->stream.http_status == 101;
        if (!a->release.counted && stream_has_begun(&a->stream) &&
            now.mono_us - a->sent_us >= (is_socket ? WEBSOCKET_GOOD_US : STREAM_UNFINISHED_US)) {
            release_results_caller_left(c, now, a); /* It counts in the same way. */
        }
    }
}

void release_results_tick(struct core *c, struct core_time now, struct release_group *g)
{
    if (now.mono_us - g->looked_us < LOOK_US) {
        return;
    }
    g->looked_us = now.mono_us;
    for (const struct function_state *f = g->members; f != nullptr; f = f->member_next) {
        for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
            instance_look(c, now, i);
        }
    }
}
