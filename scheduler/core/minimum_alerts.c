/* A quota does not choose the node on which it stops instances. So the suggested quota is just
 * below the least that the namespace needs to go on blocking all of the nodes that it blocks now.
 * Whichever instances remain, one of those nodes then fits the waiting function. */
#include "scheduler/core/minimum_alerts.h"

#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/query/blockers.h"
#include "scheduler/core/query/capacity_texts.h"
#include "scheduler/placement/min_max.h"

enum {
    NAMED_MAX = 3,
    PASS_STEPS = 4096, /* nodes and instances that a pass examines, on average */
};

static const uint32_t checks[QUOTA_RESOURCES] = {
    [QUOTA_CPU] = 1u << FLEET_CHECK_CPU,
    [QUOTA_MEMORY] = 1u << FLEET_CHECK_MEMORY,
    [QUOTA_GPUS] = 1u << FLEET_CHECK_GPU,
};

struct minimum_finding {
    bool passes;                         /* some node will be free without a quota */
    const struct namespace_state *space; /* that holds most for its weight */
    enum quota_resource resource;        /* of its quota */
    int64_t blocking;                    /* the least of that with which it blocks its nodes */
    int64_t partial;                     /* what it has on nodes that others block too */
    struct resources reserved;           /* what the waiting namespace holds on its own nodes */
    uint32_t count;
    struct line names;
};

/* One node, on which the function fails `failing` without the first `from` instances. */
struct blocked {
    struct blockers list;
    size_t from;
    uint32_t failing;
};

static int64_t amount_of(const struct victim *v, enum quota_resource r)
{
    return quota_amount(instance_resources(v->instance), r);
}

/* Moves the namespace's minimums to b->from, or those of all other namespaces for NULL. Returns
 * where they end. */
static size_t minimums_gather(struct blocked *b, const struct namespace_state *space)
{
    size_t end = b->from;
    for (size_t at = b->from; at < b->list.count; at++) {
        const struct victim v = b->list.all[at];
        const struct namespace_state *own = v.instance->function->space;
        if (v.verdict.rule == KEEP_LAST_MINIMUM &&
            (space != nullptr ? own == space : own != b->list.function->space)) {
            b->list.all[at] = b->list.all[end];
            b->list.all[end++] = v;
        }
    }
    return end;
}

/* Visits the nodes that would fit the function without the minimums of other namespaces. */
static void blocked_each(const struct claimant *k, struct minimum_finding *found,
                         void (*visit)(struct minimum_finding *found, struct blocked *b))
{
    for (const struct node *n = k->core->nodes; n != nullptr && !found->passes; n = n->hh.next) {
        if (fleet_failing_empty(k->function->group, n->placed) != 0) {
            continue;
        }
        struct blocked b = {.from = 0};
        blockers_open(&b.list, k, n);
        while (b.from < b.list.count && blocker_firmness(&b.list.all[b.from]) <= FIRM_FOR_NOW) {
            b.from++;
        }
        b.failing = blockers_failing(&b.list, b.from);
        found->passes = b.failing == 0;
        if (!found->passes && blockers_failing(&b.list, minimums_gather(&b, nullptr)) == 0) {
            visit(found, &b);
        }
        blockers_close(&b.list);
    }
}

/* ---- Which namespace ---- */

static double share_of(const struct namespace_state *n, enum quota_resource r)
{
    return (double)quota_amount(n->share.held[HOLDING_STAYING], r) / n->quota.weight;
}

static void namespace_choose(struct minimum_finding *found, struct blocked *b)
{
    if (found->space == nullptr) {
        found->resource = (b->failing & checks[QUOTA_GPUS]) != 0 ? QUOTA_GPUS
                          : b->failing == checks[QUOTA_CPU]      ? QUOTA_CPU
                                                                 : QUOTA_MEMORY;
    }
    const enum quota_resource r = found->resource;
    const struct namespace_state *own = b->list.function->space;
    const double own_share =
        share_of(own, r) - (double)quota_amount(found->reserved, r) / own->quota.weight;
    for (size_t at = minimums_gather(b, nullptr); at-- > b->from;) {
        const struct namespace_state *n = b->list.all[at].instance->function->space;
        const double most = found->space != nullptr ? share_of(found->space, r) : own_share;
        if (amount_of(&b->list.all[at], r) > 0 && share_of(n, r) > most) {
            found->space = n;
        }
    }
}

/* ---- Which quota ---- */

/* A share of a GPU can block the whole device. */
static int64_t blocked_by(int64_t amount, enum quota_resource r)
{
    return r == QUOTA_GPUS ? (amount + 999) / 1000 * 1000 : amount;
}

/* A lower bound for the amount of r with which instances before `end` leave too little of
 * `lacking`. */
static int64_t least_blocking(const struct blocked *b, size_t end, enum quota_resource lacking,
                              enum quota_resource r)
{
    const struct node *n = b->list.node;
    const struct resources size = {.cpu_millis = n->cpu_millis,
                                   .memory_bytes = resources_bytes(n->memory_bytes),
                                   .gpu_millis = (int64_t)fleet_node_gpus(n->placed) * 1000};
    int64_t spare = quota_amount(size, lacking) -
                    blocked_by(quota_amount(function_request(b->list.function), lacking), lacking);
    int64_t largest = 0, sum = 0, smallest = INT64_MAX;
    bool exact = lacking == r;
    for (size_t at = b->from; at < b->list.count; at++) {
        const struct victim *v = &b->list.all[at];
        const int64_t amount = blocked_by(amount_of(v, lacking), lacking);
        if (at >= end) {
            spare -= amount;
        } else if (amount > 0) {
            sum += amount;
            largest = amount > largest ? amount : largest;
            smallest = smaller(smallest, amount_of(v, r));
            exact = exact && amount == amount_of(v, r);
        }
    }
    if (spare < 0 || sum <= spare || largest == 0) { /* Sums do not explain it, so one may block. */
        return largest > 0 ? smallest : 0;
    }
    const int64_t by_count = (spare / largest + 1) * smallest;
    return exact && by_count <= spare ? blocked_by(spare + 1, r) : by_count;
}

static void quota_add(struct minimum_finding *found, struct blocked *b)
{
    const size_t end = minimums_gather(b, found->space);
    const uint32_t sizes = checks[QUOTA_CPU] | checks[QUOTA_MEMORY] | checks[QUOTA_GPUS];
    int64_t sum = 0, smallest = INT64_MAX;
    for (const struct victim *v = b->list.all + b->from; v < b->list.all + end; v++) {
        const int64_t amount = amount_of(v, found->resource);
        sum += amount;
        smallest = smaller(smallest, amount);
        if (amount > 0 && found->count++ < NAMED_MAX) {
            line_say(&found->names, "%s%s", found->count > 1 ? ", " : "",
                     v->instance->function->name);
        }
    }
    found->partial += sum;
    if (blockers_failing(&b->list, end) != 0) {
        return;
    }
    int64_t least = (b->failing & ~sizes) != 0 ? smallest : sum;
    for (enum quota_resource r = 0; r < QUOTA_RESOURCES; r++) {
        if ((b->failing & checks[r]) != 0) {
            least = smaller(least, least_blocking(b, end, r, found->resource));
        }
    }
    found->blocking += least;
}

/* ---- The alert ---- */

static void examine(struct core *c, struct core_time now, const struct function_state *f)
{
    const struct claimant k = claimant_of(c, now, f);
    struct minimum_finding found = {.space = nullptr};
    const struct function_state *g = c->reservations != nullptr ? f->space->functions : nullptr;
    for (; g != nullptr; g = g->space_next) {
        found.reserved = resources_add(found.reserved, g->share.on_own_nodes, 1);
    }
    blocked_each(&k, &found, namespace_choose);
    if (found.passes || found.space == nullptr) {
        return;
    }
    blocked_each(&k, &found, quota_add);
    if (found.count > NAMED_MAX) {
        line_say(&found.names, " and %u more", found.count - NAMED_MAX);
    }
    const bool suffices = found.blocking > 0;
    struct line command = {.text = ""};
    const int64_t quota = (suffices ? found.blocking : found.partial) - 1;
    line_quota_command(&command, found.space, found.resource, quota, false);
    /* A quota also counts instances on nodes that the waiting function cannot use. */
    const int64_t held = quota_amount(found.space->share.held[HOLDING_STAYING], found.resource);
    const int64_t kept = found.resource == QUOTA_GPUS ? quota / 1000 * 1000 : quota;
    const struct alert_found alert = {.kind = ALERT_MINIMUMS_BLOCK,
                                      .object = f->name,
                                      .since_us = f->pending_us,
                                      .count = found.count,
                                      .command = command.text};
    alert_raise(c, now, &alert,
                "it is kept out by the scaling.min of %s; the quota stops %s; it allows %d%% of "
                "that namespace's current use",
                found.names.text,
                suffices
                    ? "enough instances of that namespace"
                    : "only part of what is in the way, and this alert then names the next quota",
                held > kept ? (int)(100.0 * (double)kept / (double)held) : 100);
}

static bool is_kept_out(struct core_time now, const struct function_state *f)
{
    const int64_t held = holdings_total(f->share.held).instances;
    return allocation_is_short(f) && !f->obstacles.never && !f->obstacles.quota &&
           f->claim.target == nullptr && f->claim.granted == 0 &&
           (held == 0 || held < f->bounds.min) &&
           alert_has_lasted(ALERT_MINIMUMS_BLOCK, f->pending_us, now);
}

void minimum_alerts_raise(struct core *c, struct core_time now, const struct function_state *f)
{
    const uint64_t turn = c->alerts.pass + f->hh.hashv;
    while (f != nullptr && !is_kept_out(now, f)) {
        f = function_holds_next(f);
    }
    if (f == nullptr || HASH_COUNT(c->namespaces) < 2) {
        return;
    }
    /* In a large cluster the waiting functions take turns, and keep their alerts in between. */
    const uint64_t steps = (uint64_t)HASH_COUNT(c->instances) + HASH_COUNT(c->nodes);
    struct alert *known = alert_find(&c->alerts, ALERT_MINIMUMS_BLOCK, f->name);
    if (turn % (1 + steps * c->allocation.waiting / PASS_STEPS) == 0) {
        examine(c, now, f);
    } else if (known != nullptr) {
        known->pass = c->alerts.pass;
    }
}
