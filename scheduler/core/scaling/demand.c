#include "scheduler/core/scaling/demand.h"

#include "common/manifest/keys.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/outcomes.h"
#include "scheduler/core/model/blockages.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/state/settings.h"

#include <stdio.h>
#include <string.h>

const char *durable_hold(const struct core *c)
{
    return catalog_setting_find(&c->catalog, HOLD_SETTING, nullptr);
}

bool durable_is_paused(const struct core *c, const struct job_function *f)
{
    return f->hold == HOLD_NONE && durable_hold(c) != nullptr;
}

void durable_hold_text(const struct core *c, char out[REASON_BYTES_MAX])
{
    const char *why = durable_hold(c);
    out[0] = '\0';
    if (why != nullptr) {
        (void)snprintf(out, REASON_BYTES_MAX,
                       "durable work and schedules are held (%s) until " HOLD_FREE, why);
    }
}

bool durable_may_start(const struct core *c, const struct function_state *f)
{
    return f->jobs != nullptr && f->current != nullptr && f->jobs->waiting > 0 &&
           (f->jobs->awaited != nullptr || !durable_is_paused(c, f->jobs)) &&
           !unstored_blocks(c, f->jobs);
}

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* Under a rate, demand includes the tokens that accrue until an instance is ready, or until an
 * attempt has ended and freed its slot. */
static uint64_t rate_horizon_us(const struct function_state *f)
{
    const uint64_t mean_us = (uint64_t)run_times_mean_us(&f->times);
    return mean_us == 0 ? (uint64_t)f->times.start_us
                        : smaller(mean_us, (uint64_t)f->times.start_us);
}

/* Whether each parent that runs in the namespace may be waiting for f. */
static bool only_ancestors_run(const struct core *c, const struct function_state *f)
{
    const struct function_state *g = f->space->functions;
    while (g != nullptr &&
           (!headroom_applies(g) || g->jobs->running == 0 || headroom_descends(c, f, g))) {
        g = g->space_next;
    }
    return g == nullptr;
}

/* Parents must not take all the attempts that their namespace may run. One parent always starts.
 * Roots leave enough for the deepest tree that is running, or they would starve its children.
 * Parents whose callees are all in other namespaces leave one attempt too: they may be waiting for
 * capacity that is held by a parent which needs that attempt. */
uint64_t durable_parent_allowance(const struct core *c, const struct function_state *f)
{
    const struct job_namespace *n = f->jobs->space;
    if (n->running_max == 0 || !headroom_applies(f)) {
        return UINT64_MAX;
    }
    const bool is_child = f->jobs->awaited != nullptr;
    const struct job_turn *turn = &n->parent_turn;
    if (!is_child && c->round_us < turn->until_us && !jobs_turn_is_of(turn, f->jobs)) {
        return 0;
    }
    const uint32_t depth = headroom_depth(c, f), own = depth > 0 ? depth : 1;
    const uint64_t taken =
        (uint64_t)n->parents + (is_child || own > n->parents_depth ? own : n->parents_depth);
    return taken < n->running_max
               ? n->running_max - taken
               : n->parents == 0 ||
                     (is_child && (f->awaited.most.recursive || f->awaited.overdraws ||
                                   only_ancestors_run(c, f)));
}

static uint64_t awaited_waiting(const struct function_state *f)
{
    uint64_t count = 0, looks = 0;
    for (const struct waiter *w = f->jobs->awaited; w != nullptr && looks++ < DURABLE_AWAITED_MAX;
         w = w->awaited_next) {
        count += w->job->lane != nullptr;
    }
    return count;
}

uint32_t durable_running_max(const struct function_state *f)
{
    const uint32_t own = f->current->spec.running_max;
    const uint32_t paced = f->awaited.most.recursive ? 0 : f->parents_max;
    return paced != 0 && (own == 0 || paced < own) ? paced : own;
}

uint64_t durable_own_allowance(const struct core *c, uint64_t now_us,
                               const struct function_state *f)
{
    if (!durable_may_start(c, f)) {
        return 0;
    }
    const struct function_spec *spec = &f->current->spec;
    const bool held = f->jobs->awaited != nullptr && durable_is_paused(c, f->jobs);
    const uint64_t admitted =
        smaller(held ? awaited_waiting(f) : UINT64_MAX, durable_parent_allowance(c, f));
    return smaller(
        smaller(admitted, jobs_running_allowance(f->jobs->running, durable_running_max(f))),
        bucket_allowance(f->jobs->bucket, spec_rate_nano(spec), spec->rate_burst, now_us,
                         rate_horizon_us(f)));
}

uint32_t durable_demand(const struct core *c, const struct function_state *f)
{
    /* With a free slot it is a limit that they wait for. */
    const uint64_t own = f->free != nullptr ? 0 : durable_own_allowance(c, c->round_us, f);
    if (own == 0) {
        return 0;
    }
    uint64_t count = f->jobs->waiting;
    if (c->shared_limits) {
        count = jobs_startable(f->jobs, c->round_us, rate_horizon_us(f));
    }
    /* A function gives up its turn while it waits for capacity, but not its claim. */
    if (count == 0 && f->pending_us != 0 && f->instances == nullptr) {
        count = 1;
    }
    return (uint32_t)smaller(smaller(count, own), CORE_INSTANCES_MAX);
}

uint32_t function_demand(const struct core *c, const struct function_state *f)
{
    return f->queued + f->side->pinned_count + durable_demand(c, f);
}
