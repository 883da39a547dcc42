#include "scheduler/core/scaling/headroom.h"

#include "proto/nested.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/release_starts.h"
#include "scheduler/core/scaling/victims.h"

enum {
    FAMILY_MAX = 64,
    VISITS_MAX = 128, /* of callees; the paths beyond count as fitting */
    STEPS_MAX = 4096, /* over nodes and instances; those beyond count as full */
    TRIES_MAX = 4,    /* nodes for one callee whose own callees must fit too */
};

/* Kinds of instances that keep their capacity in a search. */
enum holders {
    HOLDERS_MINIMUMS = 1 << 0,  /* those that the scaling.min of other functions keeps */
    HOLDERS_HIGHER = 1 << 1,    /* those of higher priorities */
    HOLDERS_ANCESTORS = 1 << 2, /* those of the functions that call the root */
    HOLDERS_PARENTS = 1 << 3,   /* those of all callers and canaries, and those that move */
    HOLDERS_OLD = 1 << 4,       /* the root's own that are leaving */
    HOLDERS_WARM = 1 << 5,      /* a descendant's idle instance, which keeps its node */
    /* With these, the search is for the root alone, beside the instances as they are now. */
    HOLDERS_IDLE = 1 << 6,  /* idle ones that scaling.min keeps */
    HOLDERS_STUCK = 1 << 7, /* those whose attempts are all stuck */
    HOLDERS_BUSY = 1 << 8,  /* busy ones that the scaling.min of a higher priority keeps */
};

/* The search for a place for each function on a path, on the nodes or within the quota. */
struct search {
    struct headroom_check *check;
    uint32_t holders;
    bool in_quota;
    bool ignores_cpu;
    bool preempts;            /* descendants get the capacity of the instances that they outrank */
    bool root_runs;           /* it needs no further instance */
    const struct node *start; /* of the root's instance; NULL: any */
    const struct function_state *family[FAMILY_MAX]; /* the root, and then its descendants */
    size_t family_count;
    uint32_t priority; /* the lowest that one of them has while the root waits for it */
    struct place {
        const struct function_state *function;
        const struct node *node;
        struct resources request;
    } path[NESTED_DEPTH_MAX + 1];
    size_t depth;
    struct resources quota_held;
    uint32_t visits, steps, preemption_steps;
};

/* ---- Callees ---- */

bool headroom_applies(const struct function_state *f)
{
    return f->current != NULL && function_next_spec(f)->calls_count > 0;
}

static const struct function_state *callee_find(const struct core *c,
                                                const struct function_state *f, size_t at)
{
    struct name name;
    const struct function_state *g =
        status_is_ok(nested_callee(f->name, function_next_spec(f)->calls[at].text, &name, NULL))
            ? function_state_find(c, name.text)
            : NULL;
    return g != NULL && g->current != NULL ? g : NULL;
}

static bool in_family(const struct search *s, const struct function_state *f, size_t from)
{
    while (from < s->family_count && s->family[from] != f) {
        from++;
    }
    return from < s->family_count;
}

static void family_find(struct search *s)
{
    s->family[s->family_count++] = s->check->function;
    for (size_t k = 0; k < s->family_count; k++) {
        for (size_t at = 0; at < function_next_spec(s->family[k])->calls_count; at++) {
            const struct function_state *g = callee_find(s->check->core, s->family[k], at);
            if (g != NULL && s->family_count < FAMILY_MAX && !in_family(s, g, 0)) {
                s->family[s->family_count++] = g;
            }
        }
    }
}

/* Another namespace inherits at most the default priority. */
static uint32_t lowest_priority(const struct search *s)
{
    const struct function_state *root = s->check->function;
    uint32_t lowest = root->priority;
    for (size_t k = 1; k < s->family_count; k++) {
        const uint32_t own = s->family[k]->own_priority;
        const uint32_t most = own > MANIFEST_PRIORITY_DEFAULT ? own : MANIFEST_PRIORITY_DEFAULT;
        lowest = s->family[k]->space != root->space && most < lowest ? most : lowest;
    }
    return lowest;
}

bool headroom_descends(const struct core *c, const struct function_state *f,
                       const struct function_state *g)
{
    if (!headroom_applies(g)) {
        return false;
    }
    struct search s = {.check = &(struct headroom_check){.core = c, .function = g}};
    family_find(&s);
    return in_family(&s, f, 1);
}

static bool on_path(const struct search *s, const struct function_state *f)
{
    size_t k = 0;
    while (k < s->depth && s->path[k].function != f) {
        k++;
    }
    return k < s->depth;
}

enum yield headroom_yield(const struct core *c, const struct instance *i,
                          const struct function_state *f)
{
    const struct function_state *g = i->function;
    if (!awaited_lacks_instance(f) || i->state != INSTANCE_READY || i->inflight + i->foreign > 0 ||
        (f->space != g->space && f->priority < g->priority)) {
        return YIELD_NOT;
    }
    if (i->side == g->canary && f->next == f->side && !release_starts_is_needed(g)) {
        return YIELD_AT_ONCE;
    }
    return g != f && g->slots > 0 && headroom_descends(c, f, g) ? YIELD_LAST : YIELD_NOT;
}

/* ---- What is held ---- */

static bool is_for_root_alone(const struct search *s)
{
    return (s->holders & HOLDERS_IDLE) != 0;
}

static void victims_mark(const struct headroom_check *k, bool gone)
{
    for (size_t n = 0; n < k->gone_count; n++) {
        k->gone[n].instance->counts_as_gone = gone;
    }
}

static bool is_gone(const struct instance *i)
{
    return i->counts_as_gone || i->holding == HOLDING_NONE;
}

/* A function keeps its oldest instances for scaling.min. The victims of a plan come last, since a
 * surplus instance takes over from a victim. */
bool headroom_is_within_min(const struct instance *i)
{
    uint32_t left = i->holding == HOLDING_STAYING ? i->function->bounds.min : 0;
    if (i->function->instances_count <= left) {
        return true;
    }
    const bool gone = is_gone(i);
    bool older = true;
    for (const struct instance *each = i->function->instances;
         each != NULL && left > 0 && (older || gone); each = each->next) {
        older = older && each != i;
        const bool precedes = is_gone(each) == gone ? older : gone;
        left -= precedes && each->holding == HOLDING_STAYING;
    }
    return left > 0;
}

static bool is_minimum(const struct search *s, const struct instance *i)
{
    const struct function_state *root = s->check->function, *g = i->function;
    return g != root && g->priority >= s->priority && headroom_is_within_min(i);
}

bool headroom_eviction_moves_minimum(const struct core *c, const struct instance *i,
                                     const struct function_state *f)
{
    if (i->function->bounds.min == 0 || function_surplus(i->function) == 0) {
        return false;
    }
    struct search s = {.check = &(struct headroom_check){.core = c, .function = f}};
    family_find(&s);
    s.priority = lowest_priority(&s);
    return is_minimum(&s, i);
}

static bool is_canary(const struct search *s, const struct instance *i)
{
    const struct function_state *root = s->check->function, *g = i->function;
    return g != root && g->priority >= root->priority && i->side == g->canary;
}

static bool is_higher(const struct search *s, const struct instance *i)
{
    const struct function_state *g = i->function;
    return g->priority > s->priority && !headroom_applies(g) && !in_family(s, g, 1);
}

static bool is_old(const struct search *s, const struct instance *i)
{
    return i->function == s->check->function && i->holding == HOLDING_LEAVING;
}

static const struct instance *first_idle(const struct function_state *f)
{
    const struct instance *i = f->instances;
    while (i != NULL && i->shelf == SHELF_NONE) {
        i = i->next;
    }
    return i;
}

/* The search finds a place for each descendant, which stands for one of its idle instances. The
 * others count, since the root's children would keep them too. The root's instance does not count
 * beside its own replacement, unless the function has work. */
static bool is_parent(const struct search *s, const struct instance *i)
{
    const struct function_state *g = i->function;
    const bool moves = in_family(s, g, 1) && i->shelf != SHELF_NONE && first_idle(g) == i;
    const bool replaced = is_old(s, i) && (s->root_runs || (s->in_quota && !i->leaving.closed) ||
                                           g->slots + g->queued + g->jobs->waiting == 0);
    return headroom_applies(g) && !moves && !replaced;
}

static bool is_ancestor(const struct search *s, const struct instance *i)
{
    return is_parent(s, i) && headroom_descends(s->check->core, s->check->function, i->function);
}

/* Its replacement may not have a place yet, which a new parent could take. */
static bool holds_while_moving(const struct search *s, const struct instance *i)
{
    (void)s;
    return instance_is_moving(i);
}

/* Whether an instance on another node could take over from this one for scaling.min. */
static bool has_surplus_elsewhere(const struct instance *i)
{
    uint32_t staying = 0;
    for (const struct instance *each = i->function->instances; each != NULL; each = each->next) {
        if (each->holding == HOLDING_STAYING && ++staying > i->function->bounds.min &&
            each->node != i->node) {
            return true;
        }
    }
    return false;
}

static bool is_kept_idle(const struct search *s, const struct instance *i)
{
    const struct function_state *root = s->check->function, *g = i->function;
    if (i->shelf == SHELF_NONE || g->bounds.min == 0 || instance_is_moving(i) ||
        g->priority < root->priority || headroom_yield(s->check->core, i, root) != YIELD_NOT) {
        return false;
    }
    if ((s->holders & HOLDERS_STUCK) != 0 && !s->in_quota && g->priority == root->priority &&
        moves_may_be_adopted(s->check->core, g)) {
        return false;
    }
    return function_surplus(g) == 0 ||
           ((s->holders & HOLDERS_STUCK) != 0 && g->space == root->space && !rollout_is_on(g) &&
            headroom_is_within_min(i) && (s->in_quota || !has_surplus_elsewhere(i)));
}

/* A higher priority's scaling.min stays after its current work, and frees only the node's CPU. */
static bool is_kept_busy(const struct search *s, const struct instance *i)
{
    const struct function_state *g = i->function;
    return (s->holders & HOLDERS_BUSY) != 0 && i->state == INSTANCE_READY &&
           i->shelf == SHELF_NONE && i->holding == HOLDING_STAYING && i->side == g->side &&
           g->bounds.min > 0 && g->own_priority > s->check->function->priority &&
           function_surplus(g) == 0 && !headroom_applies(g);
}

static bool is_stuck(const struct search *s, const struct instance *i)
{
    (void)s;
    return i->stuck > 0 && i->stuck >= i->inflight + i->foreign;
}

static bool is_held(const struct search *s, const struct instance *i)
{
    static const struct {
        enum holders kind;
        bool (*includes)(const struct search *s, const struct instance *i);
    } kinds[] = {
        {HOLDERS_MINIMUMS, is_minimum},        {HOLDERS_HIGHER, is_higher},
        {HOLDERS_PARENTS, is_parent},          {HOLDERS_PARENTS, is_canary},
        {HOLDERS_IDLE, is_kept_idle},          {HOLDERS_STUCK, is_stuck},
        {HOLDERS_ANCESTORS, is_ancestor},      {HOLDERS_OLD, is_old},
        {HOLDERS_PARENTS, holds_while_moving},
    };
    for (size_t k = 0; k < sizeof kinds / sizeof kinds[0]; k++) {
        if ((s->holders & kinds[k].kind) != 0 && kinds[k].includes(s, i)) {
            /* A minimum that only the root may evict would start again in the callee's place. */
            const bool returns = kinds[k].kind == HOLDERS_MINIMUMS &&
                                 i->function->priority < s->check->function->priority &&
                                 !in_family(s, i->function, 1);
            return is_for_root_alone(s) || returns || !is_gone(i);
        }
    }
    return false;
}

static bool lends_cpu(const struct search *s, const struct function_state *f)
{
    return headroom_applies(f) && s->check->core->round_us >= f->headroom.keeps_cpu_us &&
           function_next_spec(f)->server_count == 0;
}

static struct resources held_by(const struct search *s, const struct instance *i)
{
    if (is_kept_busy(s, i)) {
        struct resources kept = instance_resources(i);
        kept.cpu_millis = s->in_quota || !i->node->idle_frees_cpu ? kept.cpu_millis : 0;
        return kept;
    }
    struct resources r = is_held(s, i) ? instance_resources(i) : (struct resources){0};
    const bool lends = !is_for_root_alone(s) && lends_cpu(s, i->function);
    const int64_t free_millis = s->in_quota ? r.lent_cpu_millis : r.idle_cpu_millis;
    /* An idle instance keeps its part of the quota, and nothing may evict this one. */
    const bool keeps = !i->node->idle_frees_cpu || (s->in_quota && headroom_is_within_min(i));
    const bool lent_for_now = lends && s->in_quota && keeps;
    r.cpu_millis -= lends && !keeps ? r.cpu_millis : lent_for_now ? 0 : free_millis;
    return r;
}

static struct resources path_request(const struct search *s, const struct node *n)
{
    struct resources sum = {0};
    for (size_t k = 0; k < s->depth; k++) {
        const struct place *p = &s->path[k];
        const bool lends = k + 1 < s->depth && lends_cpu(s, p->function);
        sum = resources_add(sum, p->request, p->node == n);
        sum.cpu_millis -= p->node == n && lends ? p->request.cpu_millis : 0;
    }
    return sum;
}

/* A root without GPUs cannot take those of its callees. */
static bool is_within(const struct search *s, struct resources r, struct resources limit)
{
    const struct resources last = s->path[s->depth - 1].request;
    return (last.cpu_millis == 0 || s->ignores_cpu || r.cpu_millis <= limit.cpu_millis) &&
           (last.memory_bytes == 0 || r.memory_bytes <= limit.memory_bytes) &&
           (last.gpu_millis == 0 || function_request(s->check->function).gpu_millis == 0 ||
            r.gpu_millis <= limit.gpu_millis);
}

/* The priority of the path's last function, without what it inherits from the root. */
static uint32_t last_priority(const struct search *s)
{
    uint32_t priority = 0;
    for (size_t k = 1; k < s->depth; k++) {
        const struct function_state *f = s->path[k].function;
        if (f->space != s->path[k - 1].function->space && priority > MANIFEST_PRIORITY_DEFAULT) {
            priority = MANIFEST_PRIORITY_DEFAULT;
        }
        priority = f->own_priority > priority ? f->own_priority : priority;
    }
    return priority;
}

/* Whether the path's last function can preempt an instance that the root cannot evict. A caller of
 * that function may come to wait for it, but the root's first instance does not wait for a caller's
 * scaling.min, which may stay for good. */
static bool last_preempts(struct search *s, const struct instance *i)
{
    const struct core *c = s->check->core;
    const struct function_state *root = s->check->function, *g = i->function;
    if (!s->preempts || g->priority >= last_priority(s) || on_path(s, g)) {
        return false;
    }
    const bool kept = is_minimum(s, i) || is_canary(s, i);
    if (!kept && g->priority <= s->priority) {
        return false;
    }
    s->preemption_steps += headroom_applies(g);
    if (!headroom_descends(c, s->path[s->depth - 1].function, g)) {
        return true;
    }
    return kept && (root->awaited.waits == 0 || !headroom_descends(c, root, g)) &&
           ((s->holders & HOLDERS_PARENTS) == 0 || revision_state_staying(root->next) == 0);
}

static struct resources quota_preempted(struct search *s)
{
    struct resources r = {0};
    for (const struct function_state *g = s->check->function->space->functions;
         g != NULL && s->preemption_steps++ < STEPS_MAX; g = g->space_next) {
        for (const struct instance *i = g->instances; i != NULL; i = i->next) {
            r = resources_add(r, held_by(s, i), last_preempts(s, i));
        }
        s->preemption_steps += g->instances_count;
    }
    return r;
}

/* Whether the last function of the path fits where it was put. */
static bool last_fits(struct search *s)
{
    const struct node *n = s->path[s->depth - 1].node;
    struct resources r = path_request(s, n);
    if (s->in_quota) {
        const int64_t *limits = s->check->function->space->quota.limits;
        const struct resources quota = {.cpu_millis = limits[QUOTA_CPU],
                                        .memory_bytes = limits[QUOTA_MEMORY],
                                        .gpu_millis = limits[QUOTA_GPUS]};
        r = resources_add(r, s->quota_held, 1);
        return is_within(s, r, quota) ||
               (s->preempts && is_within(s, resources_add(r, quota_preempted(s), -1), quota));
    }
    for (const struct instance *i = n->instances; i != NULL; i = i->node_next) {
        r = resources_add(r, held_by(s, i), !last_preempts(s, i));
    }
    s->steps += n->instances_count;
    return is_within(s, r,
                     (struct resources){.cpu_millis = n->cpu_millis,
                                        .memory_bytes = resources_bytes(n->memory_bytes),
                                        .gpu_millis = (int64_t)fleet_node_gpus(n->placed) * 1000});
}

/* ---- Paths ---- */

static bool function_fits(struct search *s, const struct function_state *f);

static bool callees_fit(struct search *s, const struct function_state *f)
{
    const bool descends = !is_for_root_alone(s) && s->depth <= NESTED_DEPTH_MAX;
    for (size_t at = 0;
         descends && at < function_next_spec(f)->calls_count && s->visits < VISITS_MAX; at++) {
        const struct function_state *g = callee_find(s->check->core, f, at);
        if (g != NULL && !on_path(s, g) && !function_fits(s, g)) {
            s->check->lacking = s->check->lacking != NULL ? s->check->lacking : g;
            return false;
        }
    }
    return true;
}

/* needs: the function takes capacity there. Counts in *tries if that much is free. */
static bool place_try(struct search *s, const struct function_state *f, const struct node *n,
                      bool needs, uint32_t *tries)
{
    s->path[s->depth++] = (struct place){f, n, needs ? function_request(f) : (struct resources){0}};
    /* Placement and the quota have admitted the root itself. */
    const bool given = s->depth == 1 && (s->holders & HOLDERS_PARENTS) != 0 && s->start == n;
    const bool has_place = !needs || given || last_fits(s);
    *tries += has_place;
    const bool fits = has_place && callees_fit(s, f);
    s->depth--;
    return fits;
}

/* A draining node is no headroom, but a child that is waiting may still get it. */
static bool may_run(const struct search *s, const struct function_state *f, const struct node *n)
{
    const bool passes =
        is_for_root_alone(s) && n->mode == NODE_MODE_DRAINING && awaited_passes_drain(f, n);
    return node_starts_cells(n) && (n->mode == NODE_MODE_NORMAL || passes) &&
           obstacles_lasting(n, f) == 0;
}

/* The nodes that are likely to fit come first, since the search may end before the last node. */
static bool nodes_try(struct search *s, const struct function_state *f)
{
    const struct core *c = s->check->core;
    struct fleet_choice choice;
    const struct node *first = f->instances != NULL ? f->instances->node : s->start;
    if (fleet_choose(c->fleet, f->group, c->round_us, &choice)) {
        first = fleet_node_owner(choice.node);
    }
    uint32_t tries = 0;
    if (first != NULL && may_run(s, f, first) && place_try(s, f, first, true, &tries)) {
        return true;
    }
    for (const struct node *n = c->nodes; n != NULL && tries < TRIES_MAX && s->steps++ < STEPS_MAX;
         n = n->hh.next) {
        if (n != first && may_run(s, f, n) && place_try(s, f, n, true, &tries)) {
            return true;
        }
    }
    return false;
}

/* Whether an instance of the function's current revision stays, despite the plan. */
static bool has_instance(const struct search *s, const struct function_state *f)
{
    int64_t left = revision_state_staying(f->side);
    for (size_t k = 0; k < s->check->gone_count; k++) {
        const struct instance *i = s->check->gone[k].instance;
        left -= i->side == f->side && i->holding == HOLDING_STAYING;
    }
    return left > 0;
}

static bool is_for_only_instance(const struct headroom_check *k)
{
    const struct instance *i = k->function->instances;
    while (i != NULL && is_gone(i)) {
        i = i->next;
    }
    return i == NULL;
}

/* Whether the quota that is held includes an instance that can run the callee. */
static bool is_in_held_quota(const struct search *s, const struct function_state *f)
{
    const struct instance *i = s->in_quota ? f->instances : NULL;
    while (i != NULL && !(i->side == f->next && is_held(s, i))) {
        i = i->next;
    }
    return i != NULL;
}

/* Whether all instances of the callee are busy and count as held. The root's only instance may rely
 * on those, since it could otherwise not start or be replaced until the callee is idle. */
static bool is_held_on_nodes(const struct search *s, const struct function_state *f)
{
    bool serves = false;
    for (const struct instance *i = s->in_quota ? NULL : f->instances; i != NULL; i = i->next) {
        if (i->shelf != SHELF_NONE) {
            return false;
        }
        serves = serves || (i->side == f->next && i->holding == HOLDING_STAYING && is_held(s, i));
    }
    return serves && is_for_only_instance(s->check);
}

/* A call goes to the callee's idle instance, even if another node would suit the rest of the path
 * better. NULL: the callee may run anywhere. */
static const struct node *warm_node(const struct search *s, const struct function_state *f)
{
    const struct instance *i =
        (s->holders & HOLDERS_WARM) != 0 && headroom_applies(f) ? first_idle(f) : NULL;
    return i != NULL && !is_gone(i) && i->side == f->next && i->holding == HOLDING_STAYING &&
                   may_run(s, f, i->node)
               ? i->node
               : NULL;
}

/* A callee needs no place if it keeps an instance, or cannot meet the root's instance. */
static bool function_fits(struct search *s, const struct function_state *f)
{
    const struct function_state *root = s->check->function;
    uint32_t tries = 0;
    s->visits++;
    if (f == root && s->root_runs) {
        return place_try(s, f, NULL, false, &tries);
    }
    const bool is_kept =
        f != root && (is_in_held_quota(s, f) || is_held_on_nodes(s, f) ||
                      (f->priority >= s->priority && f->bounds.min > 0 && has_instance(s, f)));
    const bool is_apart =
        s->in_quota ? f->space != root->space : s->start != NULL && !may_run(s, f, s->start);
    if (s->in_quota || (f != root && (is_kept || is_apart))) {
        return place_try(s, f, NULL, !is_kept && !is_apart, &tries);
    }
    if (f == root) {
        return s->start != NULL ? place_try(s, f, s->start, true, &tries) : nodes_try(s, f);
    }
    /* Others may have taken the CPU of the idle instance, which then has to move. */
    const struct node *n = warm_node(s, f);
    return (n != NULL && place_try(s, f, n, true, &tries)) || (tries == 0 && nodes_try(s, f));
}

/* Most namespaces are far from their quota, and then need no pass over their instances. */
static bool family_fits_quota(const struct search *s)
{
    const struct namespace_state *n = s->check->function->space;
    struct resources r = holdings_total(n->share.held);
    for (size_t k = 0; k < s->family_count; k++) {
        r = resources_add(r, function_request(s->family[k]), 1);
    }
    return r.cpu_millis <= n->quota.limits[QUOTA_CPU] &&
           r.memory_bytes <= n->quota.limits[QUOTA_MEMORY] &&
           r.gpu_millis <= n->quota.limits[QUOTA_GPUS];
}

static bool has_higher_descendant(const struct search *s)
{
    size_t k = 1;
    while (k < s->family_count && s->family[k]->own_priority <= s->priority) {
        k++;
    }
    return k < s->family_count;
}

/* A search that preempts fails at once if no descendant could preempt a minimum. */
static bool search_fits(struct search s)
{
    struct headroom_check *k = s.check;
    const bool in_quota = s.in_quota;
    family_find(&s);
    s.priority = in_quota ? k->function->priority : lowest_priority(&s);
    if (s.preempts && !has_higher_descendant(&s)) {
        return false;
    }
    if (in_quota && family_fits_quota(&s)) {
        return true;
    }
    victims_mark(k, true);
    for (const struct function_state *g = in_quota ? k->function->space->functions : NULL;
         g != NULL; g = g->space_next) {
        for (const struct instance *i = g->instances; i != NULL; i = i->next, s.steps++) {
            s.quota_held = resources_add(s.quota_held, held_by(&s, i), 1);
        }
    }
    const bool fits = function_fits(&s, k->function);
    victims_mark(k, false);
    k->steps += s.steps + s.preemption_steps + s.visits;
    return fits;
}

static bool tree_fits(struct headroom_check *k, uint32_t holders, bool in_quota,
                      const struct node *start)
{
    return search_fits(
        (struct search){.check = k, .holders = holders, .in_quota = in_quota, .start = start});
}

static bool fits_with_preemption(struct headroom_check *k, uint32_t holders, bool in_quota)
{
    return tree_fits(k, holders, in_quota, NULL) ||
           search_fits((struct search){
               .check = k, .holders = holders, .in_quota = in_quota, .preempts = true});
}

static bool fits_quota_without_cpu(struct headroom_check *k, uint32_t holders)
{
    return search_fits(
        (struct search){.check = k, .holders = holders, .in_quota = true, .ignores_cpu = true});
}

/* A first instance and scaling.min do not wait for a callee's idle instance to stop, which may take
 * long. */
static bool leaves_headroom(struct headroom_check *k, bool in_quota, const struct node *n)
{
    const uint32_t all = HOLDERS_MINIMUMS | HOLDERS_PARENTS | HOLDERS_HIGHER;
    if (tree_fits(k, all | HOLDERS_WARM, in_quota, n)) {
        return true;
    }
    struct headroom_check anywhere = {.core = k->core, .function = k->function};
    const int64_t staying = revision_state_staying(k->function->next);
    const bool fits = !in_quota && (staying == 0 || staying < k->function->bounds.min) &&
                      tree_fits(k, all, false, n) &&
                      !tree_fits(&anywhere, all | HOLDERS_WARM, false, NULL);
    k->steps += anywhere.steps;
    return fits;
}

static uint32_t holders_lasting(const struct function_state *f)
{
    return f->awaited.most.recursive   ? HOLDERS_MINIMUMS | HOLDERS_PARENTS
           : awaited_lacks_instance(f) ? HOLDERS_MINIMUMS | HOLDERS_ANCESTORS
                                       : HOLDERS_MINIMUMS;
}

/* A tree that does not fit beside the minimums can still run if its descendants preempt them.
 * Returns whether the root's new instance would prevent that. A child's first instance does not
 * wait for other parents here, since those may be stuck. */
static bool blocks_preemption(struct search s)
{
    const struct function_state *f = s.check->function;
    struct headroom_check other = {.core = s.check->core, .function = f};
    s.preempts = true;
    s.holders = holders_lasting(f);
    struct search alone = s;
    alone.check = &other;
    alone.start = NULL;
    if (s.holders == HOLDERS_MINIMUMS) {
        s.holders |= HOLDERS_PARENTS | (revision_state_staying(f->next) > 0 ? HOLDERS_HIGHER : 0U);
    }
    const bool blocks = search_fits(alone) && !search_fits(s);
    s.check->steps += other.steps;
    return blocks;
}

/* A tree can run on lent CPU, so a small CPU quota waives nothing for memory and GPUs. */
static bool is_allowed_without_cpu(struct headroom_check *k, struct headroom_check *other)
{
    return fits_quota_without_cpu(other, holders_lasting(k->function))
               ? fits_quota_without_cpu(k, HOLDERS_MINIMUMS | HOLDERS_PARENTS)
               : !blocks_preemption(
                     (struct search){.check = k, .in_quota = true, .ignores_cpu = true});
}

/* The rule is waived where waiting would be in vain. A child's first instance cannot wait for its
 * ancestors to leave, nor can any instance in a recursion. A higher priority may stay for good, so
 * a first instance needs only the capacity that would be left without it. */
static bool is_allowed(struct headroom_check *k, bool in_quota, const struct node *n)
{
    const struct function_state *f = k->function;
    const uint32_t parents = HOLDERS_MINIMUMS | HOLDERS_PARENTS;
    k->lacking = NULL;
    if (!headroom_applies(f) || leaves_headroom(k, in_quota, n)) {
        return true;
    }
    const bool recursive = f->awaited.most.recursive;
    const uint32_t lasting = holders_lasting(f);
    struct headroom_check other = {.core = k->core, .function = f};
    const bool waived =
        tree_fits(&other, lasting, in_quota, NULL)
            ? (recursive || revision_state_staying(f->next) == 0) &&
                  !tree_fits(&other, lasting | HOLDERS_HIGHER, in_quota, NULL) &&
                  tree_fits(k, parents, in_quota, n)
            : !blocks_preemption((struct search){.check = k, .in_quota = in_quota, .start = n});
    const bool allowed = waived && (!in_quota || is_allowed_without_cpu(k, &other));
    /* Moves may still take the minimums out of the callees' way. */
    const bool waits =
        allowed && !in_quota && moves_are_pending(k->core, f) &&
        tree_fits(&other, (lasting & ~(uint32_t)HOLDERS_MINIMUMS) | HOLDERS_HIGHER, false, NULL);
    k->steps += other.steps;
    return allowed && !waits;
}

bool headroom_on_node(struct headroom_check *k, const struct node *n)
{
    return is_allowed(k, false, n);
}

bool headroom_in_quota(struct headroom_check *k)
{
    const int64_t *limits = k->function->space->quota.limits;
    const bool unlimited = limits[QUOTA_CPU] == QUOTA_NONE && limits[QUOTA_MEMORY] == QUOTA_NONE &&
                           limits[QUOTA_GPUS] == QUOTA_NONE;
    return unlimited || is_allowed(k, true, NULL);
}

const struct function_state *headroom_lacking(struct headroom_check *k)
{
    const uint32_t all = HOLDERS_MINIMUMS | HOLDERS_PARENTS | HOLDERS_HIGHER;
    return headroom_applies(k->function) && !tree_fits(k, all, false, NULL) ? k->lacking : NULL;
}

bool headroom_fits_alone(const struct core *c, const struct function_state *f)
{
    struct headroom_check k = {.core = c, .function = f};
    return fits_with_preemption(&k, HOLDERS_MINIMUMS | HOLDERS_ANCESTORS, false) &&
           fits_with_preemption(&k, HOLDERS_MINIMUMS | HOLDERS_ANCESTORS, true);
}

static bool is_taken_by_old(struct headroom_check *k, bool in_quota)
{
    struct search s = {.check = k,
                       .holders = HOLDERS_MINIMUMS | HOLDERS_PARENTS,
                       .in_quota = in_quota,
                       .root_runs = true};
    s.preempts = !search_fits(s);
    const bool fits_without = !s.preempts || search_fits(s);
    s.holders |= HOLDERS_OLD;
    return fits_without && !search_fits(s);
}

bool headroom_is_taken_by_old(struct headroom_check *k)
{
    return is_taken_by_old(k, false) || is_taken_by_old(k, true);
}

static bool is_stuck_beside(const struct core *c, const struct function_state *f, uint32_t holders,
                            bool in_quota)
{
    struct headroom_check k = {.core = c, .function = f};
    return !tree_fits(&k, holders | HOLDERS_STUCK, in_quota, NULL) && k.steps < STEPS_MAX &&
           tree_fits(&k, holders, in_quota, NULL);
}

bool headroom_is_stuck(const struct core *c, const struct function_state *f, bool in_quota)
{
    return is_stuck_beside(c, f, HOLDERS_IDLE | HOLDERS_BUSY, in_quota);
}

/* The callee has not inherited its priority yet, so it may still outrank a busy minimum. */
bool headroom_callee_is_stuck(const struct core *c, const struct function_state *f)
{
    struct headroom_check k = {.core = c, .function = f};
    const struct function_state *callee = headroom_lacking(&k);
    return callee != NULL && tree_fits(&k, holders_lasting(f) | HOLDERS_HIGHER, false, NULL) &&
           is_stuck_beside(c, callee, HOLDERS_IDLE, false);
}

static uint32_t depth_below(struct search *s, const struct function_state *f)
{
    uint32_t most = 0;
    s->path[s->depth++].function = f;
    for (size_t at = 0; s->depth <= NESTED_DEPTH_MAX && at < function_next_spec(f)->calls_count &&
                        s->visits++ < VISITS_MAX;
         at++) {
        const struct function_state *g = callee_find(s->check->core, f, at);
        const uint32_t depth = g == NULL || on_path(s, g)
                                   ? 0
                                   : depth_below(s, g) + (g->space == s->check->function->space);
        most = depth > most ? depth : most;
    }
    s->depth--;
    return most;
}

uint32_t headroom_depth(const struct core *c, const struct function_state *f)
{
    struct headroom_check k = {.core = c, .function = f};
    struct search s = {.check = &k};
    return depth_below(&s, f);
}
