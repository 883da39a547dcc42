/* The life of one instance, from its start or adoption to its end. An instance is listed by its
 * function and by its node, and every change of it keeps their counters right: nobody counts
 * anew. */
#include "scheduler/core/model/instances.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/cluster/namespace_deletions.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/dispatch.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/node_gpus.h"
#include "scheduler/core/model/node_images.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/start_phases.h"
#include "scheduler/core/model/usage_levels.h"
#include "scheduler/core/scaling/drain.h"
#include "scheduler/core/scaling/idle_cpu.h"
#include "scheduler/core/scaling/instance_watch.h"
#include "scheduler/core/scaling/keep_warm.h"
#include "scheduler/core/scaling/release_runs.h"
#include "scheduler/core/scaling/rollout.h"
#include "scheduler/core/scaling/snapshot_keeps.h"
#include "scheduler/core/scaling/start_failures.h"
#include "scheduler/core/scaling/trials.h"

#include <inttypes.h>
#include <stdio.h>

enum { FAILED_AVOID_US = 300000000 }; /* a node on which a start failed comes last for so long */

struct instance *instance_find(const struct core *c, struct id128 id)
{
    struct instance *i;
    HASH_FIND(hh, c->instances, &id, sizeof id, i);
    return i;
}

void instance_foreign_add(struct instance *i, struct id128 invocation, uint32_t attempt)
{
    struct foreign *f = mem_must(mem_zalloc(1, sizeof *f));
    f->invocation = invocation;
    f->attempt = attempt;
    DL_APPEND(i->foreigners, f);
    i->foreign++;
    i->function->slots++;
    i->side->slots++;
}

static void foreign_drop(struct instance *i, struct foreign *f)
{
    CHECK(i->foreign > 0);
    DL_DELETE(i->foreigners, f);
    i->foreign--;
    i->function->slots--;
    i->side->slots--;
    mem_free(f);
}

bool instance_foreign_take(struct instance *i, struct id128 invocation, uint32_t attempt)
{
    struct foreign *f;
    DL_FOREACH(i->foreigners, f) {
        if (f->attempt == attempt && id_compare(f->invocation, invocation) == 0) {
            foreign_drop(i, f);
            return true;
        }
    }
    return false;
}

void instance_foreign_clear(struct instance *i)
{
    while (i->foreigners != NULL) {
        foreign_drop(i, i->foreigners);
    }
}

bool instance_is_current(const struct instance *i)
{
    return i->side == i->function->side && i->function->current != NULL;
}

bool instance_is_live(const struct instance *i)
{
    return i->side->revision != NULL;
}

bool instance_works(const struct instance *i)
{
    return i->inflight + i->foreign > i->waiting;
}

bool instance_usable(const struct instance *i)
{
    return i->state == INSTANCE_READY && (!rollout_is_of(i) || rollout_serves(i)) &&
           node_ready(i->node) && !i->ending && i->excess == EXCESS_NONE && i->paused_for == NULL;
}

bool instance_is_leaving(const struct instance *i)
{
    return rollout_is_of(i) || i->excess != EXCESS_NONE;
}

bool instance_runs_calls(const struct instance *i)
{
    for (const struct attempt *a = i->attempts; a != NULL; a = a->next) {
        if (a->job == NULL) {
            return true;
        }
    }
    return i->foreign > 0; /* Nobody knows what those are. */
}

void instance_fetch_note(struct instance *i, const struct instance_report *r)
{
    i->fetch_bytes = r->fetch_bytes;
    i->fetched_bytes = r->fetched_bytes < r->fetch_bytes ? r->fetched_bytes : r->fetch_bytes;
}

bool instance_fetch_explain(const struct instance *i, char *out, size_t out_size)
{
    if (i->state != INSTANCE_STARTING || i->fetch_bytes == 0) {
        return false;
    }
    (void)snprintf(out, out_size,
                   "%s is fetching the code and image: %" PRIu64 " of %" PRIu64 " MiB",
                   i->node->name, i->fetched_bytes >> 20, ((i->fetch_bytes - 1) >> 20) + 1);
    return true;
}

/* ---- Lists ---- */

static struct instance **shelf_of(struct core *c, const struct instance *i)
{
    return i->shelf == SHELF_IDLE ? &c->idle : &i->function->kept;
}

static void shelve(struct core *c, struct instance *i, enum shelf shelf)
{
    if (i->shelf != SHELF_NONE) {
        struct instance **from = shelf_of(c, i);
        DL_DELETE2(*from, i, shelf_prev, shelf_next);
    }
    i->shelf = shelf;
    if (shelf != SHELF_NONE) {
        struct instance **to = shelf_of(c, i);
        DL_APPEND2(*to, i, shelf_prev, shelf_next);
    }
}

void instance_keep(struct core *c, struct instance *i)
{
    CHECK(i->shelf == SHELF_IDLE);
    shelve(c, i, SHELF_KEPT);
}

void instances_unkeep(struct core *c, struct function_state *f)
{
    while (f->kept != NULL && function_surplus(f) > 0) {
        struct instance *i = f->kept->shelf_prev;
        shelve(c, i, SHELF_NONE);
        i->shelf = SHELF_IDLE;
        DL_PREPEND2(c->idle, i, shelf_prev, shelf_next); /* They have been idle for long. */
        instance_watch_set(c, i);
    }
}

void instance_refile(struct core *c, struct instance *i)
{
    struct function_state *f = i->function;
    bool usable = instance_usable(i);
    bool want = usable && i->inflight + i->foreign + i->withheld < i->concurrency;
    if (i->in_free) {
        DL_DELETE2(*i->free_list, i, free_prev, free_next);
    }
    i->free_list = i->side == f->canary ? &f->canary_free : &f->free;
    if (want && !rollout_is_of(i)) {
        /* Most recently used first, so that the surplus stays idle and can stop. */
        DL_PREPEND2(*i->free_list, i, free_prev, free_next);
    } else if (want) {
        DL_APPEND2(*i->free_list, i, free_prev, free_next); /* Those that stay come first. */
    }
    i->in_free = want;
    if (i->cpu_released && (instance_works(i) || !i->node->idle_frees_cpu)) {
        idle_cpu_take_back(c, i);
    }
    bool idle = usable && i->inflight + i->foreign == 0;
    if (idle != (i->shelf != SHELF_NONE)) {
        shelve(c, i, idle ? SHELF_IDLE : SHELF_NONE);
    }
    instance_watch_set(c, i);
}

void instance_changed(struct core *c, struct instance *i)
{
    struct revision_state *s = i->side;
    s->starting -= i->counted == INSTANCE_STARTING;
    s->ready -= i->counted == INSTANCE_READY;
    i->counted = i->ending ? 0 : i->state;
    s->starting += i->counted == INSTANCE_STARTING;
    s->ready += i->counted == INSTANCE_READY;
    s->leaving -= i->counted_leaving;
    i->counted_leaving = i->counted == INSTANCE_READY && instance_is_leaving(i);
    s->leaving += i->counted_leaving;
    fair_share_count(c, i);
    usage_levels_instance(c, i);
    instance_refile(c, i);
    if (i->state != INSTANCE_STARTING) {
        wave_leave(i);
    }
    instances_unkeep(c, i->function);
    function_wake(c, i->function);
}

/* ---- Life ---- */

struct instance *instance_new(struct core *c, struct core_time now, struct function_state *f,
                              struct node *n, struct id128 id, const struct fleet_claim *claim)
{
    struct instance *i = mem_must(mem_zalloc(1, sizeof *i));
    i->id = id;
    i->function = f;
    i->side = revision_state_get(f, claim->revision);
    i->node = n;
    i->restarted_ms = restart_generation(f, id, claim->spec == NULL);
    i->state = INSTANCE_STARTING;
    i->created_us = now.mono_us;
    i->start_seen_us = now.mono_us;
    i->used_us = now.mono_us;
    i->cpu_millis = claim->cpu_millis;
    i->memory_bytes = claim->memory_bytes;
    i->gpus = (uint32_t)claim->gpus_count;
    i->gpu_millis = gpu_millis_of(i->gpus, claim->gpu_share_millis);
    struct fleet_claim own = *claim;
    own.owner = i;
    if (own.spec == NULL) { /* It is adopted. */
        const struct catalog_function *known = catalog_function_find(&c->catalog, f->name);
        const struct catalog_revision *r =
            known == NULL ? NULL : catalog_revision_find(known, claim->revision);
        own.spec = r == NULL ? NULL : &r->spec;
    }
    i->hold = fleet_take(c->fleet, f->group, n->placed, &own);
    i->sequence = ++c->fleet_changes;
    HASH_ADD(hh, c->instances, id, sizeof i->id, i);
    DL_APPEND(f->instances, i);
    DL_APPEND2(n->instances, i, node_prev, node_next);
    i->side->instances++;
    f->instances_count++;
    f->draining += n->drain.on;
    n->instances_count++;
    drain_changed(n);
    return i;
}

static void instance_remove(struct core *c, struct instance *i)
{
    struct function_state *f = i->function;
    struct node *n = i->node;
    CHECK(i->attempts == NULL);
    instance_foreign_clear(i);
    n->stopping -= i->state == INSTANCE_STOPPING;
    i->state = INSTANCE_ENDED;
    claim_resume(c, i);
    instance_changed(c, i);
    wheel_remove(&i->watch);
    fleet_give(c->fleet, i->hold);
    c->fleet_changes++;
    HASH_DEL(c->instances, i);
    DL_DELETE(f->instances, i);
    DL_DELETE2(n->instances, i, node_prev, node_next);
    i->side->instances--;
    revision_state_release(f, i->side);
    f->instances_count--;
    f->draining -= n->drain.on;
    f->outdated -= i->rotation.outdated;
    f->outdated -= i->misplaced_us != 0;
    n->instances_count--;
    drain_changed(n);
    mem_free(i);
}

void instances_clear(struct core *c)
{
    while (c->instances != NULL) {
        instance_remove(c, c->instances);
    }
}

void instance_send_stop(struct core *c, uint64_t peer, struct id128 id, bool kill,
                        const char *reason)
{
    const struct message m = {.type = MESSAGE_STOP,
                              .term = c->term,
                              .stop = {.instance = id, .kill = kill, .reason = reason}};
    c->env.send(c->env.data, peer, &m);
}

void instance_retire(struct core *c, struct core_time now, struct instance *i, const char *reason)
{
    if (i->state == INSTANCE_STOPPING) {
        return;
    }
    rollout_stops(i);
    i->state = INSTANCE_STOPPING;
    i->stop_sent_us = now.mono_us;
    c->stats.instances_stopped++;
    i->node->stopping++;
    instance_changed(c, i);
    decisions_of(c, now, ABOUT(.function = i->function->name), "stop an instance on %s: %s",
                 i->node->name, reason);
    instance_send_stop(c, i->node->peer, i->id, false, reason);
}

void instance_finish(struct core *c, struct core_time now, struct instance *i, const char *reason)
{
    if (i->state != INSTANCE_READY || i->inflight + i->foreign == 0) {
        instance_retire(c, now, i, reason);
        return;
    }
    i->ending = true;
    instance_changed(c, i);
    decisions_of(c, now, ABOUT(.function = i->function->name),
                 "stop an instance on %s after its invocations: %s", i->node->name, reason);
    instance_send_stop(c, i->node->peer, i->id, false, reason);
}

void instance_kill(struct core *c, struct core_time now, struct instance *i, const char *reason)
{
    instance_retire(c, now, i, reason);
    instance_send_stop(c, i->node->peer, i->id, true, reason);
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
    struct revision_state *live = instance_is_live(i) ? i->side : NULL;
    const bool unheard = i->unheard;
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
    const bool awaited =
        starting && live != NULL && (live == f->canary || !snapshot_start_is_alone(c, f));
    snapshot_keeps_plan(c, now, i);
    instance_remove(c, i);
    if (awaited && start_is_refused(code)) {
        start_refused(c, now, live, node, message);
    } else if (awaited) {
        const enum status_code known = unheard ? STATUS_UNAVAILABLE : code;
        if (live == f->side) {
            trial_failed(c, now, f, node, known, message);
        } else if (start_is_own_fault(known)) {
            revision_records_prove(c, f, &live->id, PROOF_FAILED);
            release_run_start_failed(c, now, f, message);
        }
        start_failed(c, now, f, live, code, message);
        allocation_start_failed(f, n);
    }
    allocation_instance_gone(c, now, f, n);
    function_state_release(c, f);
}

void instances_event(struct core *c, struct core_time now, struct node *n,
                     const struct instance_report *r, enum status_code code)
{
    struct instance *i = instance_find(c, r->instance);
    if (i == NULL || i->node != n) {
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
        instance_gone(c, now, i, code, message);
        return;
    }
    /* An agent that restarts may let one go on that was to end. */
    bool ending = r->state == INSTANCE_STOPPING;
    if (i->ending != ending) {
        i->ending = ending;
        instance_changed(c, i);
    }
    if (r->state == INSTANCE_STARTING && i->state == INSTANCE_STARTING) {
        i->start_seen_us = now.mono_us;
        instance_fetch_note(i, r);
        wave_note_turn(c, i, r->turn);
    } else if (r->state == INSTANCE_READY && i->state == INSTANCE_STARTING) {
        i->state = INSTANCE_READY;
        if (r->concurrency > i->inflight + i->foreign && r->concurrency < i->concurrency) {
            i->concurrency = r->concurrency; /* Its runner takes fewer than the manifest says. */
        }
        start_avoid(c, i, 0);
        start_ready(c, now, i, r);
        keep_warm_ready(i);
        run_times_note_start(&i->function->times, (int64_t)(now.mono_us - i->created_us));
        i->function->ready_us = now.mono_us;
        i->used_us = now.mono_us;
        i->ready_us = now.mono_us;
        if (instance_is_live(i)) {
            node_image_add(c, n, &i->side->revision->spec);
            start_allowed(i->side);
            i->function->replacing = false;
        }
        if (instance_is_live(i) || rollout_adopt(c, i->function, &i->side->id)) {
            trial_ready(c, i);
        }
        instance_changed(c, i);
        rollout_update(c, now, i->function);
        i->just_ready = true;
        dispatch(c, now, i->function);
        i->just_ready = false;
        if (n->processors > 0) {
            allocation_request(c, now, i->function); /* Its place in the wave is free. */
        }
    }
}

void instances_forget(struct core *c, const char *space)
{
    for (size_t k = 0; k < INSTANCE_PASTS_MAX; k++) {
        struct name own;
        qname_namespace(c->pasts[k].function, &own);
        if (strcmp(own.text, space) == 0) {
            c->pasts[k].function[0] = '\0';
        }
    }
}

const char *instance_function_name(const struct core *c, struct id128 id)
{
    const struct instance *i = instance_find(c, id);
    for (size_t k = 0; i == NULL && k < INSTANCE_PASTS_MAX; k++) {
        if (id_compare(c->pasts[k].id, id) == 0) {
            return c->pasts[k].function;
        }
    }
    return i == NULL ? "" : i->function->name;
}
