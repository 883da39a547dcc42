/* A registration lists a node's instances and attempts. What the leader knows and the list lacks is
 * gone; what the list has and the leader does not know is adopted, or stopped. The work grows with
 * that node alone. */
#include "scheduler/core/nodes/reports.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/health/trials.h"
#include "scheduler/core/invocations/attempt_leases.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/dispatch.h"
#include "scheduler/core/invocations/durable.h"
#include "scheduler/core/invocations/function_sync.h"
#include "scheduler/core/invocations/holds.h"
#include "scheduler/core/invocations/instance_events.h"
#include "scheduler/core/invocations/routed_calls.h"
#include "scheduler/core/invocations/unstored.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/log_owners.h"
#include "scheduler/core/model/node_images.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/idle_cpu.h"
#include "scheduler/core/scaling/instance_sizes.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/rollout.h"

static bool has_work(const struct instance_report *r)
{
    return r->inflight > 0 || r->background;
}

/* Why the leader does not take the instance over, although its function wants it; NULL: it does.
 * What works for somebody may end on a node that was given less than runs there; what is idle
 * stops. */
static const char *no_room(const struct core *c, const struct node *n,
                           const struct instance_report *r)
{
    if (n->instances_count >= NODE_INSTANCES_MAX ||
        HASH_COUNT(c->instances) >= CORE_INSTANCES_MAX) {
        return "more instances than the leader can track";
    }
    const bool full = fleet_node_use(n->placed).memory_bytes >= n->memory_bytes;
    return full && !has_work(r) ? "more instances than the node has capacity for" : nullptr;
}

/* An instance takes what its revision says, even when its agent says less. of: NULL for another
 * revision than the current one or the canary. */
static struct fleet_claim claim_of(const struct instance_report *r,
                                   const struct catalog_revision *of)
{
    uint32_t cpu_min = of == nullptr ? 0 : of->spec.cpu_millis;
    uint64_t memory_min = of == nullptr ? 0 : of->spec.memory_bytes;
    uint64_t said =
        r->memory_bytes < MANIFEST_MEMORY_BYTES_MAX ? r->memory_bytes : MANIFEST_MEMORY_BYTES_MAX;
    uint32_t share = of == nullptr ? r->gpu_share_millis : of->spec.gpu_share_millis;
    return (struct fleet_claim){.revision = &r->revision,
                                .cpu_millis = r->cpu_millis > cpu_min ? r->cpu_millis : cpu_min,
                                .memory_bytes = said > memory_min ? said : memory_min,
                                .gpus = r->gpus,
                                .gpus_count = r->gpus_count < GPUS_MAX ? r->gpus_count : GPUS_MAX,
                                .gpu_share_millis = share < 1000 ? share : 0};
}

static void adopt(struct core *c, struct core_time now, struct node *n,
                  const struct instance_report *r)
{
    struct function_state *f = function_state_find(c, r->function);
    bool known = f != nullptr && f->current != nullptr &&
                 !log_predates_namespace(c, r->function, r->instance);
    if (known && r->hold != HOLD_NONE) {
        known = r->hold < HOLD_KINDS;
        f = known ? function_holds_get(c, now, f, (enum hold_kind)r->hold) : f;
    }
    const struct revision_state *side = known ? revision_state_find(f, &r->revision) : nullptr;
    const struct catalog_revision *live = side == nullptr ? nullptr : side->revision;
    const bool current = live != nullptr; /* or the canary */
    /* It takes nothing new, but what runs there goes on. */
    bool ending = r->state == INSTANCE_STOPPING && has_work(r);
    bool alive = r->state == INSTANCE_READY || r->state == INSTANCE_STARTING || ending;
    /* One of another revision serves until the current one is ready, or ends what runs there; the
     * tick stops it once nobody needs it. */
    bool needed =
        known && !current && r->state == INSTANCE_READY && rollout_adopt(c, f, &r->revision);
    /* A held instance that is not ready may have the options of a hold that is not known here. */
    const bool unknown_hold = r->hold != HOLD_NONE && r->state == INSTANCE_STARTING;
    bool wanted = (current && !unknown_hold) || needed || (known && has_work(r));
    const char *refused = unknown_hold ? "the leader does not know its sandbox"
                          : !wanted || !alive || r->concurrency == 0 ? "its revision is not current"
                                                                     : no_room(c, n, r);
    if (refused != nullptr) {
        bool holds = alive ? !wanted : r->state == INSTANCE_STOPPING;
        if (known && holds && no_room(c, n, r) == nullptr) {
            /* Until it has ended, its agent refuses a start that needs what it holds. */
            const struct fleet_claim held = claim_of(r, nullptr);
            instance_retire(c, now, instance_new(c, now, f, n, r->instance, &held), refused);
        } else if (r->state != INSTANCE_ENDED) {
            instance_send_stop(c, n->peer, r->instance, false, refused);
            strays_note(n, r);
        }
        return;
    }
    const struct fleet_claim claim = claim_of(r, live);
    struct instance *i = instance_new(c, now, f, n, r->instance, &claim);
    instance_limit(i, r->concurrency);
    i->state = ending ? INSTANCE_READY : r->state;
    i->ending = ending;
    i->spent = f->hold != HOLD_NONE && i->state == INSTANCE_READY;
    i->key = r->key;
    i->startup_us = r->startup_us;
    instance_wait_note(i, now, r);
    instance_start_keep(&i->start, r);
    secret_updates_adopt(c, i);
    idle_cpu_adopt(c, i, r->state == INSTANCE_READY && !has_work(r));
    instance_changed(c, i);
    instance_background_set(c, now, i, r->background && i->state == INSTANCE_READY);
    instance_size_learn(c, i, r);
    if (r->state == INSTANCE_READY) {
        trial_ready(c, i);
        if (r->startup_us > 0 && r->startup_us <= (uint64_t)CORE_TIMEOUT_MS_MAX * 1000) {
            run_times_note_start(&f->times, (int64_t)r->startup_us); /* for its time slice */
        }
    } else if (i->state == INSTANCE_STARTING) {
        wave_note_turn(c, i, r->turn);
    }
    if (current && i->state == INSTANCE_READY) {
        node_image_add(c, n, &live->spec);
    }
    decisions_of(c, now, ABOUT(.function = f->name), "adopted an instance on %s", n->name);
}

/* Marks the node's instances that the report names, so that each list is gone through once. */
static void mark_instances(struct core *c, const struct node *n, const struct node_register *r)
{
    for (size_t k = 0; k < r->instances_count; k++) {
        struct instance *i = instance_find(c, r->instances[k].instance);
        if (i != nullptr && i->node == n && r->instances[k].state != INSTANCE_ENDED) {
            i->reported = true;
        }
    }
}

/* The same for the attempts in its instances. */
static void mark_attempts(struct core *c, const struct node *n, const struct node_register *r)
{
    for (size_t k = 0; k < r->attempts_count; k++) {
        struct attempt *w = attempt_find(c, r->attempts[k].invocation);
        if (w != nullptr && w->instance != nullptr && w->instance->node == n &&
            w->attempt == r->attempts[k].attempt) {
            w->reported = true;
        }
    }
}

/* Cancels a call that this leader sent and has answered since: it took the node for lost, or its
 * cancel did not arrive. A call of an older term may still have its caller at a former leader.
 * Returns whether it has repeated a cancel. */
static bool orphan_cancel(struct core *c, const struct node *n, const struct attempt_report *r)
{
    if (r->durable || r->attempt_term != c->term) {
        return false;
    }
    const struct cancel x = {
        .invocation = r->invocation, .attempt = r->attempt, .instance = r->instance};
    const struct instance *i = instance_find(c, r->instance);
    const struct foreign *known = i == nullptr ? nullptr : i->foreigners;
    while (known != nullptr && id_compare(known->invocation, r->invocation) != 0) {
        known = known->next;
    }
    if (known == nullptr || !known->canceled) {
        attempt_orphan_cancel(c, n->peer, c->term, x);
        return false;
    }
    struct message again = {.type = MESSAGE_CANCEL, .term = c->term, .cancel = x};
    again.cancel.reason = "the call was canceled";
    c->env.send(c->env.data, n->peer, &again);
    return true;
}

/* Calls that ran here but that the agent no longer knows, and attempts it runs that nobody here
 * waits for. */
static void sync_attempts(struct core *c, struct core_time now, struct node *n,
                          const struct node_register *r)
{
    /* The agent can miss a repeated cancel too, so the mark outlasts the list that is rebuilt. */
    bool *canceled = mem_must(mem_zalloc(r->attempts_count + 1, sizeof *canceled));
    mark_attempts(c, n, r);
    for (size_t k = 0; k < r->attempts_count; k++) {
        canceled[k] = !r->attempts[k].routed &&
                      attempt_find(c, r->attempts[k].invocation) == nullptr &&
                      orphan_cancel(c, n, &r->attempts[k]);
    }
    for (struct instance *i = n->instances; i != nullptr; i = i->node_next) {
        instance_foreign_clear(i);
        struct attempt *w, *next;
        DL_FOREACH_SAFE(i->attempts, w, next) {
            bool gone = !w->reported && w->held == HELD_NOT;
            w->reported = false;
            if (gone && w->routed >= ROUTED_ASSIGNED) {
                routed_calls_drop(c, w); /* Its end is among the agent's sums. */
            } else if (gone) {
                dispatch_fail_one(c, now, w, STATUS_UNKNOWN,
                                  "the agent restarted while the call ran; it may have been done");
            }
        }
    }
    for (size_t k = 0; k < r->attempts_count; k++) {
        struct instance *i = instance_find(c, r->attempts[k].instance);
        const struct attempt *w = attempt_find(c, r->attempts[k].invocation);
        bool ours = w != nullptr && w->instance == i;
        const bool known = i != nullptr && i->node == n;
        if ((known && ours) || r->attempts[k].routed ||
            (known && durable_adopt(c, now, i, &r->attempts[k]))) {
            continue;
        }
        if (r->attempts[k].durable) {
            canceled[k] = durable_stray_note(c, n, &r->attempts[k]);
        }
        if (r->attempts[k].lease_us != 0) {
            attempt_leases_stray(c, now, n, &r->attempts[k]);
        }
        if (!known) {
            continue;
        }
        i->spent = i->function->hold != HOLD_NONE;
        if (instance_slots_used(i) < i->concurrency ||
            (r->attempts[k].connection && i->connections < i->connections_max)) {
            instance_foreign_add(i, &r->attempts[k]);
            i->foreigners->prev->canceled = canceled[k];
        }
    }
    mem_free(canceled);
}

void reports_take_routed(struct core *c, struct core_time now, struct node *n,
                         const struct node_register *r)
{
    mark_attempts(c, n, r);
    for (struct instance *i = n->instances; i != nullptr; i = i->node_next) {
        struct attempt *w, *next;
        struct foreign *f, *after;
        DL_FOREACH_SAFE(i->attempts, w, next) {
            const bool gone = !w->reported && w->routed == ROUTED_BEGUN;
            w->reported = false;
            if (gone) {
                routed_calls_drop(c, w);
            }
        }
        DL_FOREACH_SAFE(i->foreigners, f, after) {
            if (f->routed && instance_foreign_take(i, f->invocation, f->attempt)) {
                instance_refile(c, i);
                function_wake(c, i->function);
            }
        }
    }
    routed_calls_adopt(c, now, n, r);
}

void reports_take(struct core *c, struct core_time now, struct node *n,
                  const struct node_register *r)
{
    struct instance *i, *next;
    unstored_reported(c, now, n->peer, r);
    strays_clear(n);
    mark_instances(c, n, r);
    DL_FOREACH_SAFE2(n->instances, i, next, node_next)
    {
        bool gone = !i->reported;
        i->reported = false;
        if (gone) {
            instance_gone(c, now, i,
                          i->state == INSTANCE_STARTING ? STATUS_UNAVAILABLE : STATUS_UNKNOWN,
                          "the instance was gone when its agent reported");
        }
    }
    for (size_t k = 0; k < r->instances_count; k++) {
        const struct instance_report *report = &r->instances[k];
        i = instance_find(c, report->instance);
        if (i == nullptr) {
            adopt(c, now, n, report);
        } else if (i->node == n) {
            instances_event(c, now, n, report, STATUS_OK);
        }
    }
    sync_attempts(c, now, n, r);
    routed_calls_adopt(c, now, n, r);
    holds_node_synced(c, now, n);
}
