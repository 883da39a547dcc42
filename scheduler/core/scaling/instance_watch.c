/* Each instance has one deadline in a wheel: its start is given up, its stop is repeated, or it has
 * been idle long enough to release its CPU or to stop. A deadline that has moved on is set anew
 * when it comes, so that a call costs the wheel nothing. Instances that are on their way out, or
 * whose agent refuses calls, are looked at in every round. */
#include "scheduler/core/scaling/instance_watch.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/releases/release_groups.h"
#include "scheduler/core/scaling/idle_cpu.h"
#include "scheduler/core/scaling/keep_warm.h"

uint64_t instance_start_due_us(const struct instance *i)
{
    uint64_t own_ms = instance_is_live(i) ? i->side->revision->spec.startup_timeout_ms : 0;
    return i->start_seen_us + (START_GUARD_MS + own_ms) * 1000 + 1;
}

uint64_t instance_stop_due_us(const struct instance *i)
{
    return i->stop_sent_us + STOP_REPEAT_MS * UINT64_C(1000) + 1;
}

static uint64_t life_due_us(const struct instance *i)
{
    const struct function_state *f = i->function;
    const bool finishes = (i->paused_for != nullptr || i->ending) && i->inflight + i->foreign > 0;
    if (i->withheld > 0 || i->named != nullptr || finishes || instance_is_leaving(i) ||
        i->leaving.awaited || (f->canary != nullptr && release_group_is_ending(f->release_group))) {
        return 0;
    }
    if (i->state == INSTANCE_STARTING || i->state == INSTANCE_STOPPING) {
        return i->state == INSTANCE_STARTING ? instance_start_due_us(i) : instance_stop_due_us(i);
    }
    if (i->inflight + i->foreign > 0 || i->shelf == SHELF_KEPT) {
        return UINT64_MAX;
    }
    return f->warm != nullptr && i->side != f->canary
               ? keep_warm_due_us(i)
               : i->used_us + i->side->revision->spec.idle_ms * 1000;
}

uint64_t instance_watch_due_us(const struct instance *i)
{
    uint64_t life_us = life_due_us(i), secrets_us = secret_updates_due_us(i);
    uint64_t due_us = life_us < secrets_us ? life_us : secrets_us, cpu_us = idle_cpu_due_us(i);
    due_us = cpu_us < due_us ? cpu_us : due_us;
    const uint64_t probation_us = restore_health_due_us(i);
    if (probation_us < due_us) {
        due_us = probation_us;
    }
    const uint64_t health_us = i->health.avoided_until_us;
    return health_us != 0 && health_us < due_us ? health_us : due_us;
}

void instance_watch_set(struct core *c, struct instance *i)
{
    uint64_t due_us = instance_watch_due_us(i);
    if (due_us != UINT64_MAX) {
        wheel_advance(&c->watches, &i->watch, due_us);
    }
}
