#include "scheduler/core/scaling/snapshot_starts.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/node_snapshots.h"
#include "scheduler/core/scaling/demand.h"
#include "scheduler/core/scaling/pool_fit.h"
#include "scheduler/core/scaling/scale.h"

static bool starts_anyway(const struct core *c, const struct function_state *f)
{
    return f->bounds.min > 0 || function_demand(c, f) > 0 || f->handover.old_serves;
}

static bool has_snapshot(const struct core *c, const struct function_state *f)
{
    struct fleet_node *holder;
    return fleet_stock_nodes(c->fleet, FLEET_STOCK_SNAPSHOT, &f->current->id, 0, &holder, 1) > 0;
}

void snapshot_start_plan(const struct core *c, struct function_state *f)
{
    f->snapshot_start = (struct snapshot_start){.due = c->leader && f->current != NULL &&
                                                       snapshot_is_wanted(&f->current->spec)};
}

void snapshot_start_round(struct core *c, struct core_time now, struct function_state *f)
{
    if (!f->snapshot_start.due || !core_settled(c, now)) {
        return;
    }
    f->snapshot_start.due = false;
    if (f->current == NULL || f->canary != NULL || f->side->ready + f->side->starting > 0 ||
        starts_anyway(c, f) || has_snapshot(c, f)) {
        return;
    }
    const bool started =
        HASH_COUNT(c->instances) < CORE_INSTANCES_MAX && scale_start(c, now, f) == SCALE_STARTED;
    if (!started && fleet_totals(c->fleet).nodes == 0 && pool_prospect_of(c, f).wait_ms != 0) {
        f->snapshot_start.due = true; /* The pool adds a machine for it. */
        return;
    }
    if (started) {
        f->snapshot_start.instance = f->instances->prev->id;
    }
    decisions_of(c, now, ABOUT(.function = f->name), "%s",
                 started ? "the deploy starts an instance, so that its node takes a memory snapshot"
                         : "no instance can start now, so the memory snapshot is taken after the "
                           "first invocation");
}

bool snapshot_start_is_alone(const struct core *c, const struct function_state *f)
{
    const struct instance *i = instance_find(c, f->snapshot_start.instance);
    return i != NULL && i->counted == INSTANCE_STARTING && instance_is_current(i) &&
           f->side->starting == 1 && !starts_anyway(c, f);
}
