#include "scheduler/core/scaling/balance.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"

/* ---- The lists ---- */

static uint32_t load_of(const struct instance *i)
{
    return i->inflight + i->foreign;
}

static enum balance_tier tier_of(const struct instance *i)
{
    if (i->health.avoided_until_us != 0) {
        return TIER_AVOIDED;
    }
    if (i->holding == HOLDING_LEAVING) {
        return TIER_LEAVING;
    }
    return i->needed || (i->side == i->function->canary && instance_is_balanced(i)) ? TIER_NEEDED
                                                                                    : TIER_PACKED;
}

/* The first instance of the list that is not in the first tier. */
static struct instance **rest_of(const struct instance *i)
{
    struct function_state *f = i->function;
    return i->free_list == &f->free ? &f->free_rest : &f->canary_rest;
}

/* A needed instance goes to the back of its tier, so that the sample moves through all of them. If
 * it is less loaded than the first, it must be in the next sample. */
static void list_enter(struct instance *i)
{
    struct instance **list = i->free_list, **rest = rest_of(i);
    if (i->tier == TIER_NEEDED && *list != nullptr && load_of(i) < load_of(*list)) {
        DL_PREPEND2(*list, i, free_prev, free_next);
    } else if (i->tier <= TIER_PACKED && *rest != nullptr) {
        DL_PREPEND_ELEM2(*list, *rest, i, free_prev, free_next);
    } else {
        DL_APPEND2(*list, i, free_prev, free_next);
    }
    if (i->tier == TIER_PACKED || (i->tier != TIER_NEEDED && *rest == nullptr)) {
        *rest = i;
    }
}

void balance_file(struct instance *i, bool free)
{
    struct function_state *f = i->function;
    if (i->in_free) {
        struct instance **rest = rest_of(i);
        *rest = *rest == i ? i->free_next : *rest;
        DL_DELETE2(*i->free_list, i, free_prev, free_next);
    }
    i->in_free = free;
    if (free) {
        i->free_list = i->side == f->canary ? &f->canary_free : &f->free;
        i->tier = tier_of(i);
        list_enter(i);
    }
}

struct instance *balance_choose(const struct core *c, struct instance *list,
                                const struct revision_state *side, size_t bytes, bool durable)
{
    struct instance *best = nullptr;
    unsigned seen = 0;
    for (struct instance *i = list; i != nullptr && seen < BALANCE_SAMPLE_MAX; i = i->free_next) {
        if (best != nullptr && best->tier == TIER_NEEDED && i->tier != TIER_NEEDED) {
            break;
        }
        const bool better = best == nullptr || i->tier < best->tier ||
                            (i->tier == best->tier && !i->packed && load_of(i) < load_of(best));
        if (better && (side == nullptr || i->side == side) &&
            (c->env.room == nullptr || c->env.room(c->env.data, i->node->peer, bytes, durable))) {
            best = i;
            if (i->tier == TIER_PACKED || (i->tier == TIER_NEEDED && load_of(i) == 0)) {
                break;
            }
        }
        seen += best != nullptr;
    }
    return best;
}

/* ---- Which instances are needed ---- */

static uint32_t needed_count(const struct function_state *f)
{
    const uint32_t count = f->load.instances > f->bounds.min ? f->load.instances : f->bounds.min;
    return count > 1 ? count : 1;
}

static bool is_candidate(const struct instance *i)
{
    return i->counted == INSTANCE_READY && !i->counted_leaving && instance_is_current(i) &&
           instance_is_balanced(i);
}

static void needed_set(struct instance *i, bool needed)
{
    i->function->needed = i->function->needed - i->needed + needed;
    i->needed = needed;
}

void balance_mark(struct instance *i)
{
    struct function_state *f = i->function;
    const bool candidate = is_candidate(i);
    f->balanced = f->balanced - i->candidate + candidate;
    i->candidate = candidate;
    needed_set(i, candidate && (i->needed || f->needed < needed_count(f)));
}

void balance_exchange(struct instance *from, struct instance *to)
{
    if (from->needed && to->candidate && !to->needed) {
        needed_set(from, false);
        needed_set(to, true);
        balance_file(from, from->in_free);
        balance_file(to, to->in_free);
    }
}

bool balance_is_settled(const struct function_state *f)
{
    return f->needed == (f->balanced < needed_count(f) ? f->balanced : needed_count(f));
}

void balance_settle(struct function_state *f)
{
    if (balance_is_settled(f)) {
        return;
    }
    uint32_t left = needed_count(f);
    for (struct instance *i = f->instances; i != nullptr; i = i->next) {
        const bool needed = i->candidate && left > 0;
        left -= needed;
        if (needed != i->needed) {
            needed_set(i, needed);
            balance_file(i, i->in_free);
        }
    }
}
