#include "scheduler/core/invocations/limit_turns.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/durable.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/scaling/demand.h"

#include <string.h>

enum { TURN_US = 250000 }; /* several rounds */

/* NULL: nobody has the turn. */
static struct function_state *turn_holder(const struct core *c, struct core_time now,
                                          const struct job_turn *t)
{
    struct function_state *f =
        now.mono_us < t->until_us ? function_state_find(c, t->function) : nullptr;
    return f != nullptr && t->hold != HOLD_NONE ? f->holds[t->hold] : f;
}

/* Whether f, with so many running attempts, comes before g. Under a rate alone, running attempts do
 * not count. */
static bool precedes(const struct function_state *f, uint32_t running,
                     const struct function_state *g, bool by_running)
{
    if (f->priority != g->priority) {
        return f->priority > g->priority;
    }
    if (by_running && running != g->jobs->running) {
        return running < g->jobs->running;
    }
    return f->job_started_us < g->job_started_us;
}

static void turn_enter(const struct core *c, struct core_time now, const struct function_state *f,
                       struct job_turn *t, bool by_running)
{
    const struct function_state *holder = turn_holder(c, now, t);
    if (holder == nullptr || holder == f || precedes(f, f->jobs->running, holder, by_running)) {
        memcpy(t->function, f->name, sizeof t->function);
        t->hold = (uint8_t)f->hold;
        t->until_us = now.mono_us + TURN_US;
    }
}

static bool has_turn(struct core_time now, const struct function_state *f, const struct job_turn *t)
{
    return now.mono_us < t->until_us && jobs_turn_is_of(t, f->jobs);
}

/* A function must not hold up the others while it waits for capacity, or cannot start. */
static bool can_get_slot(const struct function_state *f)
{
    return !attempts_are_at_max(f) &&
           (f->free != nullptr ||
            (f->pending_us == 0 && f->side->failures + f->side->refused == 0));
}

static bool can_use_turn(const struct core *c, struct core_time now, const struct function_state *f)
{
    return durable_own_allowance(c, now.mono_us, f) > 0 && can_get_slot(f);
}

/* A deep tree needs more attempts left than a shallow one, whose backlog would never leave them. */
static void parent_turn_enter(const struct core *c, struct core_time now,
                              const struct function_state *f)
{
    struct job_turn *t = &f->jobs->space->parent_turn;
    if (!durable_may_start(c, f) || f->jobs->awaited != nullptr || !can_get_slot(f) ||
        jobs_running_allowance(f->jobs->running, durable_running_max(f)) == 0) {
        return;
    }
    if (durable_parent_allowance(c, f) == 0 ||
        (has_turn(now, f, t) && can_use_turn(c, now, f) &&
         (jobs_namespace_allowance(f->jobs, now.mono_us) == 0 ||
          jobs_startable(f->jobs, now.mono_us, 0) > 0))) {
        turn_enter(c, now, f, t, true);
    }
}

void limit_turns_enter(const struct core *c, struct core_time now, struct function_state *f)
{
    if (f->jobs->space->running_max != 0 && headroom_applies(f)) {
        parent_turn_enter(c, now, f);
    }
    if (!c->shared_limits || !can_use_turn(c, now, f)) {
        return;
    }
    struct job_namespace *space = f->jobs->space;
    const bool space_allows = jobs_namespace_allowance(f->jobs, now.mono_us) > 0;
    bool tenant_allows = false;
    for (int priority = SPAWN_PRIORITY_MAX; priority > 0; priority--) {
        for (const struct job_lane *l = f->jobs->lanes[priority]; l != nullptr; l = l->next) {
            struct job_tenant *n = l->key.tenant;
            const bool allows = jobs_tenant_allowance(n, f->jobs, now.mono_us, 0) > 0;
            tenant_allows = tenant_allows || allows;
            if (!allows || has_turn(now, f, &n->turn)) {
                turn_enter(c, now, f, &n->turn, n->running_max > 0);
            }
        }
    }
    if (tenant_allows && (!space_allows || has_turn(now, f, &space->turn))) {
        turn_enter(c, now, f, &space->turn, true);
    }
}

void limit_turns_use(const struct core *c, struct core_time now, struct function_state *f,
                     const struct job *j)
{
    f->job_started_us = now.mono_us;
    if (has_turn(now, f, &j->function->space->parent_turn)) {
        j->function->space->parent_turn.until_us = 0;
    }
    if (!c->shared_limits || can_use_turn(c, now, f)) {
        return;
    }
    if (has_turn(now, f, &j->tenant->turn)) {
        j->tenant->turn.until_us = 0;
    }
    if (has_turn(now, f, &j->function->space->turn)) {
        j->function->space->turn.until_us = 0;
    }
}

/* reached: the ending attempt frees the only start that the limit allows. */
static struct function_state *turn_pass(const struct core *c, struct core_time now,
                                        const struct function_state *f, struct job_turn *t,
                                        bool reached)
{
    struct function_state *holder = turn_holder(c, now, t);
    if (holder == nullptr || holder == f) {
        return nullptr;
    }
    if (reached && f->jobs->waiting > 0 && precedes(f, f->jobs->running - 1, holder, true)) {
        t->until_us = 0;
        return nullptr;
    }
    return holder;
}

struct function_state *limit_turns_pass(const struct core *c, struct core_time now,
                                        const struct function_state *f, const struct job *j)
{
    struct job_namespace *space = j->function->space;
    struct job_tenant *n = j->tenant;
    struct function_state *by_space =
        turn_pass(c, now, f, &space->turn, space->running >= space->running_max);
    struct function_state *by_tenant =
        n->running_max > 0 ? turn_pass(c, now, f, &n->turn, n->running >= n->running_max) : nullptr;
    return by_tenant != nullptr ? by_tenant : by_space;
}
