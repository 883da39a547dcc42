#include "simulations/tree_checks.h"

#include "scheduler/core/model/instances.h"
#include "simulations/errands.h"
#include "simulations/handlers.h"
#include "simulations/instances.h"
#include "simulations/invariants.h"
#include "simulations/ledger.h"
#include "simulations/manifests.h"
#include "simulations/schedulers.h"

#include <inttypes.h>

enum {
    ATTEMPTS_MAX = 40,  /* of a parent */
    FREE_ATTEMPTS = 10, /* that a parent with queued children gets at least */
    SPARE_MS = 30000,   /* for which a function's last instance may idle despite its equals */
    LONG_MS = 120000,   /* the longest run of a function whose work is certainly long */
    PLENTY = 2,         /* times what all functions need at least */
};

struct tree_checks {
    struct tree_watch {
        uint64_t stalled_us;  /* since when its awaited children have had no cause to wait; or 0 */
        uint64_t blockers_ms; /* the longest call that lower priorities have had to finish since */
    } watches[SERVICES_MAX];
    uint64_t too_large_us; /* the last deadlock error beside a tree that cannot fit */
};

struct tree_checks *tree_checks_new(void)
{
    return mem_must(mem_zalloc(1, sizeof(struct tree_checks)));
}

/* ---- Places ---- */

/* Asks how many instances of a callee fit beside the instances that `stays` selects. */
struct question {
    const struct world *world;
    const struct function *caller, *callee;
    uint32_t priority; /* of the child */
    bool (*stays)(const struct question *q, const struct instance_run *i);
    bool with_cpu; /* otherwise those that stay release or lend their CPU */
};

struct amounts {
    int64_t cpu_millis, memory_mib, gpus;
};

#define EACH_NODE(w, a)                                                                            \
    for (const struct sim_agent *a = (w)->agents->each;                                            \
         a < (w)->agents->each + (w)->agents->count; a++)

static int64_t smaller(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

/* Here and below, a NULL node is the quota of the callee's namespace. */
static struct amounts capacity_of(const struct sim_agent *node, const struct function *callee)
{
    const struct tree_place *t = &callee->tree;
    return node != nullptr
               ? (struct amounts){node->cpu_millis, (int64_t)(node->memory_bytes >> 20),
                                  (int64_t)node->inventory.gpus_count}
               : (struct amounts){t->quota_cpu_millis != 0 ? t->quota_cpu_millis : INT32_MAX,
                                  t->quota_memory_mib != 0 ? t->quota_memory_mib : INT32_MAX,
                                  INT32_MAX};
}

static void amounts_take(struct amounts *left, const struct function *f, int64_t count, bool cpu)
{
    left->cpu_millis -= cpu ? count * f->cpu_millis : 0;
    left->memory_mib -= count * f->memory_mib;
    left->gpus -= count * f->gpu_count;
}

static struct amounts left_in(const struct question *q, const struct sim_agent *node)
{
    struct amounts left = capacity_of(node, q->callee);
    EACH_NODE(q->world, a)
    {
        for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
            if (!i->gone && (node != nullptr ? a == node : i->function->tree.member) &&
                q->stays(q, i)) {
                amounts_take(&left, i->function, 1, q->with_cpu);
            }
        }
    }
    return left;
}

static int64_t places_in(const struct question *q, const struct sim_agent *node)
{
    const struct function *f = q->callee;
    const struct amounts left = left_in(q, node);
    int64_t places = smaller(left.cpu_millis / f->cpu_millis, left.memory_mib / f->memory_mib);
    places = f->gpu_count > 0 ? smaller(places, left.gpus / f->gpu_count) : places;
    return places > 0 ? places : 0;
}

static int64_t places_on_nodes(const struct question *q)
{
    int64_t places = 0;
    EACH_NODE(q->world, a)
    {
        places += a != q->world->ledger->draining ? places_in(q, a) : 0;
    }
    return places;
}

/* ---- Callers leave places ---- */

static bool is_bystander(const struct question *q, const struct instance_run *i)
{
    return i->function != q->caller && i->function != q->callee;
}

static bool is_other_minimum(const struct question *q, const struct instance_run *i)
{
    const struct function_record *r = ledger_record(q->world, i->function);
    return is_bystander(q, i) && (r->min > 0 || ledger_is_recent(q->world, r->scaled_us));
}

static bool is_caller(const struct question *q, const struct instance_run *i)
{
    return i->function == q->caller && !i->stopping;
}

/* Callers, minimums and long work are no place for a child. */
static bool certainly_lasts(const struct question *q, const struct instance_run *i)
{
    const struct function *f = i->function;
    const struct function_record *r = ledger_record(q->world, f);
    const bool minimum = r->ready + r->starting <= r->min &&
                         !ledger_is_recent(q->world, later(r->scaled_us, r->wanting_us));
    const bool is_long = f->run_us_max >= LONG_MS * MS_US && i->runs != nullptr &&
                         world_ms_since(q->world, i->runs->began_us) > LONG_MS / 2;
    return !i->stopping && f != q->callee &&
           (f == q->caller || (f->priority >= q->priority && (minimum || is_long)));
}

/* The other instances of its revision that the leader keeps. Only the leader knows all reasons for
 * which an instance is being replaced. */
static int64_t siblings_of(const struct world *w, const struct instance_run *started)
{
    const struct scheduler *leader = schedulers_leader(w->schedulers);
    int64_t count = 0;
    EACH_NODE(w, a)
    {
        for (const struct instance_run *i = a->instances; i != nullptr && leader != nullptr;
             i = i->next) {
            if (!i->gone && i != started && digest_compare(&i->revision, &started->revision) == 0) {
                const struct instance *known = instance_find(leader->core, i->id);
                count += known != nullptr && known->holding == HOLDING_STAYING;
            }
        }
    }
    return count;
}

/* One slot for each instance of the caller, if calls of the callee queue. */
static int64_t places_wanted(const struct world *w, const struct function *caller,
                             const struct function *callee, int64_t siblings)
{
    const struct function_record *r = ledger_record(w, callee);
    const bool queues = r->waiting_us != 0 && world_ms_since(w, r->waiting_us) > DISPATCH_MS;
    return queues && siblings >= ledger_record(w, caller)->min
               ? smaller(siblings / callee->concurrency + 1, callee->scale_max)
               : 1;
}

/* The ledger cannot tell all that the leader takes for lasting. So it compares the most places that
 * can be left with the fewest that the callee would have without the caller. */
static void places_check(struct world *w, const struct instance_run *i,
                         const struct function *callee, int64_t wanted, bool in_quota)
{
    const struct function *f = i->function;
    const uint32_t priority =
        (uint32_t)later(function_top_priority(f), function_top_priority(callee));
    const struct question with = {w, f, callee, priority, certainly_lasts, false};
    const struct question without = {w, f, callee, priority, is_bystander, true};
    const int64_t left = in_quota ? places_in(&with, nullptr) : places_on_nodes(&with);
    const int64_t all = in_quota ? places_in(&without, nullptr) : places_on_nodes(&without);
    const struct question alone = {w, f, callee, priority, is_caller, false};
    const struct question idle = {w, f, callee, priority, is_other_minimum, true};
    if ((in_quota ? places_in(&alone, nullptr) : places_on_nodes(&alone)) == 0 &&
        places_in(&idle, in_quota ? nullptr : i->agent) > 0) {
        invariants_violate(w, INVARIANT_TREES,
                           "%s scales out, so that %s could never start beside it", f->name,
                           callee->name);
    } else if (left < smaller(wanted, (all + 1) / 2) &&
               places_in(&without, in_quota ? nullptr : i->agent) > 0) {
        invariants_violate(w, INVARIANT_TREES,
                           "%s scales out, and leaves %s %" PRId64 " of its %" PRId64 " places %s",
                           f->name, callee->name, left, all,
                           in_quota ? "in the quota" : "on the nodes");
    }
}

void tree_checks_instance_began(struct world *w, const struct instance_run *i)
{
    const struct function *f = i->function;
    if (f->tree.callees_count == 0 || !w->loaded || !invariants_apply(w, world_now(w))) {
        return;
    }
    ledger_sample(w);
    const int64_t siblings = siblings_of(w, i);
    for (uint32_t k = 0; k < f->tree.callees_count && siblings > 0; k++) {
        const struct function *callee = f->tree.callees[k].function;
        const int64_t wanted = places_wanted(w, f, callee, siblings);
        if (w->ledger->draining == nullptr) {
            places_check(w, i, callee, wanted, false);
        }
        if (f->tree.member && callee->tree.member) {
            places_check(w, i, callee, wanted, true);
        }
    }
}

/* ---- A child gets capacity or an error ---- */

/* Whether the child may be unable to evict the instance, even when that is idle. Each side of a
 * release keeps an instance. */
static bool may_be_kept(const struct question *q, const struct instance_run *i)
{
    const struct function_record *r = ledger_record(q->world, i->function);
    return r->canary != 0 || (r->min > 0 && i->function != q->callee &&
                              function_top_priority(i->function) >= q->priority);
}

static bool is_waiting_parent(const struct question *, const struct instance_run *i)
{
    return i->running > 0 && i->function->tree.callees_count > 0 && !instance_needs_cpu(i);
}

static bool is_kept_and_no_parent(const struct question *q, const struct instance_run *i)
{
    return may_be_kept(q, i) && !is_waiting_parent(q, i);
}

static bool minimums_keep_out(const struct world *w, const struct function_record *r)
{
    struct question q = {w, nullptr, r->function, r->child_priority, is_kept_and_no_parent, false};
    const int64_t on_nodes = places_on_nodes(&q);
    q.with_cpu = true;
    return on_nodes == 0 || places_in(&q, nullptr) == 0;
}

/* Whether the instance holds capacity that the child could use beside the waiting parents. */
static bool is_in_the_way(const struct world *w, const struct function *callee,
                          const struct instance_run *i)
{
    const struct question q = {.world = w, .callee = callee, .stays = is_waiting_parent};
    const bool shares_quota = i->function->tree.member &&
                              callee->tree.quota_cpu_millis + callee->tree.quota_memory_mib > 0;
    return places_in(&q, nullptr) > 0 && (shares_quota || places_in(&q, i->agent) > 0);
}

/* Whether something else than waiting parents keeps the function's children waiting: its own work,
 * a tree that advances, or an instance in their way that they cannot evict yet. */
static bool children_have_cause(const struct world *w, const struct function_record *r)
{
    const struct function *callee = r->function;
    EACH_NODE(w, a)
    {
        for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
            const struct function *f = i->function;
            const bool works =
                instance_needs_cpu(i) || world_ms_since(w, i->invoked_us) <= SAMPLE_MS;
            const bool precedes = works && function_top_priority(f) >= r->child_priority;
            const bool keeps = f->priority == r->child_priority && f != callee &&
                               world_ms_since(w, i->returned_us) <= SPARE_MS;
            const bool outranks =
                !i->gone && i->running == 0 && (f->priority > r->child_priority || keeps);
            if ((f == callee && (works || i->running > 0)) ||
                (works && f->tree.member && callee->tree.running_max > 0) ||
                (precedes && function_is_in_tree(f)) ||
                ((precedes || outranks) && is_in_the_way(w, callee, i))) {
                return true;
            }
        }
    }
    return minimums_keep_out(w, r);
}

/* Parents that wait for such children hold their capacity for a cause too. */
static bool any_children_have_cause(const struct world *w)
{
    for (size_t k = 0; k < w->functions_count; k++) {
        const struct function_record *r = &w->ledger->records[k];
        if (r->child_priority != 0 && r->ready == 0 && children_have_cause(w, r)) {
            return true;
        }
    }
    return false;
}

/* Holds, drains, limits and the backlog of a lower priority are no cause for a child to wait. */
static void stall_check(struct world *w, const struct function_record *r, struct tree_watch *k)
{
    const struct function *f = r->function;
    bool streams = false;
    if (r->child_priority == 0 || children_have_cause(w, r) || any_children_have_cause(w)) {
        k->stalled_us = k->blockers_ms = 0;
        return;
    }
    k->stalled_us = k->stalled_us == 0 ? world_now(w) : k->stalled_us;
    k->blockers_ms = later(k->blockers_ms, ledger_victims_ms(w, r->child_priority, &streams));
    if (world_ms_since(w, k->stalled_us) > k->blockers_ms + SLACK_MS) {
        invariants_violate(w, INVARIANT_TREES,
                           "invocation %08x has awaited %s for %" PRIu64
                           " s without an error, and nothing of priority %u or more is in the way",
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
            w->tree_checks->watches[k] = (struct tree_watch){};
        }
    }
}

/* ---- Deadlock errors ---- */

/* Whether the node or the quota holds the minimum of every function, or else one instance, so many
 * times. */
static bool holds_all(const struct world *w, const struct sim_agent *node, int64_t times)
{
    struct amounts left = capacity_of(node, &w->functions[1]); /* f2 is always a member. */
    for (const struct function *f = w->functions; f < w->functions + w->functions_count; f++) {
        const int64_t count = (int64_t)later(ledger_record(w, f)->min, 1);
        amounts_take(&left, f, node != nullptr || f->tree.member ? times * count : 0, true);
    }
    return left.cpu_millis >= 0 && left.memory_mib >= 0 && left.gpus >= 0;
}

static bool capacity_is_plenty(const struct world *w)
{
    int64_t times = 0;
    EACH_NODE(w, a)
    {
        times += a == w->ledger->draining  ? 0
                 : holds_all(w, a, PLENTY) ? PLENTY
                                           : holds_all(w, a, 1);
    }
    return times >= PLENTY && holds_all(w, nullptr, PLENTY) &&
           w->functions[1].tree.running_max == 0;
}

static bool is_kept_and_no_ancestor(const struct question *q, const struct instance_run *i)
{
    const uint32_t callee = 1U << (q->callee - q->world->functions);
    const struct function *f = i->function;
    const bool on_path =
        (f->tree.below & callee) != 0 &&
        (f == q->caller || (q->caller->tree.below >> (f - q->world->functions) & 1) != 0);
    return may_be_kept(q, i) && (!on_path || ledger_record(q->world, f)->canary != 0);
}

/* Whether f, the run above it and that run's ancestors each find a node. */
static bool path_packs(struct amounts *nodes, uint32_t count, const struct function *f,
                       const struct run *above)
{
    bool packs = false;
    for (struct amounts *left = nodes; left < nodes + count && !packs; left++) {
        amounts_take(left, f, 1, false);
        packs = left->memory_mib >= 0 && left->gpus >= 0 &&
                (above == nullptr ||
                 path_packs(nodes, count, run_function(above), run_kin(above)->parent));
        amounts_take(left, f, -1, false);
    }
    return packs;
}

/* Whether the path from the root to the child is larger than what other functions' minimums, a
 * release and a drain leave of the nodes or the quota. */
static bool path_is_too_large(const struct world *w, const struct run *parent)
{
    const struct function *callee = handler_callee(parent);
    struct question q = {w,
                         run_function(run_root(parent)),
                         callee,
                         ledger_child_priority(parent, callee),
                         is_kept_and_no_ancestor,
                         true};
    struct amounts quota = left_in(&q, nullptr), nodes[AGENTS_MAX];
    uint32_t count = 0;
    EACH_NODE(w, a)
    {
        if (a != w->ledger->draining) {
            nodes[count++] = left_in(&q, a);
        }
    }
    amounts_take(&quota, callee, 1, true);
    for (const struct run *r = parent; r != nullptr; r = run_kin(r)->parent) {
        amounts_take(&quota, run_function(r), run_function(r)->tree.member, false);
    }
    return quota.cpu_millis < 0 || quota.memory_mib < 0 ||
           !path_packs(nodes, count, callee, parent);
}

/* The leader chooses among all stuck parents, so such a path explains the error of any of them. */
static bool any_path_is_too_large(const struct world *w)
{
    EACH_NODE(w, a)
    {
        for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
            for (const struct run *r = i->runs; r != nullptr; r = r->next) {
                if (handler_callee(r) != nullptr && path_is_too_large(w, r)) {
                    return true;
                }
            }
        }
    }
    return false;
}

void tree_checks_deadlock(struct world *w, const struct run *r, const char *text)
{
    const struct run *root = run_root(r);
    const bool final = root->errand != nullptr ? root->errand->final : root->call->final;
    tree_checks_sample(w, false); /* The error frees capacity for all children. */
    if (!final && !invariants_apply(w, root->began_us)) {
        return;
    }
    (root->errand != nullptr ? &root->errand->kin : &root->call->kin)->deadlocked = true;
    if (capacity_is_plenty(w)) {
        invariants_violate(w, INVARIANT_TREES, "despite plenty of capacity, a tree ends with a %s",
                           text);
    }
    w->deadlocks++;
    if (!final && any_path_is_too_large(w)) {
        w->tree_checks->too_large_us = world_now(w);
    } else if (!ledger_is_recent(w, w->tree_checks->too_large_us)) {
        world_trace(w, "the deadlock is in a tight fit");
        w->tight_deadlocks++;
    }
}

/* ---- Durable parents and children ---- */

void tree_checks_timeout(struct world *w, const struct errand *e)
{
    const struct tree_place *t = &e->function->tree;
    if (e->executions_count > FREE_ATTEMPTS || w->manifests != nullptr) {
        return; /* On the side of a canary, a timeout keeps its code and is free all the same. */
    }
    for (uint32_t step = 0; step < t->callees_count; step++) {
        for (uint32_t k = 0; e->children[step] != nullptr && k < t->callees[step].count; k++) {
            const struct errand *child = errand_at(w->errands, e->children[step]->number + k);
            const struct function_record *callee = ledger_record(w, child->function);
            if (child->acknowledged && child->executions_count + child->sent_attempt == 0 &&
                child->ended_us == 0 && callee->busy > 0 &&
                world_ms_since(w, child->asked_us) > CALLER_TIMEOUT_MS / 2) {
                invariants_violate(w, INVARIANT_TREES,
                                   "errand %" PRIu64 " uses a retry for the time in which its "
                                   "child, errand %" PRIu64 ", was queued",
                                   e->number, child->number);
            }
        }
    }
}

/* The priority that a durable root has, and gives to its descendants. 0: the root is a call. */
static uint32_t spawn_priority(const struct run *r)
{
    while (r->errand != nullptr && r->errand->kin.parent != nullptr) {
        r = r->errand->kin.parent;
    }
    return r->errand == nullptr       ? 0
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
    const uint64_t redriven_us = r->errand != nullptr ? r->errand->redriven_us : 0;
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
    while (last->renewed != nullptr) {
        last = last->renewed;
    }
    const bool taken = w->manifests != nullptr && !id_is_zero(last->invocation) &&
                       (last->seen != INVOCATION_DEAD || last->ended_us >= asked_us ||
                        !manifests_is_canary(w, last->kin.parent));
    if (code != STATUS_CANCELED && !taken && !manifests_may_refuse(w, r) &&
        invariants_apply(w, first->asked_us)) {
        invariants_violate(w, INVARIANT_TREES, "the spawn of errand %" PRIu64 " ends %s: %s",
                           first->number, status_name(code), text);
    }
}
