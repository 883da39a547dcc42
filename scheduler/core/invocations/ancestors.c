#include "scheduler/core/invocations/ancestors.h"

#include "proto/nested.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/instance_states.h"

#include <string.h>

struct attempt *ancestors_parent(const struct core *c, const struct attempt *a)
{
    const bool is_alone = a->job != nullptr && a->job->child != nullptr &&
                          a->job->child->detached && a->job->waiters == nullptr;
    struct attempt *parent = is_alone ? nullptr : attempt_find(c, attempt_parent(a));
    return parent != nullptr && parent->instance != nullptr ? parent : nullptr;
}

/* A priority above the default stays within its namespace. */
static void ancestor_add(struct inheritance *to, const struct instance *i, bool same_namespace)
{
    const uint32_t own = i->function->own_priority;
    const uint32_t priority =
        same_namespace || own < MANIFEST_PRIORITY_DEFAULT ? own : MANIFEST_PRIORITY_DEFAULT;
    to->priority = priority > to->priority ? priority : to->priority;
    /* An instance that serves only for children gets new roots too, which must not keep it. */
    to->began_us = i->node->drain.on && !i->leaving.awaited ? 0 : to->began_us;
    to->urgent = to->urgent || !instance_usable(i);
}

struct inheritance ancestors_inheritance(const struct core *c, struct core_time now,
                                         const struct instance *i, struct id128 invocation)
{
    const struct attempt *a = attempt_find(c, invocation);
    /* What this leader has not started is older than all that it knows. */
    struct inheritance from = {.began_us =
                                   a == nullptr && !id_is_zero(invocation) ? 0 : now.mono_us};
    ancestor_add(&from, i, true);
    a = a != nullptr && a->instance == i ? a : nullptr;
    for (uint32_t k = 0; a != nullptr && k <= NESTED_DEPTH_MAX; k++, a = ancestors_parent(c, a)) {
        const uint64_t began_us = a->job != nullptr && a->attempt_term != c->term ? 0 : a->sent_us;
        from.began_us = began_us < from.began_us ? began_us : from.began_us;
        ancestor_add(&from, a->instance, a->function->space == i->function->space);
    }
    return from;
}

bool ancestors_include(const struct core *c, struct id128 invocation,
                       const struct function_state *f)
{
    const struct attempt *a = attempt_find(c, invocation);
    for (uint32_t k = 0; a != nullptr && a->function != f && k < NESTED_DEPTH_MAX; k++) {
        a = ancestors_parent(c, a);
    }
    return a != nullptr && a->function == f;
}

uint64_t ancestors_turn_key(const char *tenant)
{
    return hash_fnv1a(HASH_FNV1A, tenant, strlen(tenant));
}

static struct turn turn_of(uint32_t priority, uint32_t weight, const char *tenant)
{
    return (struct turn){priority, weight, ancestors_turn_key(tenant)};
}

struct turn ancestors_turn(const struct core *c, struct id128 invocation)
{
    const struct attempt *root = nullptr;
    for (uint32_t k = 0; k <= NESTED_DEPTH_MAX; k++) {
        const struct job *j = jobs_find(&c->catalog.jobs, invocation);
        if (j != nullptr) {
            return j->child != nullptr && j->child->turn != 0
                       ? (struct turn){j->priority, j->child->weight, j->child->turn}
                       : turn_of(j->priority, j->tenant->weight, j->tenant->name);
        }
        const struct attempt *a = attempt_find(c, invocation);
        if (a == nullptr) {
            break;
        }
        root = a;
        invocation = attempt_parent(a);
    }
    if (root != nullptr && root->routed == ROUTED_BEGUN) {
        return (struct turn){SPAWN_PRIORITY_DEFAULT, 1, root->turn};
    }
    const struct peer *p =
        root == nullptr || root->wait != nullptr ? nullptr : peer_find(c, root->peer);
    return p == nullptr ? (struct turn){.priority = SPAWN_PRIORITY_DEFAULT}
                        : turn_of(SPAWN_PRIORITY_DEFAULT, 1, p->who.name.text);
}
