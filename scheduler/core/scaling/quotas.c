#include "scheduler/core/scaling/quotas.h"

#include "common/units.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/releases/release_runs.h"
#include "scheduler/state/settings.h"

#include <stdio.h>
#include <string.h>

enum {
    EVICTIONS_A_ROUND_MAX = 64,
    /* Parents may compute on the CPU that their children have borrowed for this long, and for this
     * part of the time. */
    TAKEN_BACK_MS_MAX = 1000,
    TAKEN_BACK_ONE_IN = 5,
};

/* scale: how many units of struct resources the setting's unit has. */
static const struct {
    const char *key;
    enum unit unit;
    int64_t scale;
} quotas[QUOTA_RESOURCES] = {
    [QUOTA_CPU] = {"cpu", UNIT_CPU, 1},
    [QUOTA_MEMORY] = {"memory", UNIT_BYTES, 1},
    [QUOTA_GPUS] = {"gpus", UNIT_COUNT, 1000},
};

int64_t quota_amount(struct resources r, enum quota_resource resource)
{
    return resource == QUOTA_CPU      ? r.cpu_millis
           : resource == QUOTA_MEMORY ? r.memory_bytes
                                      : r.gpu_millis;
}

/* ---- Settings ---- */

static bool setting_read(const struct catalog *k, const char *space, const char *word,
                         enum unit unit, uint64_t *out)
{
    char key[CATALOG_TEXT_BYTES_MAX];
    (void)snprintf(key, sizeof key, NAMESPACE_SETTINGS "%s.%s", space, word);
    const char *value = catalog_setting_find(k, key, nullptr);
    return value != nullptr && status_is_ok(unit_parse(unit, value, strlen(value), out, nullptr));
}

struct quota quota_read(const struct catalog *k, const char *space)
{
    struct quota q = {.weight = 1};
    uint64_t value;
    if (setting_read(k, space, "weight", UNIT_COUNT, &value) && value >= 1 &&
        value <= NAMESPACE_WEIGHT_MAX) {
        q.weight = (uint32_t)value;
    }
    for (enum quota_resource r = 0; r < QUOTA_RESOURCES; r++) {
        const bool set = setting_read(k, space, quotas[r].key, quotas[r].unit, &value) &&
                         value < (uint64_t)(QUOTA_NONE / quotas[r].scale);
        q.limits[r] = set ? (int64_t)value * quotas[r].scale : QUOTA_NONE;
    }
    return q;
}

void quotas_follow(struct core *c)
{
    for (struct namespace_state *n = c->namespaces; n != nullptr; n = n->hh.next) {
        n->quota = quota_read(&c->catalog, n->name.text);
        quota_watch(c, n);
    }
    const uint64_t ms = setting_duration_ms(catalog_setting_find(&c->catalog, RECLAIM_SETTING, ""));
    c->allocation.reclaim_after_us = ms <= RECLAIM_MS_MAX ? (int64_t)ms * 1000 : 0;
}

/* ---- Admission ---- */

/* The first quota that `held` exceeds, among the resources of which `request` has some. */
static enum quota_resource first_exceeded(const struct quota *q, struct resources held,
                                          struct resources request)
{
    enum quota_resource r = 0;
    while (r < QUOTA_RESOURCES &&
           (quota_amount(request, r) == 0 || quota_amount(held, r) <= q->limits[r])) {
        r++;
    }
    return r;
}

/* The part of the quota that was freed for another function, which has not started yet. That may
 * be waiting for a parent, which cannot finish without the first instance of f. */
static struct resources reserved_against(const struct function_state *f)
{
    const struct capacity_scope *s = &f->space->scope;
    const bool binds = s->granted && s->holder != f &&
                       s->holder->priority >= awaited_start_priority(f) &&
                       !scope_quota_admits(s, f);
    return binds ? function_request(s->holder) : (struct resources){};
}

static struct resources less_lent(struct resources r)
{
    r.cpu_millis -= r.lent_cpu_millis;
    r.lent_cpu_millis = 0;
    return r;
}

void quota_surge_set(struct core *c, struct function_state *f, struct resources surge)
{
    f->space->surge = resources_add(resources_add(f->space->surge, f->share.surge, -1), surge, 1);
    const bool ends = surge.instances < f->share.surge.instances;
    f->share.surge = surge;
    c->allocation.over_quota = c->allocation.over_quota || ends;
}

/* As the first instance of a rolling update does, that of a canary may exceed the quota. */
static bool may_surge(const struct function_state *f)
{
    return f->canary != nullptr && f->next == f->canary && revision_state_staying(f->canary) == 0 &&
           f->release->may_surge;
}

/* The extra instances of the other functions in f's namespace that have `calls` and are in a
 * rolling update. They may exceed the quota, so they must not keep out the first instance of f. */
static struct resources extra_of_callers(const struct function_state *f)
{
    struct resources extra = {};
    if (f->space->share.held[HOLDING_LEAVING].instances == 0) {
        return extra;
    }
    for (const struct function_state *g = f->space->functions; g != nullptr; g = g->space_next) {
        const bool updates = g->share.held[HOLDING_LEAVING].instances > 0 &&
                             g->share.held[HOLDING_STAYING].instances > 0;
        if (updates && g != f && headroom_applies(g)) {
            extra = resources_add(extra, function_request(g), 1);
        }
    }
    return extra;
}

enum quota_resource quota_exceeded(const struct function_state *f,
                                   const struct resources freed[HOLDINGS])
{
    const struct namespace_state *n = f->space;
    const struct resources request = function_request(f);
    /* CPU that is lent counts for a holder that nobody awaits, so to borrow it would undo the
     * grant. */
    const bool borrows = f->awaited.waits > 0 &&
                         (reserved_against(f).instances == 0 || n->scope.holder->awaited.waits > 0);
    struct resources after = resources_add(n->share.held[HOLDING_STAYING], reserved_against(f), 1);
    after = resources_add(resources_add(after, freed[HOLDING_STAYING], -1), request, 1);
    if (may_surge(f)) {
        after = resources_add(resources_add(after, n->surge, -1), request, -1);
    } else if (awaited_lacks_instance(f)) {
        after = resources_add(after, n->surge, -1); /* Canaries have left it no headroom. */
    }
    after = borrows ? less_lent(after) : after;
    const enum quota_resource lasting = first_exceeded(&n->quota, after, request);
    after = resources_add(after, n->share.held[HOLDING_LEAVING], 1);
    after = resources_add(after, freed[HOLDING_LEAVING], -1);
    after = borrows ? less_lent(after) : after;
    /* An extra instance would undo a grant, whose holder would then evict again. */
    if (f->hold == HOLD_NONE && f->share.held[HOLDING_LEAVING].instances > 0 && !may_surge(f) &&
        reserved_against(f).instances == 0) {
        after = resources_add(after, request, -1);
    }
    /* A victim may be one of those extra instances, and must not be subtracted twice. */
    if (awaited_lacks_instance(f) && freed[HOLDING_STAYING].instances == 0) {
        after = resources_add(after, extra_of_callers(f), -1);
    }
    return lasting != QUOTA_RESOURCES ? lasting : first_exceeded(&n->quota, after, request);
}

bool quota_is_full(const struct function_state *f)
{
    const struct resources request = function_request(f);
    const struct resources after = resources_add(f->space->share.held[HOLDING_STAYING], request, 1);
    return first_exceeded(&f->space->quota, after, request) != QUOTA_RESOURCES;
}

static const struct resources nothing[HOLDINGS];

bool quota_leaves_headroom(struct headroom_check *k)
{
    return !headroom_applies(k->function) || may_surge(k->function) || headroom_allows(k, nullptr);
}

bool quota_allows(const struct core *c, const struct function_state *f)
{
    return quota_exceeded(f, nothing) == QUOTA_RESOURCES &&
           quota_leaves_headroom(&(struct headroom_check){.core = c, .function = f});
}

bool quota_allows_more(const struct function_state *f, uint32_t count)
{
    const struct resources taken[HOLDINGS] = {
        [HOLDING_STAYING] = resources_add(nothing[0], function_request(f), -(int64_t)count)};
    return quota_exceeded(f, taken) == QUOTA_RESOURCES;
}

static void amount_format(enum quota_resource r, int64_t amount, char out[UNIT_STRING_BYTES])
{
    if (r == QUOTA_GPUS) {
        (void)snprintf(out, UNIT_STRING_BYTES, "%.10g", (double)amount / 1000);
    } else {
        unit_format(quotas[r].unit, (uint64_t)amount, out);
    }
}

/* False: one instance is within all quotas. */
static bool explain_too_large(const struct quota *q, const char *space, struct resources request,
                              char out[REASON_BYTES_MAX])
{
    const enum quota_resource r = first_exceeded(q, request, request);
    if (r == QUOTA_RESOURCES) {
        return false;
    }
    char limit[UNIT_STRING_BYTES], wanted[UNIT_STRING_BYTES];
    amount_format(r, q->limits[r], limit);
    amount_format(r, quota_amount(request, r), wanted);
    (void)snprintf(out, REASON_BYTES_MAX,
                   "the quota namespace.%s.%s is %s, and one instance requests %s", space,
                   quotas[r].key, limit, wanted);
    return true;
}

bool quota_explain(const struct core *c, const struct function_state *f, char out[REASON_BYTES_MAX])
{
    const struct namespace_state *n = f->space;
    if (explain_too_large(&n->quota, n->name.text, function_request(f), out)) {
        return true;
    }
    const enum quota_resource r = quota_exceeded(f, nothing);
    if (r == QUOTA_RESOURCES) {
        struct headroom_check k = {.core = c, .function = f};
        const bool named = !quota_leaves_headroom(&k) && k.lacking != nullptr;
        (void)snprintf(out, REASON_BYTES_MAX,
                       "the rest of the quota of namespace %s is left for %s, which it calls",
                       n->name.text, named ? k.lacking->name : "a function");
        return false;
    }
    const struct resources held = holdings_total(n->share.held);
    const bool reserved = quota_amount(reserved_against(f), r) > 0;
    char limit[UNIT_STRING_BYTES], used[UNIT_STRING_BYTES];
    amount_format(r, n->quota.limits[r], limit);
    amount_format(r, quota_amount(held, r), used);
    (void)snprintf(out, REASON_BYTES_MAX, "the quota namespace.%s.%s is %s, and %s is in use%s%s",
                   n->name.text, quotas[r].key, limit, used,
                   reserved ? "; more is reserved for " : "",
                   reserved ? n->scope.holder->name : "");
    return false;
}

struct status core_quota_check(const struct core *c, const struct function_spec *spec,
                               struct errmsg *msg)
{
    struct name space;
    char text[REASON_BYTES_MAX];
    qname_namespace(spec->name, &space);
    const struct quota q = quota_read(&c->catalog, space.text);
    return explain_too_large(&q, space.text, spec_request(spec), text)
               ? status_fail(msg, STATUS_INVALID, "%s could never start: %s", spec->name, text)
               : status_ok();
}

/* ---- A namespace above its quota ---- */

/* The quota that is exceeded, among the resources that `held` has. */
static enum quota_resource excess_of(const struct namespace_state *n, struct resources held)
{
    const struct resources used = resources_add(n->share.held[HOLDING_STAYING], n->surge, -1);
    return first_exceeded(&n->quota, less_lent(used), held);
}

bool quota_has_excess(const struct namespace_state *n)
{
    return excess_of(n, n->share.held[HOLDING_STAYING]) != QUOTA_RESOURCES;
}

void quota_watch(struct core *c, const struct namespace_state *n)
{
    c->allocation.over_quota = c->allocation.over_quota || quota_has_excess(n);
}

static int64_t above_min(const struct function_state *f)
{
    return f->share.held[HOLDING_STAYING].instances - f->bounds.min;
}

/* The function that ranks last among those that hold an exceeded resource. */
static struct function_state *last_function(const struct core *c, const struct namespace_state *n)
{
    struct function_state *last = nullptr;
    struct rank last_rank = {};
    for (struct function_state *f = n->functions; f != nullptr; f = f->space_next) {
        const struct resources held = f->share.held[HOLDING_STAYING];
        const enum quota_resource r = excess_of(n, held);
        if (r == QUOTA_RESOURCES) {
            continue;
        }
        const struct rank rank = fair_share_rank(c, f, resources_add(held, function_request(f), -1),
                                                 r == QUOTA_GPUS ? SHARE_GPU : SHARE_COMPUTE);
        const int order = last == nullptr ? 1 : rank_compare(rank, last_rank);
        if (order > 0 || (order == 0 && above_min(f) > above_min(last))) {
            last = f;
            last_rank = rank;
        }
    }
    return last;
}

static void evict_least_busy(struct core *c, struct core_time now, struct function_state *f)
{
    struct instance *least = nullptr;
    for (struct instance *i = f->instances; i != nullptr; i = i->next) {
        if (i->holding == HOLDING_STAYING &&
            (least == nullptr || i->inflight + i->foreign <= least->inflight + least->foreign)) {
            least = i;
        }
    }
    CHECK(least != nullptr);
    decisions_of(c, now, ABOUT(.function = f->name),
                 "an instance on %s is evicted: its namespace exceeds the quota of %s",
                 least->node->name,
                 quotas[excess_of(f->space, f->share.held[HOLDING_STAYING])].key);
    leaving_order(c, least, LEAVE_QUOTA, false);
}

/* Whether the namespace would be within its quota if all its parents were waiting. */
static bool is_taken_back(const struct namespace_state *n)
{
    struct resources used = less_lent(resources_add(n->share.held[HOLDING_STAYING], n->surge, -1));
    for (const struct function_state *f = n->functions; f != nullptr; f = f->space_next) {
        used.cpu_millis -=
            headroom_applies(f) ? less_lent(f->share.held[HOLDING_STAYING]).cpu_millis : 0;
    }
    return first_exceeded(&n->quota, used, n->share.held[HOLDING_STAYING]) == QUOTA_RESOURCES;
}

/* A parent runs for a moment between two waits. An eviction then would make each wait begin with a
 * cold start of the child. */
static bool excess_is_brief(struct namespace_state *n, struct core_time now, uint64_t round_us)
{
    const uint64_t limit_us = now.mono_us + UINT64_C(1000) * TAKEN_BACK_MS_MAX * TAKEN_BACK_ONE_IN;
    const uint64_t from_us = n->repaid_us > now.mono_us ? n->repaid_us : now.mono_us;
    if (from_us >= limit_us || !is_taken_back(n)) {
        return false;
    }
    n->repaid_us = from_us + round_us * TAKEN_BACK_ONE_IN;
    return true;
}

void quotas_enforce(struct core *c, struct core_time now)
{
    const uint64_t round_us = now.mono_us - c->allocation.enforced_us;
    c->allocation.enforced_us = now.mono_us;
    if (!c->allocation.over_quota || !core_settled(c, now)) {
        return;
    }
    uint32_t left = EVICTIONS_A_ROUND_MAX;
    bool puts_off = false;
    for (struct namespace_state *n = c->namespaces; n != nullptr; n = n->hh.next) {
        if (quota_has_excess(n) && excess_is_brief(n, now, round_us)) {
            puts_off = true;
            continue;
        }
        for (; left > 0 && quota_has_excess(n); left--) {
            evict_least_busy(c, now, last_function(c, n));
        }
    }
    c->allocation.over_quota = left == 0 || puts_off;
}
