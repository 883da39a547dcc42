/* Attempts: one try of an invocation on one instance, from its invoke to its one result.
 *
 *     running -> result
 *        | timeout or cancel: the instance is told to give it up
 *        +-> given up -> the runner's result: answered TIMEOUT or CANCELED, whatever it says
 *                | none within the grace: the instance takes no more work, and is killed as soon as
 *                | no other attempt goes on in it
 *                +-> instance ended: answered. A call is answered before: somebody waits
 *
 * A call's grace lasts at least until the function's own timeout: a caller who leaves, or who has
 * a shorter timeout, is no evidence against the handler. The leader answers such a caller.
 *
 * The answer always means that the place in the instance is free again, or that the instance takes
 * no more work: the leader counts on it.
 * That of a call is delivered once, or held for the next leader; that of a durable attempt is kept
 * until it is acknowledged (core_results.c). */
#include "agent/core/core_internal.h"

#include "common/check.h"
#include "common/runner/http_head.h"
#include "proto/routed.h"

#include <stdio.h>
#include <string.h>

struct core_attempt *core_attempt_find(const struct agent_core *c, struct id128 invocation,
                                       uint32_t attempt)
{
    const struct core_attempt_key key = {invocation, attempt};
    struct core_attempt *a;
    HASH_FIND(hh, c->attempts, &key, sizeof key, a);
    return a;
}

static struct core_attempt *durable_find(const struct agent_core *c, struct id128 invocation)
{
    struct core_attempt *a;
    HASH_FIND(hh_durable, c->durable, &invocation, sizeof invocation, a);
    return a;
}

static struct status attempt_new(struct agent_core *c, struct core_instance *i,
                                 const struct attempt_report *r, struct core_attempt **out)
{
    if (HASH_COUNT(c->attempts) >= AGENT_ATTEMPTS_MAX) {
        return status_of(STATUS_LIMIT);
    }
    struct core_attempt *a = mem_zalloc(1, sizeof *a);
    if (a == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    a->key = (struct core_attempt_key){r->invocation, r->attempt};
    a->instance = i;
    a->durable = r->durable;
    a->attempt_term = r->attempt_term;
    a->lease_us = r->durable ? r->lease_us : 0;
    HASH_ADD(hh, c->attempts, key, sizeof a->key, a);
    if (!HASH_IN(a)) {
        mem_free(a);
        return status_of(STATUS_NOMEM);
    }
    if (a->durable) {
        HASH_ADD(hh_durable, c->durable, key.invocation, sizeof a->key.invocation, a);
        if (a->hh_durable.tbl == nullptr) {
            HASH_DEL(c->attempts, a);
            mem_free(a);
            return status_of(STATUS_NOMEM);
        }
    }
    DL_APPEND(i->attempts, a);
    i->inflight++;
    *out = a;
    return status_ok();
}

static void attempt_free(struct agent_core *c, struct core_attempt *a)
{
    CHECK(a->instance->inflight > 0);
    core_requests_end(c, a);
    if (a->stream != nullptr) {
        core_stream_free(c, a->stream);
    }
    a->instance->inflight--;
    DL_DELETE(a->instance->attempts, a);
    HASH_DEL(c->attempts, a);
    if (a->durable) {
        HASH_DELETE(hh_durable, c->durable, a);
    }
    buffer_close(&a->exit_output);
    mem_free(a);
}

/* Also ends the attempt's lease, which attempt_free leaves to the next agent process. */
static void attempt_remove(struct agent_core *c, struct core_attempt *a)
{
    struct core_instance *i = a->instance;
    attempt_free(c, a);
    if (i->lease_us != 0 && !status_is_ok(core_lease_pass(c, i)) && i->attempts == nullptr) {
        core_instance_shut(c, i);
    }
}

static void result_count(struct agent_core *c, const struct result *r)
{
    c->stats.results++;
    c->stats.results_failed += r->code != STATUS_OK;
}

static void result_deliver(struct agent_core *c, uint64_t now_us, const struct result *r,
                           const char *function, uint64_t origin)
{
    result_count(c, r);
    if (r->durable) {
        core_kept_put(c, now_us, r, function, false);
    } else {
        core_held_put(c, now_us, r, function, origin);
    }
}

void core_invoke_refuse(struct agent_core *c, uint64_t peer, uint64_t term, const struct invoke *i,
                        enum status_code code, const char *message)
{
    const struct result r = {
        .invocation = i->invocation,
        .attempt = i->attempt,
        .instance = i->instance,
        .code = (uint32_t)code,
        .message = message,
        .attempt_term = term,
        .durable = i->durable,
        .final = code == STATUS_UNSUPPORTED,
    };
    (void)c->env.send(c->env.data, peer, &(struct message){.type = MESSAGE_RESULT, .result = r});
    if (core_gateway_find(c, peer) != nullptr) {
        core_peer_await(c, peer);
        if (i->assigned && !i->resumes) {
            core_record_refusal(c, &r);
        }
    }
}

/* Is there a held result of this attempt? Then the invoke repeats one that is done. */
static bool held_repeats(const struct agent_core *c, const struct invoke *i)
{
    const struct core_held *h;
    DL_FOREACH(c->held, h) {
        if (h->r.attempt == i->attempt && id_compare(h->r.invocation, i->invocation) == 0) {
            return true;
        }
    }
    return false;
}

/* Can the instance take it now? Refuses and answers false otherwise. */
static bool invoke_admit(struct agent_core *c, uint64_t now_us, uint64_t from,
                         const struct invoke *i, const struct core_instance *to)
{
    if ((from == c->leader && !agent_core_has_lease(c, now_us)) ||
        (i->lease_us != 0 && i->lease_us <= now_us)) {
        c->stats.invokes_refused_lease++;
        core_invoke_refuse(c, from, c->term, i, STATUS_UNAVAILABLE,
                           "the agent's lease has expired");
        return false;
    }
    if (to == nullptr) {
        c->stats.invokes_refused_gone++;
        core_invoke_refuse(c, from, c->term, i, STATUS_NOT_FOUND,
                           "the instance is not on this node");
        return false;
    }
    const char *refusal = core_hold_refusal(to, i, from == c->leader);
    if (refusal != nullptr) {
        c->stats.invokes_conflict++;
        core_invoke_refuse(c, from, c->term, i, STATUS_CONFLICT, refusal);
        return false;
    }
    if (to->state != INSTANCE_READY && !core_hold_takes_calls(to)) {
        c->stats.invokes_refused_gone++;
        if (to->state == INSTANCE_STOPPING) {
            core_instance_tell(c, to); /* The leader does not know: a full link loses events. */
        }
        core_invoke_refuse(c, from, c->term, i, STATUS_UNAVAILABLE,
                           to->state == INSTANCE_STARTING ? "the instance is starting"
                                                          : "the instance is stopping");
        return false;
    }
    if (to->inflight >= to->concurrency + (to->hold != HOLD_NONE) ||
        core_slots_are_full(to, now_us, i->slots)) {
        c->stats.invokes_refused_busy++;
        core_invoke_refuse(c, from, c->term, i, STATUS_LIMIT,
                           "the instance is at its concurrency limit");
        return false;
    }
    if (i->durable && !core_kept_admits(c, to->function.text)) {
        c->stats.invokes_refused_busy++;
        core_invoke_refuse(c, from, c->term, i, STATUS_LIMIT,
                           "the agent holds too many results that are not committed");
        return false;
    }
    if (!i->durable && !core_held_admits(c, to->function.text)) {
        c->stats.invokes_refused_busy++;
        core_invoke_refuse(c, from, c->term, i, STATUS_LIMIT,
                           "too many results wait for the agent's connection to the leader");
        return false;
    }
    return true;
}

/* True for an invoke that must not run: the agent has taken this attempt before, or another attempt
 * of the same durable invocation runs here, and the invoke is refused with CONFLICT. */
static bool invoke_is_known(struct agent_core *c, uint64_t from, const struct invoke *i)
{
    const struct core_attempt *a = core_attempt_find(c, i->invocation, i->attempt);
    const struct core_attempt *other = i->durable ? durable_find(c, i->invocation) : nullptr;
    bool same = a != nullptr && from == c->leader && !a->routed &&
                (!i->durable || (a->durable && a->attempt_term == c->term));
    if (same || held_repeats(c, i) ||
        (i->durable && core_kept_has(c, i->invocation, i->attempt, c->term))) {
        c->stats.invokes_repeated++;
        return true;
    }
    if (a != nullptr || other != nullptr) {
        const struct core_attempt *runs = other != nullptr ? other : a;
        char text[VERDICT_BYTES];
        (void)snprintf(
            text, sizeof text, "attempt %llu (term %llu) is already running on this node",
            (unsigned long long)runs->key.attempt, (unsigned long long)runs->attempt_term);
        c->stats.invokes_conflict++;
        core_invoke_refuse(c, from, c->term, i, STATUS_CONFLICT, text);
        return true;
    }
    return false;
}

void core_invoke(struct agent_core *c, uint64_t now_us, uint64_t from, const struct invoke *i)
{
    if (from == c->leader) {
        core_records_flush(c, now_us); /* A refusal must come after the tries that cause it. */
    }
    if (invoke_is_known(c, from, i)) {
        return;
    }
    struct core_instance *to = core_instance_find(c, i->instance);
    if (!invoke_admit(c, now_us, from, i, to)) {
        return;
    }
    struct core_attempt *a;
    const struct attempt_report report = {.invocation = i->invocation,
                                          .attempt = i->attempt,
                                          .attempt_term = c->term,
                                          .durable = i->durable,
                                          .lease_us = i->lease_us};
    struct status s = attempt_new(c, to, &report, &a);
    if (!status_is_ok(s)) {
        c->stats.invokes_refused_busy++;
        core_invoke_refuse(c, from, c->term, i, s.code, "the agent's table of attempts is full");
        return;
    }
    struct invoke filled = *i;
    filled.timeout_ms = core_instance_timeout_ms(to, i->timeout_ms);
    filled.key = from != c->leader; /* The environment notes that the call is routed. */
    struct errmsg msg = {};
    s = a->lease_us != 0 && !status_is_ok(core_lease_pass(c, to))
            ? status_fail(&msg, STATUS_UNAVAILABLE, "the attempt's lease cannot be written")
            : c->env.invoke(c->env.data, &filled, &msg);
    if (!status_is_ok(s)) {
        attempt_remove(c, a);
        c->stats.invokes_refused_busy++;
        if (s.code == STATUS_UNAVAILABLE) {
            core_instance_shut(c, to);
        }
        core_invoke_refuse(c, from, c->term, i, s.code, msg.text);
        if (s.code == STATUS_UNAVAILABLE) {
            core_instance_idle(c, now_us, to);
        }
        return;
    }
    c->stats.invokes++;
    a->depth = to->depth_last = i->depth;
    if (i->parent_count == 1 && i->depth > 0) {
        a->parent = i->parent->invocation;
        a->parent_instance = i->parent->instance;
    }
    if (i->origin.size > 0 && i->origin.size <= sizeof a->invoke_origin) {
        memcpy(a->invoke_origin, i->origin.data, i->origin.size);
        a->invoke_origin_bytes = i->origin.size;
    }
    a->origin = i->durable ? 0 : from;
    a->routed = from != c->leader;
    a->assigned = !a->routed || i->assigned;
    to->assigned_us = a->assigned ? now_us : to->assigned_us;
    a->takes_items = !i->durable && (i->stream != STREAM_OFF || i->overflows);
    a->is_plain = i->stream == STREAM_OFF && !i->body_follows;
    a->is_http = i->kind == ITEM_KIND_HTTP;
    a->is_get = a->is_http && http_head_is_get(i->payload);
    a->begun_us = now_us;
    a->due_us = after_ms(now_us, filled.timeout_ms);
    a->spared_us = i->durable ? 0 : after_ms(now_us, core_instance_timeout_ms(to, 0));
    core_due(c, a->due_us);
    if (a->routed) {
        core_record_begin(c, now_us, a, i);
    }
    if (to->hold == HOLD_NONE && surge_note(&to->surge, to->inflight, now_us) &&
        c->env.surge != nullptr) {
        c->env.surge(c->env.data);
    }
    if (core_attempt_is_hold(a)) {
        core_hold_begin(c, now_us, a);
        core_instance_tell(c, to); /* Its owner waits for this. */
    }
}

struct status agent_core_adopt_attempt(struct agent_core *c, uint64_t now_us,
                                       const struct attempt_report *r, uint32_t left_ms,
                                       bool is_http)
{
    struct core_instance *i = core_instance_find(c, r->instance);
    if (i == nullptr) {
        return status_of(STATUS_NOT_FOUND);
    }
    if (core_attempt_find(c, r->invocation, r->attempt) != nullptr ||
        (r->durable && durable_find(c, r->invocation) != nullptr)) {
        return status_of(STATUS_EXISTS);
    }
    struct core_attempt *a;
    TRY(attempt_new(c, i, r, &a));
    i->lease_us = a->lease_us != 0 ? a->lease_us : i->lease_us;
    a->takes_items = !r->durable; /* The leader knows whether its caller does. */
    a->is_http = is_http;
    a->routed = a->handed = r->routed;
    if (a->routed) {
        core_routed_orphan(c, now_us, a);
    }
    a->begun_us = now_us;
    a->due_us = after_ms(now_us, left_ms > ADOPTED_MS_MIN ? left_ms : ADOPTED_MS_MIN);
    core_due(c, a->due_us);
    if (core_attempt_is_hold(a)) {
        core_hold_begin(c, now_us, a);
    }
    return status_ok();
}

/* Tells the instance to give the attempt up, and gives it at least until due_us. */
static void attempt_give_up(struct agent_core *c, struct core_attempt *a, enum status_code verdict,
                            const char *text, uint64_t due_us)
{
    if (core_attempt_is_hold(a) && verdict == STATUS_TIMEOUT) {
        core_hold_end(c, a, verdict, HOLD_END_TIMEOUT, "its timeout has passed");
        return;
    }
    if (core_attempt_is_hold(a)) {
        core_hold_end(c, a, verdict, HOLD_END_OTHER, text);
        return;
    }
    a->verdict = verdict;
    (void)snprintf(a->verdict_text, sizeof a->verdict_text, "%s", text);
    a->due_us = due_us > a->spared_us ? due_us : a->spared_us;
    core_due(c, a->due_us);
    c->env.cancel(c->env.data, a->instance->id, a->key.invocation, (uint32_t)a->key.attempt);
    core_requests_end(c, a);
    if (a->routed && a->origin != 0) { /* Its caller does not wait until the handler gives up. */
        const struct invoke of = {.invocation = a->key.invocation,
                                  .attempt = (uint32_t)a->key.attempt,
                                  .instance = a->instance->id};
        core_invoke_refuse(c, a->origin, 0, &of,
                           verdict == STATUS_CANCELED ? STATUS_UNKNOWN : verdict, text);
        a->origin = 0;
    }
    if (a->spawned && !a->durable) {
        stopped_calls_add(&c->stopped, a->key.invocation, a->instance->function.text);
    }
}

bool core_call_is_from(const struct agent_core *c, uint64_t peer, const struct cancel *x)
{
    const struct core_attempt *a = core_attempt_find(c, x->invocation, x->attempt);
    return a != nullptr && a->origin == peer;
}

/* Only a durable attempt that runs alone ends its instance before the attempt's timeout. */
void core_attempt_abort(struct agent_core *c, uint64_t now_us, struct core_attempt *a,
                        enum status_code verdict, const char *text)
{
    if (a->verdict != STATUS_OK) {
        return;
    }
    c->stats.cancels++;
    uint64_t due_us = after_ms(now_us, ATTEMPT_GRACE_MS);
    if (a->lifted_ms != 0) {
        a->due_us = after_ms(now_us, a->lifted_ms);
    }
    if ((a->instance->inflight > 1 || !a->durable) && a->due_us > due_us) {
        due_us = a->due_us;
    }
    attempt_give_up(c, a, verdict, text, due_us);
    core_attempts_hurry(c, now_us, a->instance);
}

void core_attempts_hurry(struct agent_core *c, uint64_t now_us, struct core_instance *i)
{
    const uint64_t due_us = after_ms(now_us, ATTEMPT_GRACE_MS);
    for (struct core_attempt *a = i->stop_asked ? i->attempts : nullptr; a != nullptr;
         a = a->next) {
        if (a->verdict != STATUS_OK && !a->durable && !a->is_http && a->due_us > due_us) {
            a->due_us = due_us;
            core_due(c, due_us);
        }
    }
}

void core_attempt_orphan(struct agent_core *c, uint64_t now_us, struct core_attempt *a,
                         const char *text)
{
    a->spawned = false;
    core_attempt_abort(c, now_us, a, STATUS_UNKNOWN, text);
}

/* A leader keeps its calls while the agent reconnects. A former leader answers them with UNKNOWN as
 * soon as the connection closes. An adopted call has no term and counts as the first leader's,
 * which cancels it unless it has the caller. */
void core_calls_follow_peers(struct agent_core *c, uint64_t now_us)
{
    for (struct core_attempt *a = c->attempts; a != nullptr; a = a->hh.next) {
        if (a->durable || a->routed) {
            continue;
        }
        if (a->attempt_term == 0) {
            a->attempt_term = c->term;
        }
        if (a->attempt_term == c->term) {
            a->origin = c->leader;
        } else if (!core_peer_is_open(c, a->origin)) {
            core_attempt_orphan(c, now_us, a, "the call's scheduler is gone");
        }
    }
}

void core_cancel(struct agent_core *c, uint64_t now_us, const struct cancel *x)
{
    struct core_attempt *a = core_attempt_find(c, x->invocation, x->attempt);
    if (a == nullptr) {
        /* Its result may have given way to others: the leader still counts its place as taken. */
        const struct result r = {.invocation = x->invocation,
                                 .attempt = x->attempt,
                                 .instance = x->instance,
                                 .code = x->keeps_children ? STATUS_UNKNOWN : STATUS_CANCELED,
                                 .message = "the attempt is not running on this node"};
        result_deliver(c, now_us, &r, "", 0);
        return;
    }
    if (x->keeps_children) {
        core_attempt_orphan(c, now_us, a, x->reason);
    } else {
        core_attempt_abort(c, now_us, a, STATUS_CANCELED, x->reason);
    }
}

/* Ends an attempt with this outcome, or with the verdict it has already. r->instance is filled
 * in. */
static void attempt_end(struct agent_core *c, uint64_t now_us, struct core_attempt *a,
                        struct result *r)
{
    char verdict[VERDICT_BYTES];
    r->instance = a->instance->id;
    r->durable = a->durable;
    r->attempt_term = a->attempt_term;
    r->revision = bytes_of(&a->instance->revision, a->durable ? sizeof a->instance->revision : 0);
    if (a->verdict != STATUS_OK) {
        memcpy(verdict, a->verdict_text, sizeof verdict);
        r->code = (uint32_t)a->verdict;
        r->message = verdict;
        r->hold_end = a->hold_end;
        r->output = (struct bytes){};
        r->upload_bytes = 0;
    }
    struct buffer exit_output = a->exit_output;
    a->exit_output = (struct buffer){};
    if (a->hold_end == HOLD_END_EXIT) { /* Schedulers store only the output of a success. */
        r->code = STATUS_OK;
        r->exit_code = a->exit_code;
        r->output = bytes_of(exit_output.data, exit_output.size);
    }
    const char *function = a->instance->function.text;
    const uint64_t origin = a->origin;
    struct core_stream *unsent = a->stream == nullptr ? nullptr : core_stream_take_unsent(c, a);
    const bool routed = a->routed, answered = a->verdict != STATUS_OK;
    if (routed) {
        core_record_end(c, now_us, a, r);
    }
    struct core_instance *i = a->instance;
    const bool is_hold = core_attempt_is_hold(a);
    attempt_remove(c, a);
    i->background.answered_us = now_us;
    if (i->hold != HOLD_NONE && i->state != INSTANCE_ENDED) {
        core_hold_active(c, now_us, i);
    }
    if (routed && answered) {
        result_count(c, r);
        if (unsent != nullptr) {
            core_stream_free(c, unsent);
        }
    } else if (routed) {
        result_count(c, r);
        core_held_put_routed(c, now_us, r, function, origin, unsent);
    } else if (is_hold) {
        result_count(c, r);
        core_kept_put(c, now_us, r, function, true);
    } else if (unsent == nullptr) {
        result_deliver(c, now_us, r, function, origin);
    } else {
        result_count(c, r);
        core_held_put_behind(c, now_us, r, function, origin, unsent);
    }
    buffer_close(&exit_output);
}

static void attempt_time_out(struct agent_core *c, uint64_t now_us, struct core_attempt *a)
{
    c->stats.timeouts++;
    char text[VERDICT_BYTES];
    (void)snprintf(text, sizeof text, "timeout of %llu ms exceeded",
                   (unsigned long long)((a->due_us - a->begun_us) / 1000));
    /* Such a call is late only after a restart of the agent, which must not end the sandbox. */
    const uint64_t grace_ms = a->instance->hold == HOLD_EXEC ? HOLD_EXEC_CALL_MS : ATTEMPT_GRACE_MS;
    attempt_give_up(c, a, STATUS_TIMEOUT, text, after_ms(now_us, grace_ms));
    core_attempts_hurry(c, now_us, a->instance);
}

void agent_core_result(struct agent_core *c, uint64_t now_us, const struct result *r)
{
    struct core_attempt *a = core_attempt_find(c, r->invocation, r->attempt);
    if (a == nullptr) {
        c->stats.results_late++;
        return;
    }
    if (core_attempt_is_hold(a)) {
        core_hold_end(c, a, STATUS_CRASHED, HOLD_END_OTHER, "its runner has failed");
        return;
    }
    /* A handler that waits for a child gets an exception in its last millisecond, and its failure
     * may arrive before the tick. */
    if (r->code == STATUS_FAILED && a->verdict == STATUS_OK && after_ms(now_us, 1) >= a->due_us) {
        attempt_time_out(c, now_us, a);
    }
    struct core_instance *i = a->instance;
    struct result whole = *r;
    char text[INSTANCE_MESSAGE_BYTES + 32];
    whole.run_us = now_us - a->begun_us;
    i->last_failed = r->code == STATUS_FAILED || a->verdict == STATUS_TIMEOUT;
    if (a->lease_us != 0 && (a->verdict != STATUS_OK || (i->killed && r->code != STATUS_OK))) {
        /* A runner may answer while the handler's threads still write, so only the end of the
         * instance ends the attempt. */
        a->due_us = NEVER_US;
        core_instance_overrun(c, now_us, i);
        return;
    }
    if (i->killed && r->code != STATUS_OK) {
        /* It was told to end, and did: no failure of its own. */
        (void)snprintf(text, sizeof text, "instance ended: %s", i->message);
        whole.code = a->durable || (a->routed && i->stop_asked) ? STATUS_UNKNOWN : STATUS_CRASHED;
        whole.message = text;
        whole.final = false;
    }
    attempt_end(c, now_us, a, &whole);
    core_instance_idle(c, now_us, i);
}

/* A node's lack of memory says nothing about the input, so it never counts as poison. The input may
 * still be the cause, so later attempts use up its retries. */
static enum status_code crash_code(const struct core_attempt *a, bool ours)
{
    enum { FREE_ATTEMPTS_MAX = 5 };
    if (a->instance->crowded_out && a->durable && !core_attempt_is_hold(a)) {
        return a->key.attempt <= FREE_ATTEMPTS_MAX ? STATUS_UNKNOWN : STATUS_FAILED;
    }
    return ours && (a->durable || (a->routed && a->instance->stop_asked)) ? STATUS_UNKNOWN
                                                                          : STATUS_CRASHED;
}

void core_attempts_crash(struct agent_core *c, uint64_t now_us, struct core_instance *i, bool ours,
                         const char *message)
{
    char text[INSTANCE_MESSAGE_BYTES + 32];
    (void)snprintf(text, sizeof text, "instance ended: %s", message);
    while (i->attempts != nullptr) {
        struct core_attempt *a = i->attempts;
        struct result r = {
            .invocation = a->key.invocation,
            .attempt = (uint32_t)a->key.attempt,
            .code = crash_code(a, ours),
            .message = text,
            .run_us = now_us - a->begun_us,
        };
        attempt_end(c, now_us, a, &r);
    }
    core_records_flush(c, now_us); /* They come before the instance's end. */
}

bool core_attempts_go_on(const struct core_instance *i)
{
    const struct core_attempt *a;
    DL_FOREACH(i->attempts, a) {
        if (a->due_us != NEVER_US && !core_attempt_is_hold(a)) {
            return true;
        }
    }
    return i->background.until_us != 0;
}

/* One attempt is due: first it is given up, then its instance is to end, for which the others in it
 * have their own time. The attempt may be gone afterwards. */
static void attempt_due(struct agent_core *c, uint64_t now_us, struct core_attempt *a)
{
    if (a->verdict == STATUS_OK) {
        attempt_time_out(c, now_us, a);
        return;
    }
    struct core_instance *i = a->instance;
    a->due_us = NEVER_US;
    core_instance_overrun(c, now_us, i);
    if (!a->durable) {
        c->stats.overruns++;
        struct result r = {.invocation = a->key.invocation,
                           .attempt = (uint32_t)a->key.attempt,
                           .run_us = now_us - a->begun_us};
        attempt_end(c, now_us, a, &r);
    }
}

uint64_t core_attempts_tick(struct agent_core *c, uint64_t now_us)
{
    uint64_t next_us = NEVER_US;
    struct core_attempt *a;
    struct core_attempt *tmp;
    HASH_ITER(hh, c->attempts, a, tmp) {
        if (a->due_us <= now_us) {
            attempt_due(c, now_us, a);
        }
    }
    for (a = c->attempts; a != nullptr; a = a->hh.next) {
        next_us = a->due_us < next_us ? a->due_us : next_us;
    }
    return next_us;
}

void core_attempts_free(struct agent_core *c)
{
    struct core_attempt *a;
    struct core_attempt *tmp;
    HASH_ITER(hh, c->attempts, a, tmp) {
        attempt_free(c, a);
    }
    while (c->held != nullptr) {
        core_held_drop(c, c->held);
    }
}
