#include "scheduler/core/holds/hold_shares.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/reserved_nodes.h"
#include "scheduler/core/scaling/scale.h"
#include "scheduler/placement/gpu_fit.h"

enum {
    UPDATE_EVERY_US = 3000000,
    STANDS_US = 5000000,
    /* A claimant does not search while its first instances start. */
    FURTHER_STANDS_US = 30000000,
    FURTHER_LOOKS_MAX = 256,
    INSTANCES_A_STEP = 16,
};

/* ---- Shares ---- */

/* What a namespace held at the last update, split by whether the claimant can use it. */
struct hold_share_holder {
    const struct namespace_state *space; /* only compared, since it may be gone */
    struct resources usable, unusable;
};

struct hold_shares {
    uint64_t updated_us;
    struct resources unit; /* the share for a weight of 1 */
    size_t count;
    struct hold_share_holder holders[]; /* the claimant's namespace, and those with holds */
};

/* Reserved nodes are in no share. */
static bool is_usable(const struct function_state *f, const struct node *n)
{
    return n->reserved_for.text[0] == '\0' && fleet_failing_empty(f->group, n->placed) == 0;
}

/* Counts the node's GPUs of the kind that f asks for. With an instance, only its GPUs count. */
static uint32_t gpus_of_kind(const struct function_state *f, const struct node *n,
                             const struct instance *i)
{
    uint32_t count = 0;
    for (size_t k = 0; k < n->gpu.gpus_count; k++) {
        count += gpu_is_of_kind(&n->gpu.gpus[k], function_next_spec(f)) &&
                 (i == nullptr || fleet_hold_has_gpu(i->hold, n->gpu.gpus[k].uuid));
    }
    return count;
}

/* What an instance on a usable node holds, without GPUs of another kind. */
static struct resources usable_part(const struct function_state *f, const struct instance *i)
{
    struct resources r = instance_resources(i);
    r.gpu_millis = i->gpus == 0 ? 0 : r.gpu_millis * gpus_of_kind(f, i->node, i) / i->gpus;
    return r;
}

static void unusable_add(const struct function_state *f, const struct node *n, bool node_is_usable)
{
    for (const struct instance *i = n->instances; i != nullptr; i = i->node_next) {
        struct resources r = instance_resources(i), *sum = &i->function->space->unusable;
        r = node_is_usable ? resources_add(r, usable_part(f, i), -1) : r;
        *sum = resources_add(*sum, r, i->holding != HOLDING_NONE);
    }
}

/* Returns the capacity that f can use, and sets `unusable` in each namespace. */
static struct resources nodes_survey(struct core *c, const struct function_state *f)
{
    struct resources all = {};
    uint64_t instances = 0;
    for (struct namespace_state *n = c->namespaces; n != nullptr; n = n->hh.next) {
        n->unusable = (struct resources){};
    }
    for (const struct node *n = c->nodes; n != nullptr; n = n->hh.next) {
        const bool usable = is_usable(f, n);
        const uint32_t gpus = gpus_of_kind(f, n, nullptr), healthy = fleet_node_gpus(n->placed);
        if (usable) {
            all.cpu_millis += n->cpu_millis;
            all.memory_bytes += resources_bytes(n->memory_bytes);
            all.gpu_millis += (gpus < healthy ? gpus : healthy) * INT64_C(1000);
        }
        if (!usable || gpus < n->gpu.gpus_count) {
            unusable_add(f, n, usable);
            instances += n->instances_count;
        }
    }
    effort_spend(&c->effort,
                 HASH_COUNT(c->nodes) + HASH_COUNT(c->namespaces) + instances / INSTANCES_A_STEP);
    return all;
}

void hold_shares_update(struct core *c, struct core_time now, struct function_state *f)
{
    struct hold_shares *s = f->hold_shares;
    if (!c->holds_run || (s != nullptr && now.mono_us - s->updated_us < UPDATE_EVERY_US)) {
        return;
    }
    size_t count = 1;
    for (const struct namespace_state *n = c->namespaces; n != nullptr; n = n->hh.next) {
        count += n->holds_run;
    }
    mem_free(s);
    s = f->hold_shares = mem_must(mem_zalloc(1, sizeof *s + count * sizeof s->holders[0]));
    s->updated_us = now.mono_us;

    const struct resources all = nodes_survey(c, f);
    int64_t weights = f->space->quota.weight, gpu_weights = weights;
    for (const struct namespace_state *n = c->namespaces; n != nullptr; n = n->hh.next) {
        const struct resources held = resources_add(holdings_total(n->share.held), n->unusable, -1);
        weights += n != f->space && held.instances > 0 ? n->quota.weight : 0;
        gpu_weights += n != f->space && held.gpu_millis > 0 ? n->quota.weight : 0;
        if (n == f->space || n->holds_run) {
            s->holders[s->count++] = (struct hold_share_holder){n, held, n->unusable};
        }
    }
    /* Rounded up, so that exactly the share is not too much. */
    s->unit = (struct resources){.cpu_millis = (all.cpu_millis + weights - 1) / weights,
                                 .memory_bytes = (all.memory_bytes + weights - 1) / weights,
                                 .gpu_millis = (all.gpu_millis + gpu_weights - 1) / gpu_weights};
}

static int64_t reserved_amount(struct resources held, enum quota_resource r)
{
    return r == QUOTA_CPU ? resources_cpu_reserved(held) : quota_amount(held, r);
}

/* What the namespace holds beyond its share; negative below it. What it has gained since the update
 * may be on any node, so that counts only against the claimant. */
static int64_t excess_of(const struct claimant *k, const struct namespace_state *n,
                         enum quota_resource r)
{
    const struct hold_shares *s = k->function->hold_shares;
    for (const struct hold_share_holder *h = s->holders; h < s->holders + s->count; h++) {
        if (h->space == n) {
            const int64_t before = reserved_amount(h->usable, r);
            const int64_t held =
                reserved_amount(holdings_total(n->share.held), r) - reserved_amount(h->unusable, r);
            return (held < before || n == k->function->space ? held : before) -
                   quota_amount(s->unit, r) * n->quota.weight;
        }
    }
    return 0;
}

/* A function's only instance ranks first whatever its size is. So a hold that is not outranked
 * yields too, if the claimant's namespace stays within its own share. */
static bool exceeds_share(const struct claimant *k, const struct victim *v)
{
    static const uint32_t checks[QUOTA_RESOURCES] = {[QUOTA_CPU] = 1u << FLEET_CHECK_CPU,
                                                     [QUOTA_MEMORY] = 1u << FLEET_CHECK_MEMORY,
                                                     [QUOTA_GPUS] = 1u << FLEET_CHECK_GPU};
    const struct function_state *f = k->function;
    const struct instance *i = v->instance;
    const uint32_t lacking = fleet_failing(f->group, i->node->placed, nullptr, 0);
    for (enum quota_resource r = 0; r < QUOTA_RESOURCES; r++) {
        const int64_t request = quota_amount(function_request(f), r) * (f->claim.granted + 1);
        if ((lacking & checks[r]) != 0 && reserved_amount(usable_part(f, i), r) > 0 &&
            excess_of(k, i->function->space, r) > 0 &&
            (v->outranked || excess_of(k, f->space, r) + request <= 0)) {
            return true;
        }
    }
    return false;
}

static enum hold_cause cause_of(const struct function_state *f, const struct instance *i)
{
    return i->function->priority < f->priority                  ? HOLD_CAUSE_PRIORITY
           : reserved_nodes_exclude(i->node, i->function->name) ? HOLD_CAUSE_RESERVED
                                                                : HOLD_CAUSE_SHARE;
}

static bool may_end(const struct claimant *k, const struct victim *v)
{
    const struct function_state *f = k->function, *g = v->instance->function;
    if (!v->instance->spent || v->instance->holding == HOLDING_NONE) {
        return false;
    }
    if (g->space != f->space && reserved_nodes_exclude(v->instance->node, g->name)) {
        return true; /* Its namespace has no share of that node. */
    }
    return g->priority != f->priority
               ? g->priority < f->priority
               : g->space != f->space && f->hold_shares != nullptr && exceeds_share(k, v);
}

int64_t hold_shares_interrupt_us(const struct claimant *k, const struct victim *v)
{
    const struct instance *i = v->instance;
    return may_end(k, v) ? hold_notice_left_us(k->core, k->now, i, cause_of(k->function, i))
                         : PREEMPTION_NEVER;
}

const char *hold_shares_reason(const struct function_state *f, const struct instance *i)
{
    const enum hold_cause cause = cause_of(f, i);
    return i->notices[cause].due_us != 0 ? hold_cause_text(cause) : "it has reached its timeout";
}

/* ---- Notices ---- */

/* The holds that get notice beside those of a plan. Each is excluded from the shares meanwhile. */
struct further {
    struct core *core;
    const struct claimant *claimant;
    struct instance *chosen[FURTHER_LOOKS_MAX];
    size_t count, wanted, looks;
};

static bool uses_gpus(const struct function_state *f)
{
    return function_request(f).gpu_millis > 0;
}

/* How many instances the claimant lacks, with the functions of its namespace that wait behind it
 * for as much of the same capacity. */
static size_t instances_lacking(const struct claimant *k)
{
    size_t count = 0;
    for (const struct function_state *g = k->function->space->functions; g != nullptr;
         g = g->space_next) {
        if (g->pending_us != 0 && !g->pending_for_good && !g->obstacles.quota &&
            g->priority == k->function->priority && uses_gpus(g) == uses_gpus(k->function) &&
            function_request(g).cpu_millis >= function_request(k->function).cpu_millis) {
            count += scale_wanted(k->core, k->now, g);
        }
    }
    return count;
}

static bool plan_has(const struct preemption_plan *p, const struct instance *i)
{
    size_t n = 0;
    while (n < p->count && p->victims[n].instance != i) {
        n++;
    }
    return n < p->count;
}

static void further_try(struct further *s, struct instance *i)
{
    const struct claimant *k = s->claimant;
    const struct victim v = victim_assess(k, i);
    const int64_t left_us = hold_shares_interrupt_us(k, &v);
    s->looks++;
    if (left_us != PREEMPTION_NEVER && v.ready_us <= left_us) {
        hold_notice_give(s->core, k->now, i, cause_of(k->function, i),
                         left_us < STANDS_US ? FURTHER_STANDS_US : STANDS_US);
        victim_exclude(s->core, i, true);
        s->chosen[s->count++] = i;
    }
}

/* Tries the namespace's holds that have a notice, or else those that have none; newest first. */
static void further_choose(struct further *s, const struct preemption_plan *p,
                           const struct namespace_state *n, bool notified)
{
    const struct claimant *k = s->claimant;
    for (const struct function_state *g = n->functions; g != nullptr; g = g->space_next) {
        struct instance *i = g->instances;
        const bool suits = g->hold != HOLD_NONE && (!uses_gpus(g) || uses_gpus(k->function));
        for (uint32_t left = suits ? g->instances_count : 0;
             left > 0 && s->count < s->wanted && s->looks < FURTHER_LOOKS_MAX; left--) {
            i = i->prev;
            if (hold_notice_stands(k->now, i, cause_of(k->function, i)) == notified &&
                fleet_failing_empty(k->function->group, i->node->placed) == 0 && !plan_has(p, i)) {
                further_try(s, i);
            }
        }
    }
}

static void further_notify(struct further *s, const struct preemption_plan *p,
                           const struct namespace_state *n)
{
    for (size_t k = 0; k < p->count; k++) {
        victim_exclude(s->core, p->victims[k].instance, true);
    }
    further_choose(s, p, n, true);
    further_choose(s, p, n, false);
    for (size_t k = 0; k < s->count; k++) {
        victim_exclude(s->core, s->chosen[k], false);
    }
    for (size_t k = 0; k < p->count; k++) {
        victim_exclude(s->core, p->victims[k].instance, false);
    }
    effort_spend(&s->core->effort, s->looks);
}

void hold_shares_notify(struct core *c, const struct claimant *k, const struct preemption_plan *p)
{
    const struct namespace_state *space = nullptr;
    size_t count = 0;
    for (const struct victim *v = p->victims; v < p->victims + p->count; v++) {
        const enum hold_cause cause = cause_of(k->function, v->instance);
        const int64_t left_us = hold_shares_interrupt_us(k, v);
        /* No grace period begins while the plan has longer to wait for other work. */
        const int64_t wait_us =
            hold_notice_stands(k->now, v->instance, cause) ? v->ready_us : p->ready_us;
        if (left_us != PREEMPTION_NEVER && wait_us <= left_us) {
            hold_notice_give(c, k->now, v->instance, cause, STANDS_US);
            space = v->instance->function->space;
            count++;
        }
    }
    const size_t lacking = space != nullptr ? instances_lacking(k) : 0;
    if (lacking > 1) {
        struct further s = {.core = c, .claimant = k, .wanted = (lacking - 1) * count};
        further_notify(&s, p, space);
    }
}
