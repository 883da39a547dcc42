#include "scheduler/core/model/namespace_states.h"

#include "proto/probe.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/stats/meter.h"

struct namespace_state *namespace_state_find(const struct core *c, const char *function)
{
    struct name name;
    struct namespace_state *n;
    qname_namespace(function, &name);
    HASH_FIND_STR(c->namespaces, name.text, n);
    return n;
}

struct namespace_state *namespace_state_hold(struct core *c, const char *function)
{
    struct namespace_state *n = namespace_state_find(c, function);
    if (n == nullptr) {
        n = mem_must(mem_zalloc(1, sizeof *n));
        qname_namespace(function, &n->name);
        n->scope.space = n;
        HASH_ADD_STR(c->namespaces, name.text, n);
    }
    n->holders++;
    return n;
}

static void namespace_share_close(struct namespace_share *s)
{
    for (uint32_t priority = 0; priority <= MANIFEST_PRIORITY_MAX; priority++) {
        for (enum share_kind kind = 0; kind < SHARE_KINDS; kind++) {
            if (s->sums[priority][kind] != nullptr) {
                share_sums_close(s->sums[priority][kind]);
            }
            mem_free(s->sums[priority][kind]);
        }
    }
    *s = (struct namespace_share){};
}

void namespace_state_release(struct core *c, struct namespace_state *n)
{
    if (--n->holders == 0) {
        HASH_DEL(c->namespaces, n);
        namespace_share_close(&n->share);
        meter_free(c, &n->meter);
        mem_free(n);
    }
}

void namespace_state_leave(struct core *c, struct function_state *f)
{
    struct namespace_state *n = f->space;
    CHECK(f->calls.count == 0);
    if (n->schedules_next == f) {
        n->schedules_next = f->space_next;
    }
    DL_DELETE2(n->functions, f, space_prev, space_next);
    namespace_state_release(c, n);
}

/* The namespace of exercises outlives their runs, and so does the probe of an abandoned run. */
static bool probe_namespace_is_idle(const struct core *c)
{
    const struct access_namespace *exists;
    HASH_FIND_STR(c->catalog.access.namespaces, PROBE_NAMESPACE, exists);
    if (exists == nullptr) {
        return false;
    }
    const struct namespace_state *n = namespace_state_find(c, PROBE_FUNCTION);
    for (const struct function_state *f = n == nullptr ? nullptr : n->functions; f != nullptr;
         f = f->space_next) {
        if (f->current != nullptr && (f->instances_count > 0 || !probe_is(f->name))) {
            return false;
        }
    }
    return true;
}

bool namespaces_are_shared(const struct core *c)
{
    unsigned named = HASH_COUNT(c->catalog.access.namespaces);
    named -= named <= 2 && probe_namespace_is_idle(c) ? 1 : 0;
    const struct namespace_state *n = named == 1 ? namespace_state_find(c, "") : nullptr;
    return named > 1 || (n != nullptr && n->functions != nullptr);
}

uint64_t namespace_created_ms(const struct core *c, const char *function)
{
    struct name space;
    qname_namespace(function, &space);
    const struct access_namespace *n = access_namespace_find(&c->catalog.access, space.text);
    return n != nullptr ? n->time_ms : strcmp(space.text, NAMESPACE_DEFAULT) == 0 ? 0 : UINT64_MAX;
}
