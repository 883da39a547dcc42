/* Each invocation earns the canary the step's weight as credit, and each that the canary takes
 * costs RELEASE_WEIGHT_ALL. The credit at which it is due is drawn at random each time. A fixed
 * turn would give the canary the same kind of request from a caller that repeats a pattern. */
#include "scheduler/core/scaling/release_split.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/scaling/release_runs.h"

/* A canary that was busy catches up by at most one invocation. */
enum { CREDIT_MAX = 2 * RELEASE_WEIGHT_ALL };

static int32_t weight_of(const struct release_run *run)
{
    return (int32_t)release_weight(run->record);
}

void release_split_begin(struct release_run *run)
{
    run->credit = 0;
    run->threshold = 1;
}

bool release_split_overflows(const struct function_state *f)
{
    return f->side->ready == 0 && !f->handover.old_serves && f->canary->ready > 0 &&
           weight_of(f->release) > 0 &&
           (f->side->failures > 0 || f->side->refused > 0 || f->release->old_lacks_capacity);
}

bool release_split_is_due(const struct function_state *f)
{
    const struct release_run *run = f->release;
    if (weight_of(run) == 0 || run->worse || run->proposed == RELEASE_BACK ||
        f->canary->slots >= release_rule_window(&run->total.canary)) {
        return false;
    }
    return run->credit + weight_of(run) >= run->threshold || release_split_overflows(f);
}

void release_split_sent(struct core *c, const struct instance *i)
{
    const struct function_state *f = i->function;
    struct release_run *run = f->release;
    if (release_split_overflows(f)) {
        return;
    }
    run->credit += weight_of(run);
    if (i->side == f->canary) {
        run->credit -= RELEASE_WEIGHT_ALL;
        run->threshold = 1 + (int32_t)(c->env.random(c->env.data) % RELEASE_WEIGHT_ALL);
    }
    run->credit = run->credit < CREDIT_MAX ? run->credit : CREDIT_MAX;
}
