#include "scheduler/core/scaling/awaited.h"

#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"

#include <string.h>

void awaited_note(struct core *c, struct function_state *f, const struct inheritance *from,
                  uint64_t pass, uint64_t until_us)
{
    struct awaited *a = &f->awaited;
    if (a->waits == 0 || a->pass != pass) {
        *a = (struct awaited){.most = *from, .pass = pass, .overdraws = a->overdraws};
    }
    a->waits++;
    a->until_us = until_us;
    a->most.priority = from->priority > a->most.priority ? from->priority : a->most.priority;
    a->most.began_us = from->began_us < a->most.began_us ? from->began_us : a->most.began_us;
    a->most.urgent = a->most.urgent || from->urgent;
    a->most.recursive = a->most.recursive || from->recursive;
    function_wake(c, f);
}

static uint64_t name_hash(const struct function_state *f)
{
    return hash_fnv1a(HASH_FNV1A, f->name, strlen(f->name));
}

void awaited_note_parent(const struct function_state *f, struct instance *parent)
{
    if (awaited_lacks_instance(f)) {
        parent->callee = (struct awaited_callee){name_hash(f), f->awaited.until_us};
    }
}

bool awaited_blocks(struct core_time now, const struct function_state *f, const struct instance *i)
{
    return i->waiting > 0 && now.mono_us < i->callee.until_us && awaited_lacks_instance(f) &&
           i->callee.hash == name_hash(f);
}

static int64_t instances_needed(const struct function_state *f)
{
    const uint32_t concurrency = f->current->spec.concurrency;
    return concurrency == 0 ? 0 : ((int64_t)f->awaited.waits + concurrency - 1) / concurrency;
}

/* In a release, the instances of one side are of no use to the children of the other. */
static int64_t instances_held(const struct function_state *f)
{
    return f->canary != nullptr ? revision_state_staying(f->next)
                                : f->share.held[HOLDING_STAYING].instances;
}

/* The function's other work must not ride on the inherited priority. So it holds only for as many
 * instances as the children need. */
void awaited_follow(struct core *c, struct core_time now, struct function_state *f)
{
    if (f->current == nullptr || now.mono_us >= f->awaited.until_us) {
        f->awaited = (struct awaited){};
    }
    const bool inherits =
        f->awaited.most.priority > f->own_priority && instances_held(f) <= instances_needed(f);
    const uint32_t priority = inherits ? f->awaited.most.priority : f->own_priority;
    if (priority != f->priority) {
        f->priority = priority;
        f->claim.recheck_us = f->claim.search_us = 0;
        fair_share_follow(c, f);
    }
}

uint32_t awaited_instances_lacking(const struct function_state *f)
{
    if (f->priority == f->own_priority) {
        return UINT32_MAX;
    }
    const int64_t lacking = instances_needed(f) - instances_held(f) - f->claim.granted;
    return lacking > 0 ? (uint32_t)lacking : 0;
}

uint32_t awaited_keep_priority(const struct function_state *f)
{
    return f->current != nullptr && f->awaited.most.priority > f->priority &&
                   instances_held(f) <= instances_needed(f)
               ? f->awaited.most.priority
               : f->priority;
}

uint32_t awaited_start_priority(const struct function_state *f)
{
    return f->priority == f->own_priority || instances_held(f) < instances_needed(f)
               ? f->priority
               : f->own_priority;
}

/* Trees that begin later do not count, or the drain would never end. */
bool awaited_passes_drain(const struct function_state *f, const struct node *n)
{
    const struct drain *d = &n->drain;
    return f->awaited.waits > 0 && d->on && f->awaited.most.began_us < d->since_us &&
           d->forced == 0;
}

bool awaited_lacks_instance(const struct function_state *f)
{
    return f->awaited.waits > 0 && revision_state_staying(f->next) == 0;
}

bool awaited_is_urgent(const struct function_state *f)
{
    return f->awaited.most.urgent;
}
