/* Prepares the machines of a pool that run no instance: they fetch the images of the function that
 * is most likely to need them. */
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/pools/pool_moves.h"
#include "scheduler/core/scaling/prefetch.h"

/* NULL: no machine of the pool runs an instance. */
static const struct function_state *function_started_last(const struct pool_look *k)
{
    const struct instance *last = nullptr;
    for (const struct catalog_machine *m = k->pool->machines; m != nullptr; m = m->next) {
        const struct node *n = node_find(k->core, m->name);
        if (n == nullptr || n->instances == nullptr) {
            continue;
        }
        const struct instance *newest = n->instances->node_prev;
        if (last == nullptr || id_compare(newest->id, last->id) > 0) {
            last = newest;
        }
    }
    return last != nullptr ? function_state_find(k->core, last->function->name) : nullptr;
}

/* A pool that has grown by its min or a forecast, or under another leader, knows no cause. */
static const struct function_state *function_expected(const struct pool_look *k)
{
    const struct pool_figures figures = pool_sizing_figures(k->core, k->now, k->pool);
    const struct function_state *cause = function_state_find(k->core, figures.grew_for.text);
    return cause != nullptr ? cause : function_started_last(k);
}

void pool_spares_look(struct pool_look *k)
{
    const struct function_state *f = function_expected(k);
    if (f == nullptr) {
        return;
    }
    for (const struct catalog_machine *m = k->pool->machines; m != nullptr; m = m->next) {
        struct node *n = node_find(k->core, m->name);
        if (n != nullptr && n->instances == nullptr && machine_serves(k->core, m)) {
            prefetch_for_spare(k->core, k->now, n, f);
        }
    }
}
