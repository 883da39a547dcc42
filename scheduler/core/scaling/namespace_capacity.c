#include "scheduler/core/scaling/namespace_capacity.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"

#include <stdcountof.h>

static bool is_active(const struct namespace_state *n)
{
    const struct function_state *f = n == nullptr ? nullptr : n->functions;
    while (f != nullptr && f->instances == nullptr && !claim_is_open(f)) {
        f = f->space_next;
    }
    return f != nullptr;
}

uint64_t namespace_active_weight(const struct core *c)
{
    uint64_t sum = 0;
    for (const struct namespace_state *n = c->namespaces; n != nullptr; n = n->hh.next) {
        sum += is_active(n) ? n->quota.weight : 0;
    }
    return sum;
}

static uint64_t milli_of(uint64_t part, uint64_t all)
{
    return all == 0 ? 0 : (uint64_t)(((unsigned __int128)part * 1000 + all / 2) / all);
}

static uint64_t limit_of(const struct quota *q, enum quota_resource r)
{
    return q->limits[r] == QUOTA_NONE ? CAPACITY_NO_QUOTA : (uint64_t)q->limits[r];
}

/* n may be NULL. */
static struct namespace_capacity describe(const struct core *c, const char *space,
                                          const struct namespace_state *n, uint64_t weights)
{
    const struct quota q = quota_read(&c->catalog, space);
    const struct resources held =
        n == nullptr ? (struct resources){} : holdings_total(n->share.held);
    const struct fleet_totals all = fleet_totals(c->fleet);
    struct namespace_capacity out = {
        .name = space,
        .weight = q.weight,
        .fair_share_milli = milli_of(q.weight, weights + (is_active(n) ? 0 : q.weight)),
        .cpu_millis = (uint64_t)held.cpu_millis,
        .memory_bytes = (uint64_t)held.memory_bytes,
        .gpu_millis = (uint64_t)held.gpu_millis,
        .cpu_quota_millis = limit_of(&q, QUOTA_CPU),
        .memory_quota_bytes = limit_of(&q, QUOTA_MEMORY),
        .gpu_quota_millis = limit_of(&q, QUOTA_GPUS)};
    if (n != nullptr) {
        const struct resource_seconds used = fair_share_used(c, &n->share);
        out.cpu_milli_seconds = used.cpu_millis;
        out.memory_byte_seconds = used.memory_bytes;
        out.gpu_milli_seconds = used.gpu_millis;
    }
    const uint64_t shares[] = {milli_of((uint64_t)resources_cpu_reserved(held), all.cpu_millis),
                               milli_of(out.memory_bytes, all.memory_bytes),
                               milli_of(out.gpu_millis, all.gpus * 1000)};
    for (size_t k = 0; k < countof(shares); k++) {
        out.share_milli = shares[k] > out.share_milli ? shares[k] : out.share_milli;
    }
    return out;
}

struct namespace_capacity namespace_capacity_among(const struct core *c, const char *space,
                                                   uint64_t active_weight)
{
    const struct namespace_state *n;
    HASH_FIND_STR(c->namespaces, space, n);
    return describe(c, space, n, active_weight);
}

struct namespace_capacity namespace_capacity_of(const struct core *c, const char *space)
{
    return namespace_capacity_among(c, space, namespace_active_weight(c));
}

struct status namespace_capacity_each(const struct core *c,
                                      struct status (*fn)(void *data,
                                                          const struct namespace_capacity *n),
                                      void *data)
{
    const uint64_t weights = namespace_active_weight(c);
    const struct namespace_state *n = c->leader ? c->namespaces : nullptr;
    for (; n != nullptr; n = n->hh.next) {
        if (n->functions != nullptr) {
            const struct namespace_capacity capacity = describe(c, n->name.text, n, weights);
            TRY(fn(data, &capacity));
        }
    }
    return status_ok();
}
