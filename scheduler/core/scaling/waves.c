#include "scheduler/core/scaling/waves.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/demand.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/rollout.h"

#include <stdio.h>

enum {
    COST_RESTORE = 1,
    COST_COLD = 4,
    WAVE_COST_PER_PROCESSOR = 2 * COST_COLD,
};

/* The starts of other functions count half. So a function that comes second still fills the node's
 * line, and all functions together order two waves at most, apart from their first starts.
 * Another function's start that fetches its code or image needs no processor yet. */
static bool is_full(const struct node *n, const struct function_state *f)
{
    const uint64_t halves_max = UINT64_C(2) * WAVE_COST_PER_PROCESSOR * n->processors;
    uint64_t halves = 0;
    for (const struct instance *i = n->wave; i != nullptr && halves < halves_max;
         i = i->wave.next) {
        if (i->function == f) {
            halves += UINT64_C(2) * i->wave.cost;
        } else if (i->fetch.bytes == 0) {
            halves += i->wave.cost;
        }
    }
    return n->processors > 0 && halves >= halves_max;
}

bool wave_admits(const struct node *n, const struct function_state *f)
{
    return f->next->starting == 0 || !is_full(n, f);
}

void wave_enter(struct instance *i, bool restore)
{
    CHECK(i->wave.cost == 0);
    i->wave.cost = restore ? COST_RESTORE : COST_COLD;
    DL_APPEND2(i->node->wave, i, wave.prev, wave.next);
}

void wave_leave(struct instance *i)
{
    if (i->wave.cost != 0) {
        DL_DELETE2(i->node->wave, i, wave.prev, wave.next);
        i->wave = (struct wave_entry){};
    }
}

void wave_note_turn(struct core *c, struct instance *i, uint32_t turn)
{
    if (turn == TURN_RETURNED) {
        wave_leave(i);
        return;
    }
    if (i->wave.cost == 0) {
        wave_enter(i, false); /* It was adopted, or it starts cold after a failed restore. */
    }
    i->wave.waits = turn == TURN_WAITS;
    function_wake(c, i->function);
}

static bool has_spare_start(const struct function_state *f)
{
    const uint32_t instances = function_staying(f) + f->side->starting;
    return f->side->starting > 0 && instances > 1 && instances > scale_buffer_floor(f);
}

void waves_cancel(struct core *c, struct core_time now, struct function_state *f)
{
    if (f->current == nullptr || !has_spare_start(f) || rollout_is_on(f) || !core_settled(c, now) ||
        function_demand(c, f) > 0) {
        return;
    }
    /* The newest first, since its turn would come last. */
    for (struct instance *i = f->instances->prev; has_spare_start(f); i = i->prev) {
        if (i->wave.waits && instance_is_current(i)) {
            c->stats.starts_canceled++;
            instance_retire(c, now, i, "the queue emptied before its turn to start");
        }
        if (i == f->instances) {
            return;
        }
    }
}

bool waves_explain(const struct core *c, const struct function_state *f, char out[REASON_BYTES_MAX])
{
    const struct function_spec *spec = &f->current->spec;
    const uint32_t starting = f->side->starting, instances = function_staying(f) + starting;
    const bool lacks = instances < f->bounds.min || rollout_wanted(f) > 0 ||
                       (instances < f->bounds.max &&
                        function_demand(c, f) > (uint64_t)starting * spec->concurrency);
    struct fleet_choice next;
    if (!lacks || !fleet_choose(c->fleet, f->group, c->round_us, &next)) {
        return false;
    }
    const struct node *n = fleet_node_owner(next.node);
    (void)snprintf(out, REASON_BYTES_MAX,
                   "further starts wait for the next wave: %u starting, and %s runs %u cold "
                   "start%s at a time, one per CPU",
                   starting, n->name, n->processors, n->processors == 1 ? "" : "s");
    return !wave_admits(n, f);
}
