#include "scheduler/core/invocations/nested_waits.h"

#include "common/share.h"
#include "proto/nested.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/ancestors.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/nested_cancels.h"
#include "scheduler/core/invocations/nested_deadlocks.h"
#include "scheduler/core/invocations/outcomes.h"
#include "scheduler/core/invocations/queued_children.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/scaling/idle_cpu.h"

#include <inttypes.h>
#include <string.h>

enum {
    CHECK_US = 250000,
    LAPSE_US = 1000000,     /* after the next check is due */
    CHECK_US_PER_WAIT = 20, /* A check walks all waits, so many make checks rarer. */
};

struct nested_space {
    struct name name;
    uint64_t waits;
    UT_hash_handle hh;
};

struct nested *nested_get(struct core *c)
{
    if (c->nested == nullptr) {
        c->nested = mem_must(mem_zalloc(1, sizeof *c->nested));
    }
    return c->nested;
}

void nested_close(struct core *c)
{
    if (c->nested != nullptr) {
        nested_waits_forget(c, 0, 0);
        nested_cancels_clear(c);
        CHECK(c->nested->parents == nullptr);
        mem_free(c->nested);
        c->nested = nullptr;
    }
}

/* ---- Parents ---- */

bool nested_parent_runs(const struct core *c, struct id128 invocation, const struct instance *i)
{
    const struct attempt *a = attempt_find(c, invocation);
    const struct foreign *n = i->foreigners;
    while (n != nullptr && id_compare(n->invocation, invocation) != 0) {
        n = n->next;
    }
    return id_is_zero(invocation) || (a != nullptr && a->instance == i) || n != nullptr;
}

struct nested_parent *nested_parent_find(const struct core *c, struct id128 invocation,
                                         struct id128 instance)
{
    const struct nested_parent_key key = {invocation, instance};
    struct nested_parent *p = nullptr;
    if (c->nested != nullptr) {
        HASH_FIND(hh, c->nested->parents, &key, sizeof key, p);
    }
    return p;
}

struct instance *nested_parent_instance(const struct core *c, const struct nested_parent *p)
{
    struct instance *i = instance_find(c, p->key.instance);
    return i != nullptr && i->sequence == p->sequence ? i : nullptr;
}

static struct nested_space *space_find(const struct core *c, const struct instance *i)
{
    struct nested_space *n = nullptr;
    if (c->nested != nullptr) {
        HASH_FIND_STR(c->nested->spaces, i->function->space->name.text, n);
    }
    return n;
}

static struct nested_parent *parent_new(struct core *c, const struct instance *i,
                                        struct id128 invocation)
{
    struct nested *all = nested_get(c);
    struct nested_parent *p = mem_must(mem_zalloc(1, sizeof *p));
    p->key = (struct nested_parent_key){invocation, i->id};
    memcpy(p->function.text, i->function->name, sizeof p->function.text);
    p->revision = i->side->id;
    p->space = space_find(c, i);
    if (p->space == nullptr) {
        p->space = mem_must(mem_zalloc(1, sizeof *p->space));
        p->space->name = i->function->space->name;
        HASH_ADD_STR(all->spaces, name.text, p->space);
    }
    HASH_ADD(hh, all->parents, key, sizeof p->key, p);
    return p;
}

static void parent_free(struct core *c, struct nested_parent *p)
{
    struct instance *i = nested_parent_instance(c, p);
    if (i != nullptr) {
        i->waiting -= p->lends;
        if (i->cpu_released && (instance_works(i) || i->state == INSTANCE_STARTING)) {
            idle_cpu_take_back(c, i);
        } else if (i->cpu_lent && i->waiting == 0) {
            fair_share_release_cpu(c, i, true); /* Now it is only idle. */
            quota_watch(c, i->function->space);
        }
    }
    if (p->space->waits == 0) {
        HASH_DEL(c->nested->spaces, p->space);
        mem_free(p->space);
    }
    HASH_DEL(c->nested->parents, p);
    mem_free(p);
}

/* ---- Waits ---- */

struct status nested_waits_check(const struct core *c, const struct instance *i, struct errmsg *msg)
{
    const struct nested_space *n = space_find(c, i);
    return n == nullptr || share_fits((struct share_use){n->waits + 1, c->nested->waits + 1},
                                      NESTED_WAITS_MAX)
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT,
                             "the functions of namespace %s wait for %" PRIu64
                             " children, as many as the namespace may",
                             n->name.text, n->waits);
}

struct nested_wait *nested_wait_begin(struct core *c, struct core_time now, struct instance *i,
                                      struct id128 invocation, uint32_t depth)
{
    struct nested_parent *p = nested_parent_find(c, invocation, i->id);
    if (p == nullptr) {
        p = parent_new(c, i, invocation);
        p->depth = depth;
        p->since_us = now.mono_us;
    }
    if (p->sequence != i->sequence) { /* It is new, or its instance was lost and adopted. */
        p->sequence = i->sequence;
        p->lends = !id_is_zero(invocation) || i->state == INSTANCE_STARTING;
        i->waiting += p->lends;
    }
    struct nested_wait *w = mem_must(mem_zalloc(1, sizeof *w));
    w->parent = p;
    DL_APPEND(p->waits, w);
    p->space->waits++;
    c->nested->waits++;
    return w;
}

void nested_wait_adopt(struct core *c, struct core_time now, struct attempt *a,
                       const struct caller *parent)
{
    struct instance *i = instance_find(c, parent->instance);
    if (i != nullptr && nested_parent_runs(c, parent->invocation, i) &&
        status_is_ok(nested_waits_check(c, i, nullptr))) {
        a->wait = nested_wait_begin(c, now, i, parent->invocation, parent->depth);
        a->wait->call = a;
    }
}

void nested_wait_end(struct core *c, struct nested_wait *w)
{
    struct nested_parent *p = w->parent;
    if (w->key.peer != 0) {
        HASH_DEL(c->nested->former, w);
    }
    DL_DELETE(p->waits, w);
    mem_free(w);
    p->space->waits--;
    c->nested->waits--;
    if (p->waits == nullptr) {
        parent_free(c, p);
    }
}

void nested_wait_keep(struct core *c, struct nested_wait *w, uint64_t peer, uint64_t request)
{
    nested_waits_forget(c, peer, request);
    w->key = (struct nested_wait_key){peer, request};
    HASH_ADD(hh, c->nested->former, key, sizeof w->key, w);
}

void nested_waits_forget(struct core *c, uint64_t peer, uint64_t request)
{
    struct nested_wait *w, *next;
    if (c->nested == nullptr) {
        return;
    }
    if (request != 0) {
        const struct nested_wait_key key = {peer, request};
        HASH_FIND(hh, c->nested->former, &key, sizeof key, w);
        if (w != nullptr) {
            nested_wait_end(c, w);
        }
        return;
    }
    HASH_ITER(hh, c->nested->former, w, next) {
        if (peer == 0 || w->key.peer == peer) {
            nested_wait_end(c, w);
        }
    }
}

/* ---- Lending ---- */

static uint64_t period_us(const struct nested *n)
{
    return CHECK_US + n->waits * CHECK_US_PER_WAIT;
}

/* Only its deployers can give a function more than the default priority, so an ancestor in another
 * namespace passes on no more than that. */
static void callee_note(struct core *c, struct core_time now, const struct nested_parent *p,
                        struct inheritance from, struct function_state *callee)
{
    struct instance *parent = nested_parent_instance(c, p);
    from.recursive =
        nested_may_call(&callee->current->spec) && ancestors_include(c, p->key.invocation, callee);
    if (callee->space != parent->function->space && from.priority > MANIFEST_PRIORITY_DEFAULT) {
        from.priority = MANIFEST_PRIORITY_DEFAULT;
    }
    awaited_note(c, callee, &from, c->nested->passes,
                 now.mono_us + period_us(c->nested) + LAPSE_US);
    awaited_note_parent(callee, parent);
}

void nested_lend_for(struct core *c, struct core_time now, const struct nested_parent *p,
                     struct function_state *callee)
{
    struct instance *i = nested_parent_instance(c, p);
    if (i != nullptr && callee != nullptr && callee->current != nullptr &&
        callee->free == nullptr) {
        idle_cpu_lend(c, i);
        callee_note(c, now, p, ancestors_inheritance(c, now, i, p->key.invocation), callee);
        awaited_follow(c, now, callee);
    } else if (i != nullptr && quota_has_excess(i->function->space)) {
        idle_cpu_lend(c, i); /* The callee's instance has started on this CPU. */
    }
}

static void parent_check(struct core *c, struct core_time now, const struct nested_parent *p,
                         struct instance *i)
{
    const struct inheritance from = ancestors_inheritance(c, now, i, p->key.invocation);
    if (now.mono_us - p->since_us >= CHECK_US) {
        idle_cpu_lend(c, i);
    }
    for (const struct nested_wait *w = p->waits; w != nullptr; w = w->next) {
        struct function_state *callee = w->call != nullptr     ? w->call->function
                                        : w->waiter != nullptr ? w->waiter->job->function->state
                                                               : nullptr;
        if (callee != nullptr && callee->current != nullptr) {
            callee_note(c, now, p, from, callee);
        }
    }
}

void nested_tick(struct core *c, struct core_time now)
{
    struct nested *n = c->nested;
    if (n == nullptr) {
        return;
    }
    nested_cancels_tick(c, now);
    if (n->parents == nullptr || now.mono_us - n->checked_us < period_us(n)) {
        return;
    }
    n->checked_us = now.mono_us;
    n->passes++;
    for (const struct nested_parent *p = n->parents; p != nullptr; p = p->hh.next) {
        struct instance *i = nested_parent_instance(c, p);
        if (i != nullptr) {
            parent_check(c, now, p, i);
            queued_children_note(c, now, p, period_us(n));
        }
    }
    nested_deadlocks_break(c, now);
}
