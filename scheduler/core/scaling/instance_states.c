#include "scheduler/core/scaling/instance_states.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/usage_levels.h"
#include "scheduler/core/scaling/idle_cpu.h"
#include "scheduler/core/scaling/instance_watch.h"
#include "scheduler/core/scaling/rollout.h"
#include "scheduler/core/scaling/waves.h"

bool instance_usable(const struct instance *i)
{
    return i->state == INSTANCE_READY &&
           (!instance_is_leaving(i) || rollout_serves(i) || i->leaving.awaited) &&
           node_ready(i->node) && !i->ending && i->paused_for == nullptr;
}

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
    while (f->kept != nullptr && function_surplus(f) > 0) {
        struct instance *i = f->kept->shelf_prev;
        shelve(c, i, SHELF_NONE);
        i->shelf = SHELF_IDLE;
        DL_PREPEND2(c->idle, i, shelf_prev, shelf_next); /* They have been idle for long. */
        instance_watch_set(c, i);
    }
}

void instance_refile(struct core *c, struct instance *i)
{
    bool usable = instance_usable(i);
    if (i->node->silent || i->silent_slots != 0) {
        i->function->silent_slots -= i->silent_slots;
        i->silent_slots = i->node->silent ? instance_slots_used(i) : 0;
        i->function->silent_slots += i->silent_slots;
    }
    balance_file(i, usable && instance_has_slot(i));
    if (usable) {
        i->leaving.closed_us = 0;
    }
    if (usable != i->was_usable && i->function->route.gateways != 0) {
        function_wake(c, i->function);
    }
    i->was_usable = usable;
    if (i->cpu_released && instance_works(i)) {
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
    i->counted = i->ending || i->node->silent ? 0 : i->state;
    s->starting += i->counted == INSTANCE_STARTING;
    s->ready += i->counted == INSTANCE_READY;
    s->leaving -= i->counted_leaving;
    i->counted_leaving = i->counted == INSTANCE_READY && instance_is_leaving(i);
    s->leaving += i->counted_leaving;
    s->restores.probations -= i->restore.probation_counted;
    i->restore.probation_counted =
        i->restore.on_probation && i->counted == INSTANCE_READY && !i->counted_leaving;
    s->restores.probations += i->restore.probation_counted;
    fair_share_count(c, i);
    usage_levels_instance(c, i);
    balance_mark(i);
    instance_refile(c, i);
    if (i->state != INSTANCE_STARTING) {
        wave_leave(i);
    }
    instances_unkeep(c, i->function);
    function_wake(c, i->function);
}

void instance_remove(struct core *c, struct instance *i)
{
    struct function_state *f = i->function;
    struct node *n = i->node;
    CHECK(i->attempts == nullptr && i->named == nullptr);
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
    f->outdated -= i->gpu_health == GPU_HEALTH_DEGRADED;
    f->outdated -= i->leaving.replaced;
    n->instances_count--;
    drain_changed(n);
    mem_free(i->owner);
    mem_free(i);
}

void instances_clear(struct core *c)
{
    while (c->instances != nullptr) {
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
    i->stop_sent_us = i->stopping_us = now.mono_us;
    c->stats.instances_stopped++;
    i->node->stopping++;
    instance_changed(c, i);
    decisions_of(c, now, ABOUT(.function = i->function->name), "stop an instance on %s: %s",
                 i->node->name, reason);
    instance_send_stop(c, i->node->peer, i->id, false, reason);
}

void instance_stop_put_off(struct core *c, struct instance *i)
{
    if (i->state == INSTANCE_STOPPING && !i->forced && i->function->current != nullptr) {
        i->state = INSTANCE_READY;
        i->ending = true;
        i->node->stopping--;
        instance_send_stop(c, i->node->peer, i->id, false, "its stop was put off for a call");
        instance_changed(c, i);
    }
}

void instance_background_set(struct core *c, struct core_time now, struct instance *i, bool works)
{
    if (works == i->background || i->function->hold != HOLD_NONE) {
        return;
    }
    i->background = works;
    i->used_us = now.mono_us;
    if (works) {
        i->foreign++;
        instance_stop_put_off(c, i);
    } else {
        i->foreign--;
    }
    instance_changed(c, i);
}

bool instance_stop_hangs(struct core_time now, const struct instance *i)
{
    enum { STOP_US_MAX = 330000000 }; /* more than the longest stop_grace */
    return i->stopping_us != 0 && now.mono_us - i->stopping_us > STOP_US_MAX;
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

void instance_interrupt(struct core *c, struct core_time now, struct instance *i,
                        const char *reason)
{
    i->forced = true;
    c->stats.attempts_preempted += i->inflight;
    instance_kill(c, now, i, reason);
}
