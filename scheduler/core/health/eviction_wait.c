#include "scheduler/core/health/eviction_wait.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/instance_states.h"

enum { STOPPING_COUNTED_MAX = 64 };

static bool has_ready_instance(const struct function_state *f)
{
    return f->side->ready > f->side->leaving;
}

static void wait_begin(struct core_time now, struct function_state *f)
{
    f->eviction =
        (struct eviction_wait){.revision = f->side->id, .until_us = now.mono_us + EVICTION_WAIT_US};
}

void eviction_begin(struct core_time now, struct function_state *f)
{
    const bool is_for_deploy =
        rollout_wanted(f) > 0 || f->trial_start.state == TRIAL_START_REQUESTED;
    if (is_for_deploy && f->canary == nullptr && !has_ready_instance(f)) {
        wait_begin(now, f);
    }
}

static bool is_stopping_old(struct core_time now, const struct instance *i)
{
    return i->state == INSTANCE_STOPPING && !instance_is_live(i) && !instance_stop_hangs(now, i);
}

bool eviction_resume(struct core_time now, struct function_state *f)
{
    struct instance *stopping[STOPPING_COUNTED_MAX];
    size_t count = 0;
    for (struct instance *i = f->instances; i != nullptr && count < STOPPING_COUNTED_MAX;
         i = i->next) {
        if (is_stopping_old(now, i)) {
            stopping[count++] = i;
        }
    }
    for (size_t k = 0; k < count; k++) {
        const struct node *n = stopping[k]->node;
        struct fleet_hold *gone[STOPPING_COUNTED_MAX];
        size_t gone_count = 0;
        for (size_t other = k; other < count; other++) {
            if (stopping[other]->node == n) {
                gone[gone_count++] = stopping[other]->hold;
            }
        }
        if (fleet_failing(f->group, n->placed, gone, gone_count) == 0) {
            wait_begin(now, f);
            return true;
        }
    }
    return false;
}

void eviction_start_failed(struct core_time now, struct function_state *f)
{
    if (eviction_is_for_current(f)) {
        wait_begin(now, f);
    }
}

void eviction_end(struct function_state *f)
{
    const bool is_replaced = f->eviction.is_replaced || eviction_is_for_current(f);
    f->eviction = (struct eviction_wait){.is_replaced = is_replaced};
}

void eviction_round(struct core_time now, struct function_state *f)
{
    struct eviction_wait *e = &f->eviction;
    if (e->until_us == 0) {
        return;
    }
    const bool is_being_freed = f->claim.granted > 0 && !trial_is_lost(f);
    if (is_being_freed) {
        e->until_us = now.mono_us + EVICTION_WAIT_US;
    } else if (now.mono_us >= e->until_us) {
        e->until_us = 0;
    }
}

bool eviction_is_awaited(const struct function_state *f)
{
    return f->eviction.until_us != 0 && f->canary == nullptr && !trial_is_lost(f);
}

bool eviction_is_for_current(const struct function_state *f)
{
    return f->current != nullptr && digest_compare(&f->eviction.revision, &f->current->id) == 0;
}
