#include "scheduler/core/scaling/preemption.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/health/start_failures.h"
#include "scheduler/core/holds/hold_shares.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/releases/release_runs.h"
#include "scheduler/core/scaling/claim_queue.h"
#include "scheduler/core/scaling/demand.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/preemption_search.h"
#include "scheduler/core/scaling/prefetch.h"
#include "scheduler/core/scaling/scale.h"
#include "scheduler/placement/min_max.h"

#include <stdio.h>

enum {
    SEARCH_EVERY_US = 250000,
    SEARCH_IN_VAIN_EVERY_US = 1000000,
    START_US_MIN = 250000,
    TARGET_MARGIN_US = 1000000,
    PASSING_US_MAX = 20000000, /* of work that may start while a higher priority waits */
};

/* ---- How much to ask for ---- */

/* How many more instances would work off the queue within the time that a start takes. */
static int64_t instances_for_queue(const struct core *c, const struct function_state *f,
                                   int64_t start_us)
{
    const double work_us = (double)function_demand(c, f) * (double)run_times_mean_us(&f->times);
    const double needed = work_us / (double)start_us / f->current->spec.concurrency;
    return (int64_t)(needed < CORE_INSTANCES_MAX ? needed : CORE_INSTANCES_MAX) -
           function_serving(f);
}

uint32_t preemption_wanted(const struct core *c, struct core_time now,
                           const struct function_state *f)
{
    const int64_t wanted = scale_wanted(c, now, f);
    if (wanted == 0 || f->obstacles.never ||
        (f->claim.granted > 0 && !quota_allows_more(f, f->claim.granted))) {
        return wanted > 0 && f->claim.granted > 0 && claim_was_passed(c, f);
    }
    if (f->next == f->canary) {
        return f->claim.granted == 0 && f->canary->starting == 0;
    }
    const int64_t ready = f->side->ready - f->side->leaving, starting = f->side->starting;
    const int64_t granted = f->claim.granted;
    const int64_t start_us = larger(f->times.start_us, START_US_MIN);
    const int64_t required = larger(f->bounds.min - ready - starting, rollout_wanted(f));
    const int64_t waited_us =
        (int64_t)now.mono_us - larger((int64_t)f->claim.since_us, (int64_t)f->ready_us);
    /* A shortage that has outlasted a start may double the instances. */
    const bool lasting = function_serving(f) == 0 || required > 0 || waited_us > start_us;
    int64_t count = larger(lasting ? larger(ready, 1) : 0, instances_for_queue(c, f, start_us));
    count = larger(count - starting, f->handover.old_serves ? 0 : required);
    count = larger((count < wanted ? count : wanted) - granted, 0);
    const uint32_t awaited = awaited_instances_lacking(f);
    return awaited > 0 && awaited < count ? awaited : (uint32_t)count;
}

/* ---- Evicting ---- */

static void reason_write(const struct function_state *f, const struct victim *v,
                         char out[REASON_BYTES_MAX])
{
    const struct instance *i = v->instance;
    const char *other = decisions_other(i->function->name, f->name);
    if (i->spent && i->inflight > 0) {
        (void)snprintf(out, REASON_BYTES_MAX, "%s", hold_shares_reason(f, i));
    } else if (i->function == f) {
        (void)snprintf(
            out, REASON_BYTES_MAX, "%s",
            release_is_staged(f)
                ? (i->side == f->canary ? "its trial has passed" : "evicted for the new revision")
            : f->next == f->canary                  ? "evicted for the canary revision"
            : !instance_is_live(i)                  ? "evicted for the new revision"
            : i->health.probe != 0                  ? "the path of web.ready keeps failing"
            : i->leaving.ordered == LEAVE_UNHEALTHY ? "its invocations keep failing"
            : i->rotation.outdated                  ? "it has an old secret"
                                                    : "evicted for its replacement");
    } else if (i->function->priority < f->priority && v->verdict.rule != PREEMPT_SPARE) {
        (void)snprintf(out, REASON_BYTES_MAX, "preempted by %s, which has a higher priority",
                       other);
    } else if (i->inflight > 0) {
        (void)snprintf(out, REASON_BYTES_MAX, "preempted by %s after placement.reclaim_after",
                       other);
    } else {
        (void)snprintf(out, REASON_BYTES_MAX, "evicted for %s%s", other,
                       v->verdict.rule == PREEMPT_OVER_SHARE  ? ", which has less than its share"
                       : v->verdict.rule == PREEMPT_RELOCATED ? "; it starts again on another node"
                                                              : "");
    }
}

static void evict(struct core *c, struct core_time now, struct function_state *f,
                  const struct victim *v)
{
    struct instance *i = v->instance;
    char reason[REASON_BYTES_MAX];
    reason_write(f, v, reason);
    if (v->verdict.rule == PREEMPT_REPLACED && f->next->ready == f->next->leaving) {
        f->replacing = true;
    } else if (v->verdict.rule == PREEMPT_STARVATION) {
        f->space->starvation_next_us = now.mono_us + PREEMPTION_STARVATION_US;
    }
    if (i->function != f && i->state == INSTANCE_STARTING && instance_is_live(i)) {
        claim_displace(i->function);
        start_evicted(now, i->side);
    }
    claim_resume(c, i);
    CHECK(!instance_runs_calls(i));
    if (i->inflight == 0 && !i->spent) {
        instance_retire(c, now, i, reason);
    } else {
        instance_interrupt(c, now, i, reason);
    }
    rollout_update(c, now, i->function);
}

static void plan_execute(struct core *c, struct core_time now, struct function_state *f,
                         const struct preemption_plan *p)
{
    eviction_begin(now, f);
    if (p->in_place) {
        claim_grant_in_place(f, p->scope, now.mono_us + CLAIM_GRANT_US);
    } else {
        claim_grant(f, p->scope, p->freed, now.mono_us + CLAIM_GRANT_US);
    }
    for (size_t k = 0; k < p->count; k++) {
        if (p->victims[k].instance->holding != HOLDING_NONE) {
            evict(c, now, f, &p->victims[k]);
        }
    }
    claim_withdraw(c, f);
    f->claim.search_us = 0;
}

/* ---- Waiting for victims ---- */

/* Paused parents wait for the function, so its oldest instance goes on. */
static bool must_serve_parents(const struct instance *i)
{
    const struct instance *oldest =
        awaited_is_urgent(i->function) ? i->function->instances : nullptr;
    while (oldest != nullptr && (oldest->holding != HOLDING_STAYING || oldest->side != i->side)) {
        oldest = oldest->next;
    }
    return oldest == i;
}

static bool is_by_priority(const struct victim *v)
{
    return v->verdict.rule == PREEMPT_LOWER_PRIORITY || v->verdict.rule == PREEMPT_LAST_MINIMUM;
}

/* Work that ends well before the plan is ready does not delay it. But streams that only the
 * function's timeout can end must stop arriving, since that time runs from the pause. Both times
 * are estimates, so a higher priority lets only short work pass. */
static bool should_pause(struct core_time now, const struct preemption_plan *p,
                         const struct victim *v)
{
    const struct instance *i = v->instance;
    const bool bounded = is_by_priority(v) && p->ready_us > PASSING_US_MAX;
    return i->holding != HOLDING_NONE && v->verdict.grace_us == 0 && !must_serve_parents(i) &&
           (!run_times_fit(&i->function->times, 0, bounded ? PASSING_US_MAX : p->ready_us) ||
            (!v->ends_streams && leaving_ends_streams(now, i)));
}

/* Such a victim serves until its grace period begins. A paused victim stays paused, or two victims
 * could take long work in turns. */
static bool needs_only_grace(struct core_time now, const struct victim *v)
{
    const struct instance *i = v->instance;
    return v->ends_streams && leaving_ends_streams(now, i) && i->paused_for == nullptr &&
           v->ready_us <= (int64_t)i->stream_grace_us && !is_by_priority(v);
}

static void pause_victims(struct core *c, const struct claimant *k, struct function_state *f,
                          const struct preemption_plan *p)
{
    for (size_t n = 0; n < p->count; n++) {
        struct instance *i = p->victims[n].instance;
        if (p->victims[n].ends_streams && i->function->priority < f->priority) {
            leaving_outrank(k->now, i);
        }
        /* Streams are not ended while the plan would have to wait anyway. */
        if (p->victims[n].ends_streams && p->ready_us <= (int64_t)i->stream_grace_us) {
            leaving_want(k->now, i);
        } else if (needs_only_grace(k->now, &p->victims[n])) {
            continue;
        }
        if (!should_pause(k->now, p, &p->victims[n])) {
            continue;
        }
        if (i->paused_for == nullptr) {
            claim_pause(c, f, i);
            decisions_of(c, k->now, ABOUT(.function = i->function->name),
                         "an instance on %s takes no new work while %s waits for its capacity",
                         i->node->name,
                         i->function == f ? "its replacement"
                                          : decisions_other(i->function->name, f->name));
        }
        i->pause_renewed = i->pause_renewed || i->paused_for == f;
    }
}

/* Resumes the instances that no plan has paused since the last call. */
static void resume_others(struct core *c, struct function_state *f)
{
    for (struct instance *i = f->claim.paused, *next; i != nullptr; i = next) {
        next = i->paused_next;
        if (!i->pause_renewed) {
            claim_resume(c, i);
        }
        i->pause_renewed = false;
    }
}

static void plan_await(struct core *c, struct core_time now, struct function_state *f,
                       const struct preemption_plan *p)
{
    struct capacity_scope *s = p->scope;
    const struct claimant k = claimant_of(c, now, f);
    f->claim.target = s;
    const uint64_t until_us = now.mono_us + (uint64_t)p->ready_us;
    if (s->holder == nullptr ||
        (!s->granted && (s->holder == f || scope_yields(c, now, s, f, until_us)))) {
        claim_reserve(f, s, p->freed, until_us);
    }
    pause_victims(c, &k, f, p);
    hold_shares_notify(c, &k, p);
    resume_others(c, f);
}

/* The claim keeps its scope unless another is twice as near, since moving wastes the pauses. */
static struct preemption_plan *plan_to_await(const struct function_state *f,
                                             struct preemption_plan *plans, size_t count)
{
    for (size_t k = 0; k < count; k++) {
        if ((plans[k].scope == f->claim.target || plans[k].scope->holder == f) &&
            plans[k].ready_us <= 2 * plans[0].ready_us + TARGET_MARGIN_US) {
            return &plans[k];
        }
    }
    return &plans[0];
}

static bool search_awaits_prefetch(const struct preemption_search *s)
{
    for (const struct preemption_plan *p = s->plans; p < s->plans + s->count; p++) {
        for (size_t k = 0; k < p->count; k++) {
            if (p->victims[k].prefetches) {
                return true;
            }
        }
    }
    return false;
}

static void search_await(struct core *c, struct core_time now, struct function_state *f,
                         struct preemption_search *s)
{
    const struct preemption_plan *best = plan_to_await(f, s->plans, s->count);
    claim_unwatch(f);
    claim_watch(c, f, best->scope);
    for (size_t k = 0; k < s->count && f->claim.watches_count < CLAIM_WATCHES_MAX; k++) {
        if (&s->plans[k] != best) {
            claim_watch(c, f, s->plans[k].scope);
        }
    }
    plan_await(c, now, f, best);
    if (search_awaits_prefetch(s)) {
        prefetch_for_rollout(c, now, f);
    }
}

/* ---- Searching ---- */

/* Each plan after the first is made again, because the evictions before it have changed ranks. */
static void search_execute(struct core *c, struct core_time now, struct function_state *f,
                           struct preemption_search *s)
{
    plan_execute(c, now, f, &s->plans[0]);
    for (size_t n = 1; n < s->count && s->plans[n].ready_us == 0; n++) {
        if (preemption_wanted(c, now, f) == 0) {
            return;
        }
        const struct claimant k = claimant_of(c, now, f);
        struct preemption_plan plan;
        if (preemption_search_scope(&plan, &k, s->plans[n].scope, &s->steps)) {
            if (plan.ready_us == 0) {
                plan_execute(c, now, f, &plan);
            }
            preemption_plan_close(&plan);
        }
    }
}

/* Searches in vain become rarer as more functions wait, so that all get their part of the
 * effort. A lost minimum uses all of its part, to find a new victim before its equals do. */
static void search_failed(struct core *c, struct core_time now, struct function_state *f,
                          uint64_t steps)
{
    const int64_t every_us = function_serving(f) == 0 ? SEARCH_EVERY_US : SEARCH_IN_VAIN_EVERY_US;
    const uint64_t all_us = steps * c->allocation.waiting * 1000 / EFFORT_STEPS_A_MS;
    claim_withdraw(c, f);
    if (f->space->scope.holder == f && f->claim.granted == 0) {
        scope_release(&f->space->scope);
    }
    f->claim.entitled_us = 0;
    f->claim.search_us =
        now.mono_us + (uint64_t)larger(claim_restores_minimum(f) ? 0 : every_us, (int64_t)all_us);
}

void preemption_search(struct core *c, struct core_time now, struct function_state *f)
{
    struct preemption_search s;
    hold_shares_update(c, now, f);
    preemption_search_open(&s, c, now, f);
    s.steps += EFFORT_STEPS_FREE + 1; /* Many small searches add up, so each one counts. */
    if (s.count > 0 && f->claim.entitled_us == 0) {
        f->claim.entitled_us = now.mono_us;
    }
    if (s.count == 0 && f->claim.target != nullptr && f->claim.target->in_place) {
        f->claim.search_us = now.mono_us + SEARCH_EVERY_US; /* It gets the node back. */
    } else if (s.count == 0) {
        search_failed(c, now, f, s.steps);
    } else if (s.plans[0].ready_us == 0) {
        search_execute(c, now, f, &s);
    } else {
        search_await(c, now, f, &s);
        f->claim.search_us = now.mono_us + SEARCH_EVERY_US;
    }
    effort_spend(&c->effort, s.steps);
    preemption_search_close(&s);
}

/* ---- Offers ---- */

static void offer_to(struct core *c, struct core_time now, struct function_state *f,
                     struct instance *i, struct capacity_scope *scope)
{
    const struct claimant k = claimant_of(c, now, f);
    if (victim_assess(&k, i).ready_us > 0 || quota_allows(c, f) != (scope->node != nullptr) ||
        preemption_wanted(c, now, f) == 0) {
        return;
    }
    struct preemption_plan plan;
    uint64_t steps = 0;
    if (preemption_search_scope(&plan, &k, scope, &steps)) {
        if (plan.ready_us == 0) {
            plan_execute(c, now, f, &plan);
        } else if (f->claim.target == scope) {
            plan_await(c, now, f, &plan); /* The idle instance may replace a busy victim. */
        }
        preemption_plan_close(&plan);
    }
    effort_spend(&c->effort, steps);
}

static void offer_in(struct core *c, struct core_time now, struct instance *i,
                     struct capacity_scope *scope)
{
    if (scope->watchers_count == 0 ||
        (preemption_plan_size(scope) >= EFFORT_STEPS_FREE && !effort_allows(&c->effort, false))) {
        return;
    }
    struct function_state *watchers[SCOPE_WATCHERS_MAX];
    const uint32_t count = scope->watchers_count;
    for (uint32_t k = 0; k < count; k++) {
        uint32_t at = k;
        for (; at > 0 && fair_share_precedes(c, scope->watchers[k], watchers[at - 1]); at--) {
            watchers[at] = watchers[at - 1];
        }
        watchers[at] = scope->watchers[k];
    }
    for (uint32_t k = 0; k < count && i->holding != HOLDING_NONE; k++) {
        offer_to(c, now, watchers[k], i, scope);
    }
}

void preemption_offer(struct core *c, struct core_time now, struct instance *i)
{
    struct capacity_scope *node = &i->node->scope, *quota = &i->function->space->scope;
    const bool quota_first = quota->holder != nullptr && node->holder != nullptr &&
                             fair_share_precedes(c, quota->holder, node->holder);
    offer_in(c, now, i, quota_first ? quota : node);
    offer_in(c, now, i, quota_first ? node : quota);
}
