#include "scheduler/core/scaling/fair_share.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/node_gpus.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/claim_queue.h"
#include "scheduler/placement/min_max.h"

#include <stdlib.h>
#include <string.h>

struct resources spec_request(const struct function_spec *spec)
{
    return (struct resources){.cpu_millis = spec->cpu_millis,
                              .memory_bytes = resources_bytes(spec->memory_bytes),
                              .gpu_millis = gpu_millis_of(spec->gpu_count, spec->gpu_share_millis),
                              .instances = 1};
}

struct resources revision_request(const struct revision_state *s)
{
    struct resources r = spec_request(&s->revision->spec);
    r.memory_bytes = resources_bytes(revision_state_memory(s));
    return r;
}

struct resources function_request(const struct function_state *f)
{
    return f->current == nullptr ? (struct resources){} : revision_request(f->next);
}

struct resources instance_resources(const struct instance *i)
{
    return (struct resources){.cpu_millis = i->cpu_millis,
                              .memory_bytes = resources_bytes(i->memory_bytes),
                              .gpu_millis = i->gpu_millis,
                              .instances = 1,
                              .idle_cpu_millis = i->cpu_released ? i->cpu_millis : 0,
                              .lent_cpu_millis = i->cpu_lent ? i->cpu_millis : 0};
}

struct resources holdings_total(const struct resources held[HOLDINGS])
{
    return resources_add(held[HOLDING_STAYING], held[HOLDING_LEAVING], 1);
}

/* ---- Shares ---- */

/* In thousandths of a GPU, or of a CPU with the memory that the cluster has for it. Memory is
 * rounded for each instance, so that equal instances add equal shares. */
static int64_t share_of(const struct core *c, struct resources r, enum share_kind kind)
{
    if (kind == SHARE_GPU) {
        return smaller(r.gpu_millis, SHARE_MAX);
    }
    const int64_t ratio = c->shares.bytes_per_cpu_milli;
    const int64_t count = r.instances > 1 ? r.instances : 1;
    const int64_t memory = ratio == 0 ? 0 : r.memory_bytes / count / ratio * count;
    return smaller(larger(memory, resources_cpu_reserved(r)), SHARE_MAX);
}

/* How many instances come before any function's surplus. */
static int64_t base_count(const struct function_state *f)
{
    return f->bounds.min == 0 ? 1 : f->bounds.min;
}

/* Namespaces compete only for the nodes that are not reserved. */
static struct resources on_common_nodes(const struct function_state *f, struct resources r)
{
    r = resources_add(r, f->share.on_own_nodes, -1);
    const bool none = r.instances <= 0 || r.memory_bytes < 0 || r.gpu_millis < 0;
    return none && f->share.on_own_nodes.instances > 0 ? (struct resources){} : r;
}

static struct share_parts parts_of(const struct core *c, const struct function_state *f,
                                   enum share_kind kind)
{
    const struct resources all = on_common_nodes(f, holdings_total(f->share.held));
    const int64_t held = share_of(c, all, kind);
    const int64_t one = share_of(c, function_request(f), kind);
    const int64_t base = smaller(held, one * base_count(f));
    if (held == 0) {
        return (struct share_parts){};
    }
    /* An earlier revision's instances may be far larger. They must not count as millions. */
    int64_t step = one > 0 ? one : 1;
    while (all.instances > 0 && (held - base) / step > 2 * all.instances) {
        step *= 2;
    }
    return (struct share_parts){
        .first = smaller(held, one), .base = base, .surplus = held - base, .step = step};
}

static void parts_set(struct function_state *f, enum share_kind kind, struct share_parts parts)
{
    struct share_sums **sums = &f->space->share.sums[f->share.priority][kind];
    if (*sums == nullptr && parts.base + parts.surplus > 0) {
        *sums = mem_must(mem_zalloc(1, sizeof **sums));
    }
    if (*sums != nullptr) {
        share_sums_change(*sums, f->share.parts[kind], parts);
    }
    f->share.parts[kind] = parts;
}

static void parts_update(const struct core *c, struct function_state *f)
{
    for (enum share_kind kind = 0; kind < SHARE_KINDS && f->share.priority != f->priority; kind++) {
        parts_set(f, kind, (struct share_parts){});
    }
    f->share.priority = f->priority;
    for (enum share_kind kind = 0; kind < SHARE_KINDS; kind++) {
        parts_set(f, kind, parts_of(c, f, kind));
    }
}

void fair_share_follow(struct core *c, struct function_state *f)
{
    struct function_share *s = &f->share;
    if (s->prev != nullptr) {
        DL_DELETE2(c->shares.holders[s->priority], f, share.prev, share.next);
        s->prev = nullptr;
    }
    parts_update(c, f);
    if (holdings_total(s->held).instances > 0) {
        DL_APPEND2(c->shares.holders[s->priority], f, share.prev, share.next);
    }
}

static enum holding holding_of(const struct instance *i)
{
    if (i->state == INSTANCE_STOPPING || i->state == INSTANCE_ENDED || i->node->silent) {
        return HOLDING_NONE;
    }
    return instance_is_leaving(i) ? HOLDING_LEAVING : HOLDING_STAYING;
}

static void holdings_add(struct resources held[HOLDINGS], const struct instance *i, int64_t times)
{
    if (i->holding != HOLDING_NONE) {
        held[i->holding] = resources_add(held[i->holding], instance_resources(i), times);
    }
}

struct resource_seconds fair_share_used(const struct core *c, const struct namespace_share *s)
{
    const struct resources held = holdings_total(s->held);
    const uint64_t from_us =
        s->used.until_us > c->usage_since_us ? s->used.until_us : c->usage_since_us;
    const double seconds = c->round_us > from_us ? (double)(c->round_us - from_us) / 1e6 : 0;
    return (struct resource_seconds){
        .cpu_millis = s->used.cpu_millis + (double)held.cpu_millis * seconds,
        .memory_bytes = s->used.memory_bytes + (double)held.memory_bytes * seconds,
        .gpu_millis = s->used.gpu_millis + (double)held.gpu_millis * seconds,
        .until_us = c->round_us};
}

static void function_account(const struct instance *i, int64_t times)
{
    struct function_share *s = &i->function->share;
    holdings_add(s->held, i, times);
    s->on_own_nodes = resources_add(s->on_own_nodes, instance_resources(i), times * i->on_own_node);
}

static void account(const struct core *c, const struct instance *i, int64_t times)
{
    struct namespace_share *s = &i->function->space->share;
    s->used = fair_share_used(c, s);
    holdings_add(s->held, i, times);
    function_account(i, times);
}

void fair_share_count(struct core *c, struct instance *i)
{
    struct function_state *f = i->function;
    const enum holding holding = holding_of(i);
    const bool own =
        holding != HOLDING_NONE && strcmp(i->node->reserved_for.text, f->space->name.text) == 0;
    if (holding == i->holding && own == i->on_own_node) {
        return;
    }
    account(c, i, -1);
    i->holding = holding;
    i->on_own_node = own;
    account(c, i, 1);
    fair_share_follow(c, f);
    claim_holdings_changed(c, i);
}

void fair_share_release_cpu(const struct core *c, struct instance *i, bool released)
{
    struct function_state *f = i->function;
    account(c, i, -1);
    i->cpu_released = released;
    i->cpu_lent = released && i->waiting > 0;
    account(c, i, 1);
    parts_update(c, f);
}

void fair_share_set_memory(const struct core *c, struct instance *i, uint64_t memory_bytes)
{
    struct function_state *f = i->function;
    account(c, i, -1);
    i->memory_bytes = memory_bytes;
    account(c, i, 1);
    parts_update(c, f);
}

void fair_share_exclude(const struct core *c, const struct instance *i, bool gone)
{
    function_account(i, gone ? -1 : 1);
    if (i->spent) { /* hold_shares.c judges by the namespace's total. */
        holdings_add(i->function->space->share.held, i, gone ? -1 : 1);
    }
    parts_update(c, i->function);
}

void fair_share_rescale(struct core *c)
{
    const struct fleet_totals all = fleet_totals(c->fleet);
    if (all.cpu_millis == 0) {
        return;
    }
    const int64_t ratio = larger(resources_bytes(all.memory_bytes / all.cpu_millis), 1);
    /* A small change is not worth a pass over all functions. */
    if (llabs(ratio - c->shares.bytes_per_cpu_milli) > ratio / 10) {
        c->shares.bytes_per_cpu_milli = ratio;
        for (struct function_state *f = c->functions; f != nullptr; f = function_state_next(f)) {
            parts_update(c, f);
        }
    }
}

/* ---- Ranks ---- */

static int64_t level_of(const struct core *c, const struct function_state *f, struct resources r,
                        enum share_kind kind)
{
    const int64_t level =
        share_of(c, r, kind) - (base_count(f) - 1) * share_of(c, function_request(f), kind);
    return r.instances < base_count(f) ? 0 : level > 0 ? level : 1;
}

/* The namespace is charged only for what comes before this instance. So a small function does not
 * pay for a backlog beside it, and splitting a backlog into several functions gains nothing. In CPU
 * and memory, first instances fill evenly too, so that a small one does not pay for a large one. */
struct rank fair_share_rank(const struct core *c, const struct function_state *f,
                            struct resources before, enum share_kind kind)
{
    const struct share_sums *sums = f->space->share.sums[f->priority][kind];
    const struct share_parts own = f->share.parts[kind];
    const struct resources common = on_common_nodes(f, before);
    const int64_t level = level_of(c, f, common, kind);
    int64_t total = share_of(c, common, kind);
    if (sums != nullptr && common.instances == 0) {
        const int64_t size = kind == SHARE_GPU ? SHARE_MAX : share_of(c, function_request(f), kind);
        total += share_tree_filled(&sums->first, size, own.first);
    } else if (sums != nullptr) {
        total += sums->base - own.base;
        total += share_levels_through(&sums->surplus, level) - share_parts_through(own, level);
    }
    return (struct rank){.priority = f->priority,
                         .space = f->space,
                         .function_share = level_of(c, f, before, kind),
                         .namespace_share = (double)total / f->space->quota.weight};
}

/* A replacement ranks as the instance that it replaces. The old instances of a rolling update count
 * only once the new revision has started, so that its first instance comes early. */
struct rank fair_share_rank_next(const struct core *c, const struct function_state *f,
                                 enum share_kind kind)
{
    const bool old_count = f->handover.old_serves && !rollout_is_unproven(f);
    const struct resources held =
        old_count ? holdings_total(f->share.held) : f->share.held[HOLDING_STAYING];
    return fair_share_rank(c, f, resources_add(held, function_request(f), f->claim.granted), kind);
}

struct rank fair_share_rank_of(const struct core *c, const struct instance *i, enum share_kind kind)
{
    const struct function_state *f = i->function;
    return fair_share_rank(
        c, f, resources_add(f->share.held[i->holding], instance_resources(i), -1), kind);
}

int rank_compare(struct rank a, struct rank b)
{
    if (a.priority != b.priority) {
        return a.priority < b.priority ? 1 : -1;
    }
    if (a.space == b.space) {
        return (a.function_share > b.function_share) - (a.function_share < b.function_share);
    }
    return (a.namespace_share > b.namespace_share) - (a.namespace_share < b.namespace_share);
}

bool fair_share_precedes(const struct core *c, const struct function_state *f,
                         const struct function_state *g)
{
    if (f->priority == g->priority && claim_restores_minimum(f) != claim_restores_minimum(g)) {
        return claim_restores_minimum(f);
    }
    const bool gpus = function_request(f).gpu_millis > 0 && function_request(g).gpu_millis > 0;
    const enum share_kind kind = gpus ? SHARE_GPU : SHARE_COMPUTE;
    const int order =
        rank_compare(fair_share_rank_next(c, f, kind), fair_share_rank_next(c, g, kind));
    return order != 0 ? order < 0 : f->claim.since_us != 0 && f->claim.since_us < g->claim.since_us;
}

/* ---- Invariants ---- */

static void check_function(const struct core *c, const struct function_state *f,
                           struct resources total[HOLDINGS])
{
    struct resources held[HOLDINGS] = {};
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        CHECK(i->holding == holding_of(i));
        holdings_add(held, i, 1);
        holdings_add(total, i, 1);
    }
    CHECK(memcmp(held, f->share.held, sizeof held) == 0);
    CHECK((f->share.prev != nullptr) == (holdings_total(held).instances > 0));
    CHECK_IMPLIES(f->share.prev != nullptr, f->share.priority == f->priority);
    for (enum share_kind kind = 0; kind < SHARE_KINDS; kind++) {
        const struct share_parts parts = parts_of(c, f, kind);
        CHECK(memcmp(&parts, &f->share.parts[kind], sizeof parts) == 0);
    }
}

/* The surplus is recounted in full, and up to the level of the first function. */
static void check_sums(const struct namespace_state *n, uint32_t priority, enum share_kind kind)
{
    const struct share_sums *kept = n->share.sums[priority][kind];
    if (kept == nullptr) {
        return;
    }
    const int64_t level = n->functions == nullptr ? 0 : n->functions->share.parts[kind].surplus;
    struct share_sums sums = {};
    int64_t surplus = 0, through = 0;
    for (const struct function_state *f = n->functions; f != nullptr; f = f->space_next) {
        const struct share_parts parts = f->share.parts[kind];
        if (f->share.priority == priority) {
            share_sums_change(&sums, (struct share_parts){},
                              (struct share_parts){.first = parts.first, .base = parts.base});
            surplus += parts.surplus;
            through += share_parts_through(parts, level);
        }
    }
    CHECK(sums.base == kept->base && memcmp(&sums.first, &kept->first, sizeof sums.first) == 0);
    CHECK(surplus == share_levels_through(&kept->surplus, 2 * SHARE_MAX));
    CHECK(through == share_levels_through(&kept->surplus, level));
}

void fair_share_check(const struct core *c)
{
    for (const struct namespace_state *n = c->namespaces; n != nullptr; n = n->hh.next) {
        struct resources total[HOLDINGS] = {};
        for (const struct function_state *f = n->functions; f != nullptr; f = f->space_next) {
            check_function(c, f, total);
        }
        CHECK(memcmp(total, n->share.held, sizeof total) == 0);
        for (uint32_t priority = 0; priority <= MANIFEST_PRIORITY_MAX; priority++) {
            check_sums(n, priority, SHARE_COMPUTE);
            check_sums(n, priority, SHARE_GPU);
        }
    }
}
