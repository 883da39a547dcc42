#include "scheduler/core/scaling/move_plan.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/start_failures.h"
#include "scheduler/core/scaling/victims.h"

#include <stdlib.h>

enum {
    SURVEY_STEPS_MAX = 4096, /* over nodes and instances */
    STEPS_MAX = 4 * SURVEY_STEPS_MAX,
    SITES_COMPARED_MAX = 4,
    SIBLINGS_A_STEP = 16,         /* that headroom_is_within_min passes */
    FAILURE_COUNTS_US = 10000000, /* after its backoff */
};

/* A node as it would be after the planned moves, and all evictions that the child may cause. */
struct site {
    struct node *node;
    struct fleet_hold **gone; /* has space for the holds of all its instances */
    size_t gone_count;
    struct resources free; /* only memory and GPUs */
    struct site *prev, *next;
};

struct planner {
    struct claimant child;
    struct site *sites;
    uint64_t skipped;  /* nodes; they count as effort, but do not end the search */
    bool spares_large; /* instances: more of them move, but each fits elsewhere more easily */
    bool had_choice;   /* between instances to move */
    struct move_plan plan;
};

/* ---- Instances ---- */

bool move_plan_can_replace(const struct core *c, struct core_time now,
                           const struct function_state *f)
{
    const bool fails =
        f->side->failures > 0 && now.mono_us < f->side->backoff_until_us + FAILURE_COUNTS_US;
    return f->canary == NULL && !fails && !start_backs_off(c, now, f, f->side);
}

static bool is_minimum(const struct claimant *k, const struct instance *i)
{
    return i->function->priority == k->function->priority && headroom_is_within_min(i) &&
           headroom_yield(k->core, i, k->function) == YIELD_NOT;
}

static bool may_evict(const struct claimant *k, struct instance *i)
{
    const bool may_wait = headroom_applies(i->function) && i->inflight + i->foreign > 0;
    if (i->waiting > 0 || may_wait || is_minimum(k, i)) {
        return false;
    }
    const struct victim v = victim_assess(k, i);
    return instance_is_moving(i) || v.ready_us != PREEMPTION_NEVER ||
           v.verdict.rule == KEEP_STARTING;
}

static bool is_available(const struct move_plan *plan, const struct instance *i)
{
    size_t k = 0;
    while (k < plan->count && plan->moved[k] != i) {
        k++;
    }
    return k == plan->count && i->counted == INSTANCE_READY && !instance_is_leaving(i);
}

/* A parent's replacement would need headroom of its own. The time slice bounds how often children
 * can restart a function. */
static bool may_move(const struct planner *p, const struct instance *i)
{
    const struct claimant *k = &p->child;
    const struct function_state *g = i->function;
    const uint64_t slice_us = (uint64_t)preemption_time_slice_us(g->times.start_us);
    const struct resources freed[HOLDINGS] = {[HOLDING_STAYING] = instance_resources(i)};
    return is_minimum(k, i) && is_available(&p->plan, i) && g->hold == HOLD_NONE &&
           !headroom_applies(g) && !rollout_is_on(g) && move_plan_can_replace(k->core, k->now, g) &&
           quota_exceeded(g, freed) == QUOTA_RESOURCES &&
           (g->moves.moved_us == 0 || k->now.mono_us - g->moves.moved_us >= slice_us);
}

/* ---- Nodes ---- */

static struct site *site_add(struct planner *p, struct node *n)
{
    struct site *t = mem_must(mem_zalloc(1, sizeof *t));
    t->node = n;
    t->gone = mem_must(mem_zalloc(n->instances_count + 1, sizeof(struct fleet_hold *)));
    t->free = (struct resources){.memory_bytes = resources_bytes(n->memory_bytes),
                                 .gpu_millis = (int64_t)fleet_node_gpus(n->placed) * 1000};
    for (struct instance *i = n->instances; i != NULL; i = i->node_next) {
        const uint32_t min = i->function->bounds.min;
        p->plan.steps += i->function->instances_count > min ? min / SIBLINGS_A_STEP : 0;
        if (may_evict(&p->child, i)) {
            t->gone[t->gone_count++] = i->hold;
        } else {
            t->free = resources_add(t->free, instance_resources(i), -1);
        }
    }
    p->plan.steps += n->instances_count + 1;
    DL_APPEND(p->sites, t);
    return t;
}

/* Whether an instance of f fits there once those instances have moved too. */
static bool fits(struct planner *p, const struct function_state *f, const struct site *t,
                 struct instance *const *moved, size_t count)
{
    const struct resources request = function_request(f);
    struct resources free = t->free;
    for (size_t k = 0; k < count; k++) {
        t->gone[t->gone_count + k] = moved[k]->hold;
        free = resources_add(free, instance_resources(moved[k]), 1);
    }
    p->plan.steps++;
    return request.memory_bytes <= free.memory_bytes &&
           (request.gpu_millis == 0 || request.gpu_millis <= free.gpu_millis) &&
           fleet_failing(f->group, t->node->placed, t->gone, t->gone_count + count) == 0;
}

/* The fullest of a few sites that fit an instance of f without further moves; NULL: none fits. */
static struct site *site_find(struct planner *p, const struct function_state *f,
                              const struct site *except)
{
    struct site *best = NULL;
    uint32_t left = SITES_COMPARED_MAX;
    for (struct site *t = p->sites; t != NULL && left > 0 && p->plan.steps < STEPS_MAX;
         t = t->next) {
        if (t != except && fits(p, f, t, NULL, 0)) {
            best = best == NULL || t->free.memory_bytes < best->free.memory_bytes ? t : best;
            left--;
        }
    }
    return best;
}

static void site_take(struct site *t, const struct function_state *f, int64_t times)
{
    t->free = resources_add(t->free, function_request(f), -times);
}

/* ---- Choosing ---- */

static int larger_first(const void *a, const void *b)
{
    const struct instance *x = *(struct instance *const *)a, *y = *(struct instance *const *)b;
    if (x->memory_bytes != y->memory_bytes) {
        return x->memory_bytes > y->memory_bytes ? -1 : 1;
    }
    return (x->sequence > y->sequence) - (x->sequence < y->sequence);
}

static int smaller_first(const void *a, const void *b)
{
    return -larger_first(a, b);
}

/* Drops the moves that f does not need. Returns how many remain. */
static size_t trim(struct planner *p, const struct function_state *f, const struct site *t,
                   struct instance **moved, size_t count)
{
    qsort(moved, count, sizeof(struct instance *), p->spares_large ? smaller_first : larger_first);
    for (size_t k = count; k-- > 0;) {
        struct instance *tried = moved[k];
        moved[k] = moved[count - 1];
        if (fits(p, f, t, moved, count - 1)) {
            p->had_choice = true;
            count--;
        } else {
            moved[k] = tried;
        }
    }
    qsort(moved, count, sizeof(struct instance *), larger_first);
    return count;
}

/* Lists instances whose moves free the site for f. Each fits elsewhere by itself. */
static size_t moves_choose(struct planner *p, const struct function_state *f, const struct site *t,
                           struct instance **out)
{
    size_t candidates = 0, count = 0;
    for (struct instance *i = t->node->instances; i != NULL; i = i->node_next) {
        out[candidates] = i;
        candidates += may_move(p, i);
    }
    if (!fits(p, f, t, out, candidates)) {
        return 0;
    }
    for (size_t k = 0; k < candidates; k++) {
        out[count] = out[k];
        count += site_find(p, out[k]->function, t) != NULL;
    }
    return fits(p, f, t, out, count) ? trim(p, f, t, out, count) : 0;
}

/* Adds the moves to the plan, if their replacements fit all together. */
static bool moves_add(struct planner *p, struct site *from, struct instance *const *moved,
                      size_t count)
{
    struct site *to[MOVE_PLAN_MAX];
    if (count == 0 || p->plan.count + count > MOVE_PLAN_MAX) {
        return false;
    }
    for (size_t k = 0; k < count; k++) {
        to[k] = site_find(p, moved[k]->function, from);
        if (to[k] == NULL) {
            for (size_t n = 0; n < k; n++) {
                site_take(to[n], moved[n]->function, -1);
            }
            return false;
        }
        site_take(to[k], moved[k]->function, 1);
    }
    for (size_t k = 0; k < count; k++) {
        p->plan.moved[p->plan.count++] = moved[k];
        from->gone[from->gone_count++] = moved[k]->hold;
        site_take(from, moved[k]->function, -1);
    }
    return true;
}

/* Plans an instance of f, with moves if it needs them. */
static bool place(struct planner *p, const struct function_state *f)
{
    struct site *found = site_find(p, f, NULL);
    for (struct site *t = p->sites; t != NULL && found == NULL && p->plan.steps < STEPS_MAX;
         t = t->next) {
        struct instance **moved =
            mem_must(mem_zalloc(t->node->instances_count + 1, sizeof(struct instance *)));
        found = moves_add(p, t, moved, moves_choose(p, f, t, moved)) ? t : NULL;
        mem_free(moved);
    }
    if (found != NULL) {
        site_take(found, f, 1);
    }
    return found != NULL;
}

/* A surplus instance on the same node would take over for scaling.min, and be in the way again. */
static void surplus_add(struct move_plan *plan)
{
    for (size_t k = plan->count; k-- > 0;) {
        const struct instance *moved = plan->moved[k];
        for (struct instance *i = moved->node->instances; i != NULL && plan->count < MOVE_PLAN_MAX;
             i = i->node_next) {
            if (i->function == moved->function && is_available(plan, i) &&
                !headroom_is_within_min(i)) {
                plan->moved[plan->count++] = i;
            }
        }
    }
}

static bool suits(const struct function_state *f, const struct node *n)
{
    return f != NULL && fleet_failing_empty(f->group, n->placed) == 0;
}

/* Adds a sample of the nodes that could run the child or its callee, or else of the other nodes.
 * False: evictions are enough, as they usually are. */
static bool sites_add(struct planner *p, const struct function_state *callee, bool suitable)
{
    const struct core *c = p->child.core;
    const struct function_state *f = p->child.function;
    const uint64_t steps_max = p->plan.steps + SURVEY_STEPS_MAX;
    struct node *n = f->claim.cursor;
    for (uint32_t left = HASH_COUNT(c->nodes); left > 0 && p->plan.steps < steps_max; left--) {
        n = n != NULL ? n : c->nodes;
        if ((suits(f, n) || suits(callee, n)) != suitable) {
            p->skipped++;
        } else if (fits(p, f, site_add(p, n), NULL, 0) && callee == NULL) {
            return false;
        }
        n = n->hh.next;
    }
    return true;
}

/* callee: needs a place too; or NULL. */
static bool plan_make(struct planner *p, const struct function_state *callee)
{
    if (sites_add(p, callee, true)) {
        (void)sites_add(p, callee, false);
    }
    const bool found = (callee == NULL || place(p, callee)) && place(p, p->child.function);
    p->plan.count = found ? p->plan.count : 0;
    p->plan.steps += p->skipped;
    surplus_add(&p->plan);
    struct site *t, *next;
    DL_FOREACH_SAFE(p->sites, t, next) {
        mem_free(t->gone);
        mem_free(t);
    }
    return found;
}

struct move_plan move_plan_find(const struct core *c, struct core_time now,
                                const struct function_state *child)
{
    struct headroom_check k = {.core = c, .function = child};
    const struct function_state *callee = headroom_lacking(&k);
    struct planner p = {.child = claimant_of(c, now, child)};
    if (!plan_make(&p, callee) && p.had_choice) {
        k.steps += p.plan.steps;
        p = (struct planner){.child = p.child, .spares_large = true};
        (void)plan_make(&p, callee);
    }
    p.plan.steps += k.steps;
    return p.plan;
}
