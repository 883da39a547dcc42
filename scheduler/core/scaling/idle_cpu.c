#include "scheduler/core/scaling/idle_cpu.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/usage_levels.h"
#include "scheduler/core/scaling/demand.h"
#include "scheduler/core/scaling/instance_states.h"

enum {
    /* A release moves the node in placement's index, which is too dear for each call. */
    RELEASE_AFTER_US = 1000000,
    OVERBOOKED_US_MAX = 1000000,
    OVERBOOKED_LOOK_US = 250000,
    EVICTIONS_A_LOOK_MAX = 16,
    EARLY_RELEASES_MAX = 256,
};

static bool is_overbooked(const struct node *n)
{
    return fleet_node_use(n->placed).cpu_millis > n->cpu_millis;
}

static void released_set(struct core *c, struct instance *i, bool released)
{
    const bool was_lent = i->cpu_lent;
    fair_share_release_cpu(c, i, released);
    if (i->cpu_lent != was_lent) {
        *(was_lent ? &i->unlent_us : &i->lent_us) = c->round_us;
    }
    usage_levels_instance(c, i);
    fleet_hold_cpu(c->fleet, i->hold, released ? 0 : i->cpu_millis);
    c->fleet_changes++;
}

/* ---- Instances ---- */

uint64_t idle_cpu_due_us(const struct instance *i)
{
    return i->cpu_released || i->shelf == SHELF_NONE ? UINT64_MAX : i->used_us + RELEASE_AFTER_US;
}

void idle_cpu_look(struct core *c, struct core_time now, struct instance *i)
{
    if (now.mono_us >= idle_cpu_due_us(i) && function_demand(c, i->function) == 0) {
        released_set(c, i, true);
    }
}

bool idle_cpu_release_early(struct core *c)
{
    bool released = false;
    struct instance *i = c->idle;
    for (uint32_t k = 0; k < EARLY_RELEASES_MAX && i != nullptr; k++) {
        i = i->shelf_prev;
        if (idle_cpu_due_us(i) != UINT64_MAX && function_demand(c, i->function) == 0) {
            released_set(c, i, true);
            released = true;
        }
        i = i == c->idle ? nullptr : i;
    }
    return released;
}

void idle_cpu_adopt(struct core *c, struct instance *i, bool idle)
{
    if (idle && is_overbooked(i->node)) {
        released_set(c, i, true);
    }
}

void idle_cpu_lend(struct core *c, struct instance *i)
{
    if (!i->cpu_released && i->waiting > 0 && !instance_works(i)) {
        released_set(c, i, true);
    }
}

void idle_cpu_take_back(struct core *c, struct instance *i)
{
    released_set(c, i, false);
    quota_watch(c, i->function->space);
    if (is_overbooked(i->node)) {
        node_look_at(c, i->node, 0);
    }
}

/* ---- Overbooked nodes ---- */

static bool works_and_stays(const struct instance *i)
{
    return i->holding == HOLDING_STAYING && !i->ending && instance_works(i);
}

static bool has_excess_at_work(const struct node *n)
{
    uint64_t cpu_millis = 0;
    for (const struct instance *i = n->instances; i != nullptr; i = i->node_next) {
        cpu_millis += works_and_stays(i) ? i->cpu_millis : 0;
    }
    return cpu_millis > n->cpu_millis;
}

static bool is_last_of_minimum(const struct instance *i)
{
    return i->function->bounds.min > 0 && i->side->ready - i->side->leaving == 1;
}

/* Within a priority, the last instance of a minimum goes last. Among equals, the newest instance
 * goes. If scaling.min needs it, it serves until it is replaced. */
static void evict_last(struct core *c, struct core_time now, const struct node *n)
{
    struct instance *last = nullptr;
    struct rank last_rank = {};
    for (struct instance *i = n->instances; i != nullptr; i = i->node_next) {
        if (!works_and_stays(i)) {
            continue;
        }
        const struct rank rank = fair_share_rank_of(c, i, SHARE_COMPUTE);
        const bool by_minimum = last != nullptr && rank.priority == last_rank.priority &&
                                is_last_of_minimum(i) != is_last_of_minimum(last);
        if (last == nullptr ||
            (by_minimum ? is_last_of_minimum(last) : rank_compare(rank, last_rank) >= 0)) {
            last = i;
            last_rank = rank;
        }
    }
    CHECK(last != nullptr);
    decisions_of(c, now, ABOUT(.function = last->function->name),
                 "an instance on %s is evicted: idle instances there got work, and the node's CPU "
                 "is overbooked",
                 n->name);
    c->stats.instances_overbooked++;
    struct function_state *f = last->function;
    leaving_order(c, last, LEAVE_CPU, f->bounds.min > 0 && function_surplus(f) == 0);
    rollout_update(c, now, f);
}

void idle_cpu_look_node(struct core *c, struct core_time now, struct node *n)
{
    if (!is_overbooked(n) || !node_ready(n)) {
        n->overbooked_us = 0;
        return;
    }
    node_look_at(c, n, now.mono_us + OVERBOOKED_LOOK_US);
    if (!has_excess_at_work(n) || !core_settled(c, now)) {
        n->overbooked_us = 0;
    } else if (n->overbooked_us == 0) {
        n->overbooked_us = now.mono_us;
    } else if (now.mono_us - n->overbooked_us >= OVERBOOKED_US_MAX) {
        for (uint32_t k = 0; k < EVICTIONS_A_LOOK_MAX && has_excess_at_work(n); k++) {
            evict_last(c, now, n);
        }
    }
}
