/* A round looks at the nodes and instances whose deadline has come, and at the functions that are
 * awake. Whatever rests costs nothing:
 *
 *     leases -> drains, isolation checks -> handovers, trials -> instances -> slots, starts */
#include "scheduler/core/rounds.h"

#include "scheduler/core/actions/scale_changes.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/health/trials.h"
#include "scheduler/core/holds/hold_starts.h"
#include "scheduler/core/invocations/calls.h"
#include "scheduler/core/invocations/dispatch.h"
#include "scheduler/core/invocations/function_sync.h"
#include "scheduler/core/invocations/holds.h"
#include "scheduler/core/invocations/instance_deadlines.h"
#include "scheduler/core/invocations/work_bounds.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/namespace_states.h"
#include "scheduler/core/nodes/node_events.h"
#include "scheduler/core/nodes/snapshot_orders.h"
#include "scheduler/core/pools/pool_rounds.h"
#include "scheduler/core/releases/release_moves.h"
#include "scheduler/core/scaling/balance.h"
#include "scheduler/core/scaling/demand.h"
#include "scheduler/core/scaling/keep_warm.h"
#include "scheduler/core/scaling/rollout.h"
#include "scheduler/core/scaling/waves.h"
#include "scheduler/state/settings.h"

#include <string.h>

enum {
    ROUND_US = 50000,
    ROUND_US_PER_AWAKE = 20, /* A round walks all awake functions, so many make rounds rarer. */
    /* Rarer rounds would leave effort to the searches that can wait, at the cost of the others. */
    ROUND_US_MAX = EFFORT_DEBT_MAX / 2 / EFFORT_STEPS_A_MS * 1000,
};

bool rounds_may_rest(const struct function_state *f)
{
    if (f->current == nullptr || f->queue != nullptr || f->jobs->waiting > 0 ||
        f->pending_us != 0 || f->canary != nullptr || f->pinned > 0 || f->awaited.waits > 0 ||
        rollout_is_on(f) || claim_is_open(f) || f->records.due || scale_changes_exceed(f) ||
        trial_start_is_due(&f->trial_start) || f->eviction.until_us != 0 ||
        scale_buffer_target(f) > 0 || load_target_is_active(&f->load) || !balance_is_settled(f) ||
        f->trial.failures >= TRIAL_FAILURES_MAX || gateway_routes_are_due(f)) {
        return false;
    }
    return f->side->ready - f->side->leaving + f->side->starting >= f->bounds.min;
}

/* Only a round sees work hang on a silent node, or wait for a new instance's first answer. */
static bool outage_needs_rounds(struct core_time now, const struct function_state *f)
{
    enum { WATCH_US = 15000000 };
    const struct outage_span *open = &f->outages.open;
    return open->to_us != 0 && now.mono_us - open->to_us < WATCH_US &&
           (f->silent_slots > 0 || f->ready_us > open->from_us);
}

static void functions_serve(struct core *c, struct core_time now)
{
    struct function_state *f, *next;
    uint64_t attempts = c->stats.attempts_durable;
    DL_FOREACH_SAFE2(c->awake, f, next, awake_next)
    {
        if (f->share.held[HOLDING_LEAVING].instances == 0 && rollout_wanted(f) > 0) {
            rollout_update(c, now, f); /* What was to be replaced has just stopped as idle. */
        }
        dispatch_in_pass(c, now, f, attempts);
        if (f->current == nullptr) {
            calls_fail_queue(c, now, f, STATUS_NOT_FOUND, "the function was deleted");
        } else if (f->current->spec.concurrency == 0) {
            calls_fail_queue(c, now, f, STATUS_INVALID,
                             "its revision has scaling.concurrency 0; deploy it again");
        }
        holds_revisions_check(c, now, f);
        hold_starts_round(c, now, f);
        waves_cancel(c, now, f);
        scale_changes_trim(c, now, f);
        scale_buffer_round(c, now, f);
        keep_warm_round(c, now, f);
        if (f->hold == HOLD_NONE) {
            usage_look(c, now, f);
            outages_look(now, f, f->jobs->waiting > 0 && durable_demand(c, f) > 0);
        }
        work_bounds_round(c, f);
        gateway_routes_look(c, now, f);
        if (rounds_may_rest(f) && !outage_needs_rounds(now, f)) {
            function_rest(c, f);
        }
        function_state_release(c, f);
    }
}

static void policy_follow(struct core *c)
{
    const char *name = catalog_setting_find(&c->catalog, POLICY_SETTING, "");
    enum fleet_policy policy = strcmp(name, "fgd") == 0        ? FLEET_POLICY_FGD
                               : strcmp(name, "best-fit") == 0 ? FLEET_POLICY_BEST_FIT
                                                               : FLEET_POLICY_ROOM;
    if (policy != c->policy) {
        c->policy = policy;
        fleet_policy_set(c->fleet, policy);
    }
}

static uint64_t period_us(const struct core *c)
{
    const uint64_t us = (uint64_t)c->awake_count * ROUND_US_PER_AWAKE;
    return us < ROUND_US ? ROUND_US : us > ROUND_US_MAX ? ROUND_US_MAX : us;
}

void rounds_tick(struct core *c, struct core_time now)
{
    fleet_tick(c->fleet);
    fleet_disks_share(c->fleet, namespaces_are_shared(c));
    if (!c->round_soon && now.mono_us - c->round_us < period_us(c)) {
        return;
    }
    effort_refill(&c->effort, now.mono_us - c->round_us);
    c->round_us = now.mono_us;
    c->round_soon = false;
    policy_follow(c);
    nodes_round(c, now);
    snapshot_orders_tick(c, now);
    scale_changes_tick(c, now);
    for (struct function_state *f = c->awake; f != nullptr; f = f->awake_next) {
        if (f->awaited.waits > 0) {
            awaited_follow(c, now, f);
        }
        rollout_update(c, now, f);
        if (f->canary != nullptr) {
            release_moves_tick(c, now, f);
        }
        restart_tick(c, now, f);
        trial_tick(c, now, f);
        eviction_round(now, f);
        revision_records_tick(c, now, f);
    }
    instance_watch_round(c, now);
    functions_serve(c, now); /* Before scaling: work that finds a slot needs no instance. */
    allocation_round(c, now);
    for (struct function_state *f = c->awake; f != nullptr; f = f->awake_next) {
        if (f->bounds.buffer > 0 || f->load.instances > 0) {
            scale_buffer_fill(c, now, f);
        }
        trial_start_round(c, now, f);
    }
    keep_warm_tick(c, now);
    pool_rounds_tick(c, now);
    CHECK_SLOW((core_check(c), true));
}
