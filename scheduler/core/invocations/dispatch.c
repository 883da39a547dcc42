/* Who gets a free slot, and whose the end of an attempt is: calls and durable invocations share
 * the instances of their function.
 *
 *     a slot is free -> dispatch -> the next call, or the next durable invocation
 *     the agent's result, a deadline, the end of an instance or of leadership -> the attempt's
 *     owner */
#include "scheduler/core/invocations/dispatch.h"

#include "common/runner/http_head.h"
#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/call_faults.h"
#include "scheduler/core/invocations/calls.h"
#include "scheduler/core/invocations/connections.h"
#include "scheduler/core/invocations/durable.h"
#include "scheduler/core/invocations/finishing.h"
#include "scheduler/core/invocations/instance_events.h"
#include "scheduler/core/invocations/limit_turns.h"
#include "scheduler/core/invocations/output_queue.h"
#include "scheduler/core/invocations/queued_children.h"
#include "scheduler/core/invocations/routed_calls.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/start_phases.h"
#include "scheduler/core/releases/release_results.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/keep_warm.h"
#include "scheduler/core/scaling/preemption.h"
#include "scheduler/core/scaling/rollout.h"
#include "scheduler/core/stats/counted_calls.h"

enum { CALLS_PER_JOB = 3 }; /* when both wait, calls take so many slots for each durable attempt */

/* ---- Slots ---- */

void dispatch(struct core *c, struct core_time now, struct function_state *f)
{
    keep_warm_load(now, f);
    bool durable = core_settled(c, now), calls = true;
    for (uint32_t starts = 0;
         (f->free != nullptr || f->canary_free != nullptr) && f->current != nullptr; starts++) {
        if (starts == DISPATCH_STARTS_MAX) {
            c->round_soon = true;
            return;
        }
        calls = calls && (f->queue != nullptr || f->pinned > 0);
        bool calls_turn = calls && (!durable || f->turn++ % (CALLS_PER_JOB + 1) != 0);
        if (!calls_turn && durable && durable_run(c, now, f)) {
            continue;
        }
        /* No durable invocation may start now: the calls have the rest. */
        durable = durable && calls_turn;
        /* When no call can be sent, durable work still has its own part of the send queue. */
        calls = calls && calls_run(c, now, f);
        if (!calls && !durable) {
            return;
        }
    }
}

void dispatch_job(struct core *c, struct core_time now, const struct job *j)
{
    if (j->lane == nullptr) {
        return;
    }
    struct function_state *f = j->function->state;
    if (f == nullptr) {
        return;
    }
    const bool has_slot = f->free != nullptr;
    if (has_slot || f->canary_free != nullptr) {
        dispatch(c, now, f);
    }
    const bool is_first =
        !has_slot && revision_state_staying(f->side) == 0 && f->jobs->waiting == 1;
    if (is_first || f->hold != HOLD_NONE) {
        allocation_request(c, now, f); /* More than the first waits for the tick. */
    }
}

/* ---- Results ---- */

/* Called before the attempt leaves its instance. */
static void release_count(struct core *c, struct core_time now, struct attempt *a,
                          enum status_code code, const char *message)
{
    if (a->function->release_group != nullptr) {
        release_results_end(c, now, a, code, message);
    }
}

static void failing_count(const struct core *c, struct core_time now, const struct attempt *a,
                          enum status_code code)
{
    if (!counted_calls_have(c, a->id)) {
        failing_calls_note(now, a, a->instance, code);
    }
}

/* A call is lost with its node. It counts as if its gateway had reported that first. */
static void loss_count(struct core *c, struct core_time now, const struct attempt *a)
{
    if (counted_calls_have(c, a->id) || a->function->hold != HOLD_NONE) {
        return;
    }
    failing_calls_note_lost(now, a->function, STATUS_UNKNOWN);
    if (a->release.by != SIDE_BY_CALLER) {
        release_results_lost(c, now, a->function, a->release.tag, now.mono_us - a->sent_us);
    }
}

/* A timeout that the caller chose, or that the queue or a slow upload has caused, is not the
 * function's. An HTTP response has counted at its beginning, and how it ends is mostly up to the
 * client. */
static void health_count(struct core *c, struct core_time now, const struct attempt *a,
                         enum status_code code, bool final)
{
    if (code == STATUS_TIMEOUT &&
        (a->stream.body_asked || a->due_us < a->sent_us + a->attempt_ms * 1000)) {
        instance_health_note_abandoned(c, now, a);
    } else if (a->stream.kind != ITEM_KIND_HTTP || !stream_has_begun(&a->stream) || a->head_only) {
        instance_health_note(c, now, a, code, final);
    }
}

/* Calls that name the instance must not keep its slots from older calls, or from durable work. */
static void named_serve(struct core *c, struct core_time now, struct instance *i)
{
    struct function_state *f = i->function;
    if ((f->queue != nullptr && f->queue->arrived_us < i->named->arrived_us) ||
        (f->jobs->waiting > 0 && ++i->named_turns % (CALLS_PER_JOB + 1) == 0)) {
        dispatch(c, now, f);
    }
    calls_run_named(c, now, i);
}

/* Functions that wait for capacity are offered an idle instance before it gets new work. */
static void slot_freed(struct core *c, struct core_time now, struct instance *i)
{
    instance_refile(c, i);
    if (i->named != nullptr) {
        named_serve(c, now, i);
    }
    if (c->allocation.waiting > 0 && i->inflight + i->foreign == 0) {
        preemption_offer(c, now, i);
    }
    dispatch(c, now, i->function);
}

/* Another function may be next under a limit that the attempt has counted against. */
static void job_ended(struct core *c, struct core_time now, struct attempt *a,
                      const struct result *r, const struct node *n)
{
    struct function_state *next = limit_turns_pass(c, now, a->function, a->job);
    durable_ended(c, now, a, r, n->peer, n->name);
    if (next != nullptr) {
        dispatch(c, now, next);
    }
}

/* An attempt that nobody waits for has ended: its slot is free again, if it was counted here. It
 * was not when it had ended before its agent registered, and only its result came later. */
static void late_result(struct core *c, struct core_time now, const struct result *r)
{
    c->stats.results_late++;
    struct instance *i = instance_find(c, r->instance);
    if (i != nullptr && instance_foreign_take(i, r->invocation, r->attempt)) {
        slot_freed(c, now, i);
    }
}

static const char *forced_message(const struct instance *i)
{
    if (i->spent) {
        return "the sandbox was ended; the call may have been done";
    }
    if (i->leaving.ordered == LEAVE_GPU_FAILED) {
        return "the GPU of its instance has failed; the call may have been done";
    }
    return "the drain deadline of its node passed; the call may have been done";
}

/* A call whose instance was ended by force may have been done. Of durable attempts the agent says
 * so itself. */
static struct result as_forced(const struct result *r, const struct instance *i)
{
    struct result lost = *r;
    if (i->forced && !r->durable && r->code == STATUS_CRASHED) {
        lost.code = STATUS_UNKNOWN;
        lost.message = forced_message(i);
    }
    return lost;
}

/* The agent did not start the attempt: it may be tried again. */
static void take_refusal(struct core *c, struct core_time now, struct attempt *a,
                         struct instance *i, const struct result *r)
{
    enum status_code code = status_from_wire(r->code);
    c->stats.calls_requeued++;
    if (a->job != nullptr) {
        durable_refused(c, now, a);
    } else {
        if (code == STATUS_LIMIT) {
            /* No more than it has, until the tick tries one more. */
            i->withheld = instance_slots_used(i) < i->concurrency
                              ? i->concurrency - instance_slots_used(i)
                              : 0;
            i->withheld_us = now.mono_us;
        }
        calls_refused(c, now, a, r);
    }
}

void dispatch_count_result(struct core *c, struct core_time now, struct attempt *a,
                           const struct result *r)
{
    struct function_state *f = a->function;
    struct instance *i = a->instance;
    const enum status_code code = status_from_wire(r->code);
    rollout_slots(now, f); /* A function whose work is long rests meanwhile. */
    if (!attempt_refused(code)) {
        if (!a->connection && !a->stream.lasts) {
            run_times_note_attempt(&f->times, (int64_t)(now.mono_us - a->sent_us));
        }
        if (a->stream.kind == ITEM_KIND_HTTP && code == STATUS_OK &&
            !stream_has_begun(&a->stream) && a->routed == ROUTED_NOT) {
            a->stream.http_status = http_head_status(r->output);
        }
        release_count(c, now, a,
                      i->forced && code != STATUS_OK ? STATUS_UNKNOWN
                                                     : output_queue_verdict(a->output, code),
                      r->message);
        if (!queued_children_judge(c, now, a, code).excused) {
            failing_count(c, now, a, code);
            health_count(c, now, a, code, r->final);
        }
    }
}

void dispatch_result(struct core *c, struct core_time now, uint64_t peer, const struct result *r)
{
    struct instance *i = instance_find(c, r->instance);
    if (i != nullptr && i->node->peer != peer) {
        c->stats.messages_refused++;
        return;
    }
    if (r->durable && clock_latest_ms(c, now) != durable_wall_ms(c, now)) {
        return; /* Its outcome could be out of date at once. The agent sends it again. */
    }
    struct attempt *a = attempt_find(c, r->invocation);
    if (a == nullptr || a->state != ATTEMPT_RUNNING || a->attempt != r->attempt ||
        a->instance != i || (a->job != nullptr && a->attempt_term != r->attempt_term)) {
        late_result(c, now, r);
        if (r->durable) {
            durable_late(c, now, peer, r);
        }
        return;
    }
    enum status_code code = status_from_wire(r->code);
    struct start_phase phases[STARTS_PHASES_MAX];
    size_t phases_count = a->waited && !attempt_refused(code) ? start_waited(c, now, a, phases) : 0;
    dispatch_count_result(c, now, a, r);
    a->leased = false;
    attempt_leave(a);
    i->used_us = now.mono_us;
    if (attempt_refused(code)) {
        take_refusal(c, now, a, i, r);
        if (code == STATUS_NOT_FOUND) {
            instance_gone(c, now, i, STATUS_UNKNOWN, "the agent does not know this instance");
            return;
        }
    } else if (a->job != nullptr) {
        job_ended(c, now, a, r, i->node);
    } else {
        const struct result ended = as_forced(r, i);
        calls_ended(c, now, a, &ended, i, phases, phases_count);
    }
    slot_freed(c, now, i);
}

/* ---- Ends without a result ---- */

/* The attempt has left its instance. */
static void job_failed(struct core *c, struct core_time now, struct attempt *a,
                       enum status_code code, const char *message, const char *node)
{
    const struct result r = {.invocation = a->id,
                             .attempt = a->attempt,
                             .attempt_term = a->attempt_term,
                             .code = code,
                             .message = message};
    durable_ended(c, now, a, &r, 0, node);
}

void dispatch_end_held(struct core *c, struct core_time now, struct attempt *a,
                       enum status_code code, const char *message)
{
    struct instance *i = a->instance;
    attempt_leave(a);
    if (a->job != nullptr) {
        job_failed(c, now, a, code, message, i->node->name);
    } else {
        calls_ended(c, now, a, &(struct result){.code = code, .message = message}, i, nullptr, 0);
    }
    slot_freed(c, now, i);
}

void dispatch_expire(struct core *c, struct core_time now)
{
    for (uint32_t n = 0; n < DISPATCH_ENDS_MAX; n++) {
        struct wheel_entry *e = wheel_expired(&c->wheel, now.mono_us);
        if (e == nullptr) {
            return;
        }
        struct attempt *a = WHEEL_OWNER(e, struct attempt, deadline);
        if (a->state == ATTEMPT_QUEUED) {
            calls_expire(c, now, a);
        } else if (a->held != HELD_NOT) {
            call_faults_release(c, now, a);
        } else if (a->routed == ROUTED_ASSIGNED) {
            routed_calls_drop(c, a);
        } else if (now.mono_us < a->due_us + DISPATCH_TIMEOUT_GRACE_US) {
            wheel_add(&c->wheel, e, a->due_us + DISPATCH_TIMEOUT_GRACE_US);
            if (connection_begin(c, a)) {
                slot_freed(c, now, a->instance);
            }
        } else if (a->unsent) {
            attempt_abandon(c, a, "its input was not sent in time");
            durable_refused(c, now, a);
        } else if (a->job != nullptr && a->instance->ending) {
            /* The agent answers once its process is gone: until then it would run beside the next
             * attempt. */
            wheel_add(&c->wheel, e, now.mono_us + DISPATCH_TIMEOUT_GRACE_US);
        } else if (a->job != nullptr) {
            const char *node = a->instance->node->name;
            release_count(c, now, a, output_queue_verdict(a->output, STATUS_TIMEOUT), "");
            attempt_abandon(c, a, "deadline");
            job_failed(c, now, a, STATUS_TIMEOUT, "the attempt did not finish in time", node);
        } else {
            release_count(c, now, a, STATUS_TIMEOUT, "");
            health_count(c, now, a, STATUS_TIMEOUT, false);
            attempt_abandon(c, a, "deadline");
            calls_fail(c, now, a, STATUS_TIMEOUT, "the deadline passed while the call ran");
        }
    }
}

void dispatch_fail_one(struct core *c, struct core_time now, struct attempt *a,
                       enum status_code code, const char *message)
{
    const struct instance *i = a->instance;
    if (a->routed == ROUTED_ASSIGNED) { /* If it has begun, its gateway has the answer. */
        attempt_leave(a);
        calls_free(c, a);
        return;
    }
    if (code == STATUS_CRASHED) {
        failing_count(c, now, a, code);
    } else if (a->job == nullptr && i->node->lost) {
        loss_count(c, now, a);
    }
    release_count(c, now, a, code == STATUS_CRASHED ? code : STATUS_UNKNOWN, message);
    attempt_leave(a);
    if (a->job != nullptr && i->spent && !i->confirmed && code != STATUS_CRASHED) {
        durable_back(c, now, a); /* Its owner has not learned of this instance. */
        return;
    }
    if (a->job != nullptr) {
        /* An instance that ended for another reason (killed for an attempt before this one,
         * stopped, lost) is not this attempt's failure. */
        code = code == STATUS_CRASHED ? code : STATUS_UNKNOWN;
        job_failed(c, now, a, code, message, i->node->name);
        return;
    }
    const struct result r = {.code = code, .message = message};
    calls_ended(c, now, a, &r, i, nullptr, 0);
}

void dispatch_fail_instance(struct core *c, struct core_time now, struct instance *i,
                            enum status_code code, const char *message)
{
    while (i->attempts != nullptr) {
        dispatch_fail_one(c, now, i->attempts, code, message);
    }
}

void dispatch_fail_all(struct core *c, struct core_time now)
{
    struct attempt *a, *next;
    HASH_ITER(hh, c->attempts, a, next) {
        if (a->job != nullptr) {
            durable_back(c, now, a);
        } else {
            calls_lost(c, now, a);
        }
    }
    CHECK(c->calls.count == 0);
}

void dispatch_in_pass(struct core *c, struct core_time now, struct function_state *f,
                      uint64_t attempts)
{
    if (f->free != nullptr && c->stats.attempts_durable >= attempts + DISPATCH_STARTS_MAX) {
        c->round_soon = true;
        return;
    }
    dispatch(c, now, f);
    if (f->jobs->waiting > 0) {
        limit_turns_enter(c, now, f);
    }
}
