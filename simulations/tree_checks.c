#include "simulations/tree_checks.h"

#include "scheduler/core/scaling/instance_health.h"
#include "simulations/errands.h"
#include "simulations/handlers.h"
#include "simulations/instances.h"
#include "simulations/invariants.h"
#include "simulations/ledger.h"
#include "simulations/manifests.h"

#include <inttypes.h>

enum {
    ATTEMPTS_MAX = 40, /* of a parent */
    SPARE_MS = 30000,  /* for which a function's last instance may idle despite its equals */
};

struct tree_checks {
    struct watch {
        uint64_t stalled_us;  /* since when its awaited children have had no cause to wait; or 0 */
        uint64_t blockers_ms; /* the longest call that lower priorities have had to finish since */
    } watches[SERVICES_MAX];
    uint64_t misfit_us; /* when a tree last waited that cannot fit */
};

struct tree_checks *tree_checks_new(void)
{
    return mem_must(mem_zalloc(1, sizeof(struct tree_checks)));
}

struct holding {
    uint64_t cpu_millis, memory_mib, gpus;
};

/* Whether the parent's child cannot evict the instance. The scaling.min of its ancestors must leave
 * capacity for it. In a release, the old side keeps instances, but the canary's side yields. */
static bool is_kept(const struct instance_run *i, const struct run *parent)
{
    const struct world *w = i->agent->world;
    const struct function_record *r = ledger_record(w, i->function);
    const struct run *above = parent;
    while (above != NULL && run_function(above) != r->function) {
        above = run_kin(above)->parent;
    }
    return (r->canary != 0 && !manifests_is_old(w, parent)) ||
           (r->min > 0 && above == NULL &&
            function_top_priority(r->function) >=
                ledger_child_priority(parent, handler_callee(parent)));
}

static void holding_add(struct holding *h, const struct function *f, bool counts)
{
    h->cpu_millis += counts ? f->cpu_millis : 0;
    h->memory_mib += counts ? f->memory_mib : 0;
    h->gpus += counts ? f->gpu_count : 0;
}

/* Whether the path fits beside what is held. Alone, it needs the CPU of only one instance at a
 * time. A limit of 0 is none. */
static bool path_fits(const struct tree_place *t, const struct holding *h, uint64_t cpu_millis,
                      uint64_t memory_mib)
{
    return (cpu_millis == 0 || h->cpu_millis == 0 || h->cpu_millis + t->cpu_millis <= cpu_millis) &&
           (memory_mib == 0 || h->memory_mib + t->memory_mib <= memory_mib);
}

/* The leader leaves capacity for children when a parent's instance starts. Returns whether that can
 * be gone: a node drains, a kept instance has come later, or a parent is being replaced. */
static bool headroom_may_be_gone(const struct world *w, const struct run *parent)
{
    if (w->ledger->draining != NULL && run_root(parent)->began_us >= w->ledger->drain_us) {
        return true;
    }
    for (uint32_t n = 0; n < w->agents->count; n++) {
        for (const struct instance_run *i = w->agents->each[n].instances; i != NULL; i = i->next) {
            const bool replaced = i->function->tree.callees_count > 0 &&
                                  (ledger_is_outdated(ledger_record(w, i->function), i) ||
                                   i->failures >= HEALTH_FAILURES_MAX ||
                                   (i->failures_most >= HEALTH_FAILURES_MAX &&
                                    i->began_us < parent->owner->began_us));
            if (!i->gone &&
                (replaced || (i->began_us > parent->owner->began_us && is_kept(i, parent)))) {
                return true;
            }
        }
    }
    return false;
}

/* Whether the memory quota has no space for the parent's child. */
static bool quota_lacks_memory(const struct world *w, const struct run *parent)
{
    const struct function *callee = handler_callee(parent);
    struct holding members = {0};
    for (const struct agent *a = w->agents->each; a < w->agents->each + w->agents->count; a++) {
        for (const struct instance_run *i = a->instances; i != NULL; i = i->next) {
            holding_add(&members, i->function, !i->gone && i->function->tree.member);
        }
    }
    return callee->tree.quota_memory_mib != 0 &&
           members.memory_mib + callee->memory_mib > callee->tree.quota_memory_mib;
}

/* Whether the tree's deepest path fits one node, or has a node for each function, beside the
 * instances that stay. A tree that begins during a drain must do without that node. */
static bool tree_fits(const struct world *w, const struct run *parent)
{
    const struct run *root = run_root(parent);
    const struct tree_place *t = &run_function(root)->tree;
    const struct tree_place *quota = &w->functions[1].tree; /* f2 is always a member. */
    struct holding members = {0};
    uint32_t empty = 0;
    bool fits = false;
    for (const struct agent *a = w->agents->each; a < w->agents->each + w->agents->count; a++) {
        struct holding kept = {0};
        for (const struct instance_run *i = a->instances; i != NULL; i = i->next) {
            const bool stays = !i->gone && is_kept(i, parent);
            holding_add(&kept, i->function, stays);
            holding_add(&members, i->function, stays && i->function->tree.member);
        }
        if (a != w->ledger->draining || root->began_us < w->ledger->drain_us) {
            empty += kept.memory_mib == 0;
            fits = fits || (path_fits(t, &kept, a->cpu_millis, a->memory_bytes >> 20) &&
                            kept.gpus + t->gpus <= a->inventory.gpus_count);
        }
    }
    return (fits || (t->gpus == 0 && empty >= t->depth)) &&
           path_fits(t, &members, quota->quota_cpu_millis, quota->quota_memory_mib) &&
           ((ledger_node_for(w, handler_callee(parent), 0) != NULL &&
             !quota_lacks_memory(w, parent)) ||
            !headroom_may_be_gone(w, parent));
}

/* A tree that cannot fit holds the capacity of others too, until its own deadlock is broken. */
static bool trees_fit(struct world *w)
{
    for (uint32_t n = 0; n < w->agents->count; n++) {
        for (const struct instance_run *i = w->agents->each[n].instances; i != NULL; i = i->next) {
            const struct run *r = i->runs;
            while (r != NULL && (handler_callee(r) == NULL || tree_fits(w, r))) {
                r = r->next;
            }
            if (r != NULL) {
                w->tree_checks->misfit_us = world_now(w);
                return false;
            }
        }
    }
    return !ledger_is_recent(w, w->tree_checks->misfit_us);
}

/* Whether the awaited children of the function may have to wait for work that goes on, or for an
 * idle instance of a higher priority. One of the same priority is a cause only until it is
 * spare. */
static bool children_have_cause(const struct world *w, const struct function_record *r)
{
    const struct function *callee = r->function;
    for (uint32_t n = 0; n < w->agents->count; n++) {
        for (const struct instance_run *i = w->agents->each[n].instances; i != NULL; i = i->next) {
            const struct function *f = i->function;
            const bool precedes = function_top_priority(f) >= r->child_priority ||
                                  (f->tree.member && callee->tree.running_max > 0);
            const bool keeps = f->priority == r->child_priority && f != callee &&
                               world_ms_since(w, i->returned_us) <= SPARE_MS;
            const bool outranks =
                !i->gone && i->running == 0 && (f->priority > r->child_priority || keeps);
            const bool works =
                instance_needs_cpu(i) || world_ms_since(w, i->invoked_us) <= SAMPLE_MS;
            if ((works && (precedes || f == callee)) || (f == callee && i->running > 0) ||
                outranks) {
                return true;
            }
        }
    }
    return false;
}

/* Holds, drains, limits and the backlog of a lower priority are no cause for a child to wait. */
static void stall_check(struct world *w, const struct function_record *r, struct watch *k)
{
    const struct function *f = r->function;
    bool streams = false;
    if (r->child_priority == 0 || children_have_cause(w, r) || !trees_fit(w)) {
        k->stalled_us = k->blockers_ms = 0;
        return;
    }
    k->stalled_us = k->stalled_us == 0 ? world_now(w) : k->stalled_us;
    k->blockers_ms = later(k->blockers_ms, ledger_victims_ms(w, r->child_priority, &streams));
    if (world_ms_since(w, k->stalled_us) > k->blockers_ms + SLACK_MS) {
        invariants_violate(w, INVARIANT_TREES,
                           "invocation %08x has awaited %s for %" PRIu64
                           " s, while nothing of priority %u or more has worked",
                           world_short(r->parent->invocation), f->name,
                           world_ms_since(w, k->stalled_us) / 1000, r->child_priority);
    }
}

void tree_checks_sample(struct world *w, bool applies)
{
    for (size_t k = 0; k < w->functions_count; k++) {
        if (applies) {
            stall_check(w, &w->ledger->records[k], &w->tree_checks->watches[k]);
        } else {
            w->tree_checks->watches[k] = (struct watch){0};
        }
    }
}

void tree_checks_deadlock(struct world *w, const struct run *r, const char *text)
{
    if (invariants_apply(w, world_now(w)) && trees_fit(w) &&
        invariants_apply(w, run_root(r)->began_us)) {
        invariants_violate(w, INVARIANT_TREES, "a tree that fits ends with a %s", text);
    }
}

/* The priority that a durable root has, and gives to its descendants. 0: the root is a call. */
static uint32_t spawn_priority(const struct run *r)
{
    while (r->errand != NULL && r->errand->kin.parent != NULL) {
        r = r->errand->kin.parent;
    }
    return r->errand == NULL          ? 0
           : r->errand->priority != 0 ? r->errand->priority
                                      : SPAWN_PRIORITY_DEFAULT;
}

/* In a release, each child waits for an instance of its own side. */
void tree_checks_attempt_began(struct world *w, const struct run *r)
{
    const struct function *f = r->errand->function;
    const uint32_t own = spawn_priority(r);
    if (f->tree.callees_count > 0 &&
        r->errand->executions_count > ATTEMPTS_MAX + r->errand->preempted &&
        invariants_apply(w, r->errand->asked_us)) {
        invariants_violate(w, INVARIANT_TREES,
                           "errand %" PRIu64 " of %s has not ended after %d attempts",
                           r->errand->number, f->name, ATTEMPTS_MAX);
    }
    if (!f->tree.called || own == 0 || ledger_is_recent(w, ledger_record(w, f)->changing_us)) {
        return;
    }
    for (uint64_t k = w->ledger->first_errand; k < errands_count(w->errands); k++) {
        const struct errand *e = errand_at(w->errands, k);
        if (e->function == f && e->executions_count + e->sent_attempt == 0 && !e->large &&
            e->kin.awaited_us != 0 && world_ms_since(w, e->kin.awaited_us) > DISPATCH_MS &&
            invariants_apply(w, e->asked_us) && spawn_priority(e->kin.parent) > own) {
            invariants_violate(w, INVARIANT_TREES,
                               "errand %" PRIu64
                               " of a root with priority %u runs before errand %" PRIu64
                               " of a root with priority %u",
                               r->errand->number, own, e->number, spawn_priority(e->kin.parent));
        }
    }
}

void tree_checks_child_ended(struct world *w, const struct run *r, const struct errand *child)
{
    const uint64_t redriven_us = r->errand != NULL ? r->errand->redriven_us : 0;
    if (child->ended_us != 0 && child->ended_us < redriven_us && redriven_us < r->began_us &&
        invariants_apply(w, child->ended_us)) {
        invariants_violate(w, INVARIANT_TREES,
                           "errand %" PRIu64 " fails after its redrive with the old failure of its "
                           "child, errand %" PRIu64,
                           r->errand->number, child->number);
    }
}

/* A key is refused for another input, unless its child has died on the side of a canary. */
void tree_checks_spawn_refused(struct world *w, const struct run *r, const struct errand *first,
                               uint64_t asked_us, enum status_code code, const char *text)
{
    const struct errand *last = first;
    while (last->renewed != NULL) {
        last = last->renewed;
    }
    const bool taken = w->manifests != NULL && !id_is_zero(last->invocation) &&
                       (last->seen != INVOCATION_DEAD || last->ended_us >= asked_us ||
                        !manifests_is_canary(w, last->kin.parent));
    if (code != STATUS_CANCELED && !taken && !manifests_may_refuse(w, r) &&
        invariants_apply(w, first->asked_us)) {
        invariants_violate(w, INVARIANT_TREES, "the spawn of errand %" PRIu64 " ends %s: %s",
                           first->number, status_name(code), text);
    }
}
