#include "scheduler/core/invocations/instance_events.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/health/crash_loops.h"
#include "scheduler/core/health/restore_health.h"
#include "scheduler/core/health/revision_records.h"
#include "scheduler/core/health/start_failures.h"
#include "scheduler/core/health/trial_starts.h"
#include "scheduler/core/health/trials.h"
#include "scheduler/core/holds/hold_starts.h"
#include "scheduler/core/invocations/calls.h"
#include "scheduler/core/invocations/dispatch.h"
#include "scheduler/core/invocations/finishing.h"
#include "scheduler/core/invocations/function_sync.h"
#include "scheduler/core/invocations/holds.h"
#include "scheduler/core/invocations/pinned_calls.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/node_gpus.h"
#include "scheduler/core/model/node_images.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/start_phases.h"
#include "scheduler/core/releases/release_runs.h"
#include "scheduler/core/releases/release_split.h"
#include "scheduler/core/scaling/instance_sizes.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/keep_warm.h"
#include "scheduler/core/scaling/rollout.h"
#include "scheduler/core/scaling/snapshot_keeps.h"
#include "scheduler/core/scaling/waves.h"
#include "scheduler/placement/run_times.h"
#include "scheduler/state/revision_history.h"

#include <stdio.h>
#include <string.h>

enum { FAILED_AVOID_US = 300000000 }; /* a node on which a start failed comes last for so long */

struct failed_start {
    struct function_state *function;
    struct revision_state *side;
    struct node *node;
    struct id128 instance;
    enum status_code code;  /* for the calls that wait */
    enum status_code cause; /* tells whether the revision is to blame */
    const char *message;
    struct id128 dedicated;
};

/* After a failed start, fails the calls that no other instance can serve. */
static void waiting_calls_fail(struct core *c, struct core_time now,
                               const struct failed_start *start)
{
    struct function_state *f = start->function;
    struct revision_state *s = start->side;
    if (s != f->side || s->ready + s->starting > 0) {
        return;
    }
    char text[REASON_BYTES_MAX];
    (void)snprintf(text, sizeof text, "an instance could not start: %s", start->message);
    const enum status_code code = start->code == STATUS_OK ? STATUS_CRASHED : start->code;
    if (s == f->canary || f->handover.old_serves) {
        calls_unpin(c, s);
    }
    pinned_calls_fail(c, now, s, code, text);
    if (!f->handover.old_serves && !trial_goes_on(c, f) &&
        (f->canary == nullptr || !release_split_overflows(f))) {
        calls_fail_queue(c, now, f, code, text);
        if (start_is_own_fault(start->cause) || code == STATUS_TIMEOUT) {
            finishing_start_failed(c, now, f, code, text);
        }
    }
}

static bool start_is_awaited(struct core *c, const struct instance *i)
{
    const struct function_state *f = i->function;
    return instance_is_live(i) && (i->side == f->canary || !trial_start_is_unawaited(c, f));
}

static void start_fail(struct core *c, struct core_time now, const struct failed_start *s)
{
    struct function_state *f = s->function;
    if (!id_is_zero(s->dedicated)) { /* Its options may be the cause, so other holds go on. */
        c->stats.starts_failed++;
        holds_dedicated_failed(c, now, s->dedicated, s->code, s->message);
        return;
    }
    if (s->side == f->side) {
        trial_failed(c, now, f, s->node->name, s->cause, s->message);
        f->trial.failed_instance = s->instance;
        eviction_start_failed(now, f);
    } else if (start_is_own_fault(s->cause)) {
        revision_records_prove(c, f, &s->side->id, PROOF_FAILED);
        release_run_start_failed(c, now, f, s->instance, s->message);
    }
    start_failed(c, now, s->side);
    waiting_calls_fail(c, now, s);
    if (f->hold != HOLD_NONE && start_is_own_fault(s->cause) && !f->trial.elsewhere) {
        holds_start_failed(c, now, f, s->code, s->message);
    }
    allocation_start_failed(f, s->node);
}

void instance_start_give_up(struct core *c, struct core_time now, struct instance *i)
{
    char explained[REASON_BYTES_MAX];
    const char *message = start_failure_explain(
        i->side, STATUS_TIMEOUT, "it did not become ready in time", explained, sizeof explained);
    const bool awaited = start_is_awaited(c, i);
    start_avoid(c, i, now.mono_us + FAILED_AVOID_US);
    instance_kill(c, now, i, "did not become ready in time");
    if (awaited) {
        start_fail(c, now,
                   &(struct failed_start){i->function, i->side, i->node, i->id, STATUS_TIMEOUT,
                                          STATUS_UNAVAILABLE, message, i->dedicated});
    }
}

void instance_gone(struct core *c, struct core_time now, struct instance *i, enum status_code code,
                   const char *message)
{
    struct function_state *f = i->function;
    struct node *n = i->node;
    const char *node = n->name;
    bool starting = i->state == INSTANCE_STARTING;
    bool wanted = i->state != INSTANCE_STOPPING;
    char explained[REASON_BYTES_MAX];
    if (starting && instance_is_live(i)) {
        message = start_failure_explain(i->side, code, message, explained, sizeof explained);
    }
    if (wanted) {
        char text[ID_STRING_BYTES];
        id_format(i->id, INSTANCE_PREFIX, text);
        decisions_of(c, now, ABOUT(.function = f->name, .quotes = true),
                     "instance %s on %s ended: %s", text, i->node->name, message);
    }
    enum status_code lost = i->forced ? STATUS_UNKNOWN : code == STATUS_OK ? STATUS_CRASHED : code;
    dispatch_fail_instance(c, now, i, lost, message);
    if (!starting) {
        restore_health_note_end(c, now, i, lost);
    }
    calls_unname(c, now, i);
    struct revision_state *live = instance_is_live(i) ? i->side : nullptr;
    const struct failed_start failure = {f, live, n, i->id, code, code, message, i->dedicated};
    bool began = !starting || !start_is_refused(code);
    if (began || i->gpu_millis % 1000 != 0) { /* Others may have used a shared device before. */
        node_gpus_doubt(c, now, i);
    }
    struct instance_past *past = &c->pasts[c->pasts_count++ % INSTANCE_PASTS_MAX];
    past->id = i->id;
    memcpy(past->function, f->name, sizeof past->function);
    if (starting && began) {
        start_avoid(c, i, now.mono_us + FAILED_AVOID_US);
    }
    const bool awaited = starting && start_is_awaited(c, i);
    snapshot_keeps_plan(c, now, i);
    instance_remove(c, i);
    if (awaited && start_is_refused(code)) {
        start_refused(c, now, live, node, message);
        holds_dedicated_yield(c, now, failure.dedicated);
    } else if (awaited) {
        start_fail(c, now, &failure);
    }
    allocation_instance_gone(c, now, f, n);
    function_state_release(c, f);
}

void instances_event(struct core *c, struct core_time now, struct node *n,
                     const struct instance_report *r, enum status_code code)
{
    struct instance *i = instance_find(c, r->instance);
    if (i == nullptr || i->node != n) {
        c->stats.reports_stale++;
        strays_note(n, r);
        if (r->state != INSTANCE_ENDED) {
            instance_send_stop(c, n->peer, r->instance, true, "not known to the leader");
        }
        return;
    }
    if (r->state == INSTANCE_ENDED) {
        if (i->state == INSTANCE_STARTING && start_is_refused(code)) {
            start_avoid(c, i, now.mono_us + REFUSED_AVOID_US);
        }
        const char *message = r->message[0] != '\0' ? r->message : status_text(code);
        crash_loop_ended(now, i, code);
        release_run_exited(c, now, i, code, message);
        if (code == STATUS_OK) {
            holds_instance_stopped(c, now, i);
        }
        instance_gone(c, now, i, code, message);
        return;
    }
    i->key = r->key;
    holds_reported(c, i, r);
    /* An agent that restarts may let one go on that was to end. */
    bool ending = r->state == INSTANCE_STOPPING;
    if (i->ending != ending) {
        i->ending = ending;
        instance_changed(c, i);
    }
    if (i->state != INSTANCE_STARTING) {
        instance_background_set(c, now, i, r->background);
    }
    instance_health_note_probe(c, now, i, r->probe);
    if (r->state == INSTANCE_STARTING && i->state == INSTANCE_STARTING) {
        i->start_seen_us = now.mono_us;
        instance_wait_note(i, now, r);
        wave_note_turn(c, i, r->turn);
    } else if (r->state == INSTANCE_READY && i->state == INSTANCE_STARTING) {
        i->state = INSTANCE_READY;
        instance_limit(i, r->concurrency);
        start_avoid(c, i, 0);
        start_ready(c, now, i, r);
        restore_health_note_ready(now, i);
        keep_warm_ready(i);
        run_times_note_start(&i->function->times, (int64_t)(now.mono_us - i->created_us));
        i->function->ready_us = now.mono_us;
        i->used_us = now.mono_us;
        i->ready_us = now.mono_us;
        if (instance_is_live(i)) {
            node_image_add(c, n, &i->side->revision->spec);
            hold_starts_ready(c, i);
            start_allowed(i->side);
            i->function->replacing = false;
        }
        if (instance_is_live(i) || rollout_adopt(c, i->function, &i->side->id)) {
            trial_ready(c, i);
        }
        instance_changed(c, i);
        instance_size_learn(c, i, r);
        rollout_update(c, now, i->function);
        i->just_ready = true;
        dispatch(c, now, i->function);
        i->just_ready = false;
        if (n->processors > 0) {
            allocation_request(c, now, i->function); /* Its place in the wave is free. */
        }
    }
}
