#include "scheduler/core/health/eviction_wait.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"

static bool has_ready_instance(const struct function_state *f)
{
    return f->side->ready > f->side->leaving;
}

static void wait_begin(struct core_time now, struct function_state *f)
{
    f->eviction =
        (struct eviction_wait){.revision = f->side->id, .until_us = now.mono_us + EVICTION_WAIT_US};
}

/* An earlier leader may have evicted it. */
static bool has_stopping_old(const struct function_state *f)
{
    const struct instance *i = f->instances;
    while (i != nullptr && (i->state != INSTANCE_STOPPING || instance_is_live(i))) {
        i = i->next;
    }
    return i != nullptr;
}

void eviction_begin(struct core_time now, struct function_state *f)
{
    const bool replaces =
        rollout_wanted(f) > 0 || (trial_start_is_wanted(f) && has_stopping_old(f));
    if (replaces && f->canary == nullptr && !has_ready_instance(f)) {
        wait_begin(now, f);
    }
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
