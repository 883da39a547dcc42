#include "scheduler/core/scaling/surplus.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"

#include <stdcountof.h>
#include <stdlib.h>

/* A minimum stays spread over at most so many nodes or label values. */
enum { DOMAINS_MAX = 64 };

struct surplus_member {
    struct instance *instance;
    struct fleet_standing standing;
    uint32_t crowd; /* how many instances of its domain stay rather than it */
};

static bool is_staying(const struct instance *i)
{
    return i->counted == INSTANCE_READY && !instance_is_leaving(i) &&
           i->side != i->function->canary;
}

static struct fleet_standing standing_of(const struct instance *i)
{
    return fleet_standing_of(i->function->group, i->node->placed);
}

static int larger_first(uint64_t a, uint64_t b)
{
    return (a < b) - (a > b);
}

static int by_stop(const void *left, const void *right)
{
    const struct surplus_member *a = left, *b = right;
    const struct instance *x = a->instance, *y = b->instance;
    const int keys[] = {
        larger_first(a->standing.missed, b->standing.missed),
        larger_first(a->crowd, b->crowd),
        x->function->current->spec.web_affinity ? larger_first(x->sequence, y->sequence) : 0,
        larger_first(y->inflight + y->foreign, x->inflight + x->foreign),
    };
    for (size_t k = 0; k < countof(keys); k++) {
        if (keys[k] != 0) {
            return keys[k];
        }
    }
    return larger_first(y->sequence, x->sequence);
}

static int by_domain(const void *left, const void *right)
{
    const struct surplus_member *a = left, *b = right;
    const int order = larger_first(a->standing.domain, b->standing.domain);
    return order != 0 ? order : by_stop(right, left);
}

struct instance **surplus_order(const struct function_state *f)
{
    struct surplus_member *all = mem_must(mem_zalloc(f->instances_count + 1, sizeof *all));
    struct instance **order = mem_must(mem_zalloc(f->instances_count + 1, sizeof(void *)));
    size_t count = 0;
    for (struct instance *i = f->instances; i != nullptr; i = i->next) {
        if (is_staying(i)) {
            all[count++] = (struct surplus_member){.instance = i, .standing = standing_of(i)};
        }
    }
    qsort(all, count, sizeof *all, by_domain);
    for (size_t k = 1; k < count; k++) {
        const uint64_t domain = all[k].standing.domain;
        all[k].crowd =
            domain != 0 && domain == all[k - 1].standing.domain ? all[k - 1].crowd + 1 : 0;
    }
    qsort(all, count, sizeof *all, by_stop);
    for (size_t k = 0; k < count; k++) {
        order[k] = all[k].instance;
    }
    mem_free(all);
    return order;
}

bool surplus_spares(struct instance *i)
{
    const struct function_state *f = i->function;
    if (f->bounds.min < 2 || !is_staying(i)) {
        return false;
    }
    const struct fleet_standing own = standing_of(i);
    uint64_t domains[DOMAINS_MAX];
    size_t count = 0;
    struct instance *crowded = nullptr;
    for (struct instance *k = own.domain != 0 ? f->instances : nullptr; k != nullptr; k = k->next) {
        if (k == i || !is_staying(k)) {
            continue;
        }
        const struct fleet_standing other = standing_of(k);
        size_t at = 0;
        while (at < count && domains[at] != other.domain) {
            at++;
        }
        if (other.domain == own.domain || at + 1 >= f->bounds.min || at == DOMAINS_MAX) {
            return false;
        }
        if (at == count) {
            domains[count++] = other.domain;
        } else if (other.missed >= own.missed && (crowded == nullptr || k->needed)) {
            crowded = k;
        }
    }
    if (crowded != nullptr) {
        balance_exchange(crowded, i);
    }
    return crowded != nullptr;
}
