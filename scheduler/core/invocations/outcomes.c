/* An end that stays is told at once, whoever leads. For anything else the client waits, or the
 * leader first makes sure that it still leads. */
#include "scheduler/core/invocations/outcomes.h"

#include "common/share.h"
#include "scheduler/core/access/demands.h"
#include "scheduler/core/access/gate.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/dispatch.h"
#include "scheduler/core/invocations/durable.h"
#include "scheduler/core/invocations/nested_waits.h"
#include "scheduler/core/invocations/payload_parts.h"
#include "scheduler/core/invocations/schedules.h"
#include "scheduler/core/invocations/unstored.h"
#include "scheduler/core/invocations/work_bounds.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/submit.h"
#include "scheduler/core/releases/release_runs.h"
#include "scheduler/core/scaling/demand.h"

#include <stddef.h>

enum { READINGS_MAX = 65536 };

static const char unknown_text[] =
    "no such durable invocation is known (results expire after their ttl)";

static void outcome_fail(struct core *c, uint64_t peer, uint64_t request, enum status_code code,
                         const char *text)
{
    const struct message m = {
        .type = MESSAGE_OUTCOME,
        .request = request,
        .outcome = {.code = code,
                    .message = text,
                    .leader = code == STATUS_NOT_LEADER ? c->leader_address : ""}};
    c->env.send(c->env.data, peer, &m);
}

/* The right may have ended while the peer waited. That must not look as if the invocation were
 * gone, or its caller would spawn it again. j may be NULL. */
static bool outcome_refuse(struct core *c, const struct outcome_asker *to, const struct job *j)
{
    if (gate_refuse_ended_token(c, to->peer, to->request)) {
        return true;
    }
    if (j == nullptr || !gate_reads_outcome(c, to->peer, j)) {
        bool denied = j != nullptr && to->admitted;
        outcome_fail(c, to->peer, to->request, denied ? STATUS_DENIED : STATUS_NOT_FOUND,
                     denied ? "your permission to read this outcome ended during the wait; see "
                              "skep whoami"
                            : unknown_text);
        return true;
    }
    if (j->release == OUTPUT_DELETED) {
        outcome_fail(c, to->peer, to->request, STATUS_NOT_FOUND,
                     "the invocation is done, and its output was released");
        return true;
    }
    return false;
}

/* Leaves out an output that is larger than the asker takes, and all that comes again with it. A
 * failure's output is small, and nobody asks again for a failure. */
static void outcome_shorten(struct outcome *o, uint32_t output_max)
{
    uint64_t bytes = o->output.size > o->output_bytes ? o->output.size : o->output_bytes;
    if (output_max != 0 && bytes > output_max && o->state != INVOCATION_DEAD) {
        *o = (struct outcome){.function = o->function, .state = o->state, .output_bytes = bytes};
    }
}

/* An input travels as the output of an invocation that is done, like each of its parts. */
static void input_send(struct core *c, const struct outcome_asker *to, const struct job *j)
{
    if (j->state == INVOCATION_DONE || j->state == INVOCATION_CANCELED) {
        outcome_fail(c, to->peer, to->request, STATUS_NOT_FOUND,
                     j->state == INVOCATION_DONE
                         ? "the invocation is done, so its input was deleted"
                         : "the invocation was canceled, so its input was deleted");
        return;
    }
    if (to->part != 0) {
        const struct message part = {.request = to->request,
                                     .outcome_query = {.part = to->part, .input = true}};
        payload_parts_send(c, to->peer, &part, j);
        return;
    }
    struct arena a = {};
    struct state_job s;
    jobs_content(&c->catalog.jobs, j, &a, &s);
    struct message m = {.type = MESSAGE_OUTCOME,
                        .request = to->request,
                        .outcome = {.code = STATUS_OK,
                                    .invocation = j->id,
                                    .function = s.function,
                                    .state = INVOCATION_DONE,
                                    .output = s.payload,
                                    .output_ref = s.payload_ref,
                                    .output_bytes = s.payload_bytes}};
    outcome_shorten(&m.outcome, to->output_max);
    c->env.send(c->env.data, to->peer, &m);
    arena_close(&a);
}

/* j NULL: the invocation is not known. */
static void outcome_send(struct core *c, const struct outcome_asker *to, const struct job *j)
{
    if (outcome_refuse(c, to, j)) {
        return;
    }
    if (to->input) {
        input_send(c, to, j);
        return;
    }
    struct arena a = {};
    struct state_job s;
    char held[REASON_BYTES_MAX] = "", blocked[UNSTORED_TEXT_BYTES];
    unstored_explain(c, j->function, j, blocked);
    jobs_content(&c->catalog.jobs, j, &a, &s);
    if (durable_is_held(c, j)) {
        durable_hold_text(c, held);
    }
    struct message m = {.type = MESSAGE_OUTCOME,
                        .request = to->request,
                        .outcome = {.code = STATUS_OK,
                                    .invocation = j->id,
                                    .function = s.function,
                                    .tenant = s.tenant,
                                    .state = j->state,
                                    .result_code = s.code,
                                    .result_message = s.message,
                                    .output = s.output,
                                    .output_ref = s.output_ref,
                                    .output_bytes = s.output_bytes,
                                    .attempts = s.attempts,
                                    .crashes = s.crashes,
                                    .priority = s.priority,
                                    .key = s.key,
                                    .created_ms = s.created_ms,
                                    .not_before_ms = s.not_before_ms,
                                    .deadline_at_ms = s.deadline_at_ms,
                                    .ended_ms = s.ended_ms,
                                    .expires_ms = s.expires_ms,
                                    .run_us = s.run_us,
                                    .node = s.node,
                                    .hold_end = s.hold_end,
                                    .exit_code = s.exit_code,
                                    .held = held,
                                    .blocked = blocked}};
    const struct peer *asker = s.hold != HOLD_NONE ? peer_find(c, to->peer) : nullptr;
    m.outcome.hold = asker != nullptr && invocation_is_own(c, asker, j) ? s.hold : HOLD_NONE;
    if (m.outcome.hold != HOLD_NONE) {
        m.outcome.labels = s.labels;
        m.outcome.labels_count = s.labels_count;
    } else if (s.hold != HOLD_NONE) { /* Only its owner may read what a sandbox has printed. */
        m.outcome.output = bytes_of(nullptr, 0);
        m.outcome.output_ref = (struct digest){};
        m.outcome.output_bytes = 0;
    }
    char obstacle[REASON_BYTES_MAX];
    if (hold_instance(j) != nullptr) {
        const struct hold_ending ending = hold_ending_of(c, hold_instance(j));
        const struct function_state *f = hold_instance(j)->function;
        const bool has_canary = f->held_canary != nullptr && !release_is_staged(f->base);
        m.outcome.instance = hold_instance(j)->id;
        m.outcome.revision = hold_instance(j)->side->id;
        m.outcome.canary = has_canary ? f->held_canary->id : (struct digest){};
        m.outcome.notice = ending.reason;
        m.outcome.ends_in_ms = ending.in_ms;
    } else if (j->function->hold != HOLD_NONE && j->lane != nullptr &&
               j->function->state != nullptr) {
        trial_obstacle(c, j->function->state, obstacle, sizeof obstacle);
        m.outcome.result_message = obstacle;
    }
    char stall[2 * REASON_BYTES_MAX];
    if (j->lane != nullptr && j->function->state != nullptr) {
        const bool reads = gate_peer_reads_words(c, to->peer, j->function->name);
        m.outcome.stalled = trial_stall(c, j->function->state, reads, stall, sizeof stall);
        m.outcome.stalled_why = stall;
    }
    outcome_shorten(&m.outcome, to->output_max);
    if (s.output_parts.size > 0 && to->output_max == 0) {
        outcome_fail(c, to->peer, to->request, STATUS_UNSUPPORTED,
                     "the output is over 4 MiB, and this client is too old to read it; upgrade it");
    } else {
        c->env.send(c->env.data, to->peer, &m);
    }
    arena_close(&a);
}

static struct outcome_asker waiter_asker(const struct waiter *w)
{
    return (struct outcome_asker){.peer = w->key.peer,
                                  .request = w->key.request,
                                  .output_max = w->output_max,
                                  .admitted = true};
}

static void waiter_free(struct core *c, struct waiter *w)
{
    wheel_remove(&w->deadline);
    if (w->wait != nullptr) {
        nested_wait_end(c, w->wait);
    }
    if (w->awaited_prev != nullptr) {
        DL_DELETE2(w->job->function->awaited, w, awaited_prev, awaited_next);
    }
    DL_DELETE(w->job->waiters, w);
    HASH_DEL(c->waiters, w);
    c->waiters_count--;
    w->job->function->space->waiters--;
    struct peer *p = peer_find(c, w->key.peer);
    if (p != nullptr) {
        p->calls--;
        DL_DELETE2(p->waiters, w, peer_prev, peer_next);
    }
    mem_free(w);
}

/* ---- Reading the present: a leader that was cut off or stood still may have been replaced without
 * knowing, and its state is of the past then. So "not there" and "not yet" are said only after a
 * command that came after the question is committed. One such barrier is on its way at a time; it
 * answers all questions that were there before it. ---- */

static void barrier_send(struct core *c, struct core_time now);

static void barrier_done(void *data, struct status s, const char *message, uint64_t index)
{
    struct core *c = data;
    bool committed = status_is_ok(s) && index != 0;
    bool limited = s.code == STATUS_LIMIT;
    while (c->readings_sent != nullptr) {
        struct reading *r = c->readings_sent;
        c->readings_sent = r->next;
        c->readings_count--;
        r->space->readings--;
        namespace_state_release(c, r->space);
        const struct job *j = jobs_find(&c->catalog.jobs, r->invocation);
        if (!committed) {
            outcome_fail(c, r->asker.peer, r->asker.request,
                         limited ? STATUS_LIMIT : STATUS_NOT_LEADER,
                         limited ? message : "this scheduler is no longer the leader");
        } else {
            outcome_send(c, &r->asker, j);
        }
        mem_free(r);
    }
    if (!committed) {
        c->readings_sent = c->readings;
        c->readings = nullptr;
        if (c->readings_sent != nullptr) {
            barrier_done(c, s, message, index);
        }
    } else if (c->readings != nullptr) {
        barrier_send(c, c->applying);
    }
}

static void barrier_send(struct core *c, struct core_time now)
{
    c->readings_sent = c->readings;
    c->readings = nullptr;
    const struct command cmd = {
        .type = COMMAND_EXPIRE, .by = "", .command_expire = {.max = 0}}; /* changes nothing */
    core_submit_end(c, now, &cmd, barrier_done, c);
}

static void read_later(struct core *c, struct core_time now, const struct outcome_asker *asker,
                       struct id128 invocation)
{
    const struct job *j = jobs_find(&c->catalog.jobs, invocation);
    struct namespace_state *n = namespace_state_hold(c, j != nullptr ? j->function->name : "/");
    const struct share_use use = {n->readings + 1, c->readings_count + 1};
    struct reading *r = share_fits(use, READINGS_MAX) ? mem_zalloc(1, sizeof *r) : nullptr;
    if (r == nullptr) {
        namespace_state_release(c, n);
        outcome_fail(c, asker->peer, asker->request, STATUS_LIMIT,
                     "too many queries are in progress; try again");
        return;
    }
    *r = (struct reading){.invocation = invocation, .asker = *asker, .space = n};
    n->readings++;
    r->next = c->readings;
    c->readings = r;
    c->readings_count++;
    if (c->readings_sent == nullptr) {
        barrier_send(c, now);
    }
}

/* An asker that takes parts has a limit which leaves every outcome as it is. */
static uint32_t output_max_of(const struct outcome_query *q)
{
    return q->output_max == 0 && q->takes_parts ? UINT32_MAX : q->output_max;
}

void outcomes_receive(struct core *c, struct core_time now, uint64_t peer, const struct message *m)
{
    if (!c->leader) {
        send_not_leader(c, peer, m);
        return;
    }
    struct peer *p = peer_find(c, peer);
    struct job *j = jobs_find(&c->catalog.jobs, m->outcome_query.invocation);
    if (p == nullptr) {
        outcome_fail(c, peer, m->request, STATUS_NOT_FOUND, unknown_text);
        return;
    }
    j = j != nullptr && gate_reads_outcome(c, peer, j) ? j : nullptr;
    const struct outcome_asker asker = {.peer = peer,
                                        .request = m->request,
                                        .output_max = output_max_of(&m->outcome_query),
                                        .part = m->outcome_query.part,
                                        .input = m->outcome_query.input,
                                        .admitted = j != nullptr};
    if (asker.input && p->who.role == ROLE_AGENT) { /* nested_gate.c answers for its own. */
        outcome_fail(c, peer, m->request, STATUS_DENIED, "a function can read only its own input");
        return;
    }
    if (asker.input && j != nullptr) {
        outcome_send(c, &asker, j); /* An input never changes: true whoever leads. */
        return;
    }
    if (j != nullptr && j->state == INVOCATION_DONE && m->outcome_query.part != 0) {
        if (!outcome_refuse(c, &asker, j)) {
            payload_parts_send(c, peer, m, j);
        }
        return;
    }
    if (j != nullptr && (j->state == INVOCATION_DONE || j->state == INVOCATION_CANCELED)) {
        outcome_send(c, &asker, j); /* An end that stays: true whoever leads. */
        return;
    }
    if (j != nullptr && m->outcome_query.until_held && hold_instance(j) != nullptr) {
        outcome_send(c, &asker, j); /* If the instance is lost by now, the first call says so. */
        return;
    }
    const bool of_parent = p->who.role == ROLE_AGENT && m->outcome_query.caller_count == 1 &&
                           !id_is_zero(m->outcome_query.caller->invocation);
    if (j == nullptr || j->state == INVOCATION_DEAD || m->outcome_query.wait_ms == 0 ||
        (!of_parent && durable_is_held(c, j))) { /* Nobody waits for what nobody begins. */
        read_later(c, now, &asker, m->outcome_query.invocation);
        return;
    }
    struct errmsg msg = {.text = "the scheduler is out of memory; try again"};
    struct waiter *w =
        status_is_ok(work_bounds_waiter(c, now, j, &msg)) ? mem_zalloc(1, sizeof *w) : nullptr;
    if (w == nullptr) {
        outcome_fail(c, peer, m->request, STATUS_LIMIT, msg.text);
        return;
    }
    w->job = j;
    w->key.peer = peer;
    w->key.request = m->request;
    w->output_max = asker.output_max;
    w->until_held = m->outcome_query.until_held;
    uint32_t wait_ms = m->outcome_query.wait_ms < CORE_TIMEOUT_MS_MAX ? m->outcome_query.wait_ms
                                                                      : CORE_TIMEOUT_MS_MAX;
    wheel_add(&c->waits, &w->deadline, now.mono_us + (uint64_t)wait_ms * 1000);
    DL_APPEND(j->waiters, w);
    if (of_parent) {
        DL_APPEND2(j->function->awaited, w, awaited_prev, awaited_next);
    }
    HASH_ADD(hh, c->waiters, key, sizeof w->key, w);
    c->waiters_count++;
    j->function->space->waiters++;
    p->calls++;
    DL_APPEND2(p->waiters, w, peer_prev, peer_next);
}

void outcomes_expire(struct core *c, struct core_time now)
{
    for (uint32_t n = 0; n < DISPATCH_ENDS_MAX; n++) {
        struct wheel_entry *e = wheel_expired(&c->waits, now.mono_us);
        if (e == nullptr) {
            return;
        }
        struct waiter *w = WHEEL_OWNER(e, struct waiter, deadline);
        const struct outcome_asker asker = waiter_asker(w);
        read_later(c, now, &asker, w->job->id);
        waiter_free(c, w);
    }
}

bool outcomes_forget_peer(struct core *c, uint64_t peer, uint64_t request)
{
    struct waiter *w;
    uint32_t before = c->waiters_count;
    if (request != 0) {
        const struct waiter_key key = {peer, request};
        HASH_FIND(hh, c->waiters, &key, sizeof key, w);
        if (w != nullptr) {
            waiter_free(c, w);
        }
        return w != nullptr;
    }
    const struct peer *p = peer_find(c, peer);
    while (p != nullptr && p->waiters != nullptr) {
        waiter_free(c, p->waiters);
    }
    return c->waiters_count != before;
}

void outcomes_tell(struct core *c, struct job *j, enum job_change change)
{
    while (j->waiters != nullptr) {
        struct waiter *w = j->waiters;
        const struct outcome_asker asker = waiter_asker(w);
        outcome_send(c, &asker, change == JOB_ENDED ? j : nullptr);
        waiter_free(c, w);
    }
}

void outcomes_tell_held(struct core *c, struct job *j)
{
    struct waiter *w, *next;
    DL_FOREACH_SAFE(j->waiters, w, next) {
        if (w->until_held) {
            const struct outcome_asker asker = waiter_asker(w);
            outcome_send(c, &asker, j);
            waiter_free(c, w);
        }
    }
}

void outcomes_fail_waiter(struct core *c, struct waiter *w, enum status_code code, const char *text)
{
    outcome_fail(c, w->key.peer, w->key.request, code, text);
    waiter_free(c, w);
}

void outcomes_role_lost(struct core *c)
{
    while (c->waiters != nullptr) {
        outcomes_fail_waiter(c, c->waiters, STATUS_NOT_LEADER,
                             "this scheduler is no longer the leader");
    }
}
