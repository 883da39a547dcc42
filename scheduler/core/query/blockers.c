#include "scheduler/core/query/blockers.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/preemption_plan.h"

#include <stdlib.h>

enum firmness blocker_firmness(const struct victim *v)
{
    static const enum firmness lasting[PREEMPTION_RULES] = {
        [KEEP_WITHIN_SHARE] = FIRM_SHARE,
        [KEEP_MINIMUM] = FIRM_MINIMUM,
        [KEEP_LAST_MINIMUM] = FIRM_MINIMUM,
        [KEEP_HIGHER_PRIORITY] = FIRM_PRIORITY,
        [KEEP_OWN] = FIRM_OWN,
    };
    const enum firmness firmness = lasting[v->verdict.rule];
    return firmness == FIRM_NOT && v->ready_us == PREEMPTION_NEVER ? FIRM_FOR_NOW : firmness;
}

static int by_firmness(const void *a, const void *b)
{
    const int order = (int)blocker_firmness(a) - (int)blocker_firmness(b);
    return order != 0 ? order : victim_compare(a, b);
}

static void add(struct blockers *b, const struct claimant *k, struct instance *i)
{
    b->all[b->count] = victim_assess(k, i);
    if (b->all[b->count++].ready_us != PREEMPTION_NEVER) {
        victim_exclude(k->core, i, true);
    }
}

void blockers_open(struct blockers *b, const struct claimant *k, const struct node *n)
{
    const struct namespace_state *space = k->function->space;
    const size_t size = preemption_plan_size(n != nullptr ? &n->scope : &space->scope) + 1;
    *b = (struct blockers){.function = k->function,
                           .node = n,
                           .all = mem_must(mem_alloc(size * sizeof(struct victim))),
                           .holds = mem_must(mem_alloc(size * sizeof(struct fleet_hold *)))};
    for (struct instance *i = n != nullptr ? n->instances : nullptr; i != nullptr;
         i = i->node_next) {
        add(b, k, i);
    }
    for (const struct function_state *g = n == nullptr ? space->functions : nullptr; g != nullptr;
         g = g->space_next) {
        for (struct instance *i = g->instances; i != nullptr; i = i->next) {
            if (i->holding != HOLDING_NONE) {
                add(b, k, i);
            }
        }
    }
    for (const struct victim *v = b->all; v < b->all + b->count; v++) {
        if (v->ready_us != PREEMPTION_NEVER) {
            victim_exclude(k->core, v->instance, false);
        }
    }
    qsort(b->all, b->count, sizeof *b->all, by_firmness);
}

void blockers_close(struct blockers *b)
{
    mem_free(b->all);
    mem_free(b->holds);
    *b = (struct blockers){};
}

uint32_t blockers_failing(const struct blockers *b, size_t gone)
{
    struct resources freed[HOLDINGS] = {};
    for (size_t at = 0; at < gone; at++) {
        const struct instance *i = b->all[at].instance;
        freed[i->holding] = resources_add(freed[i->holding], instance_resources(i), 1);
        b->holds[at] = i->hold;
    }
    return b->node != nullptr ? fleet_failing(b->function->group, b->node->placed, b->holds, gone)
                              : quota_exceeded(b->function, freed) != QUOTA_RESOURCES;
}

size_t blockers_needed(const struct blockers *b)
{
    size_t low = 0, high = b->count + 1;
    while (low < high) {
        const size_t middle = (low + high) / 2;
        if (blockers_failing(b, middle) == 0) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return low;
}
