/* A function whose next instance fits nowhere gets room, by the first of these that gives some:
 *
 *     instances that stop anyway
 *     its own revision before, while more than one instance of that serves (rollout.c)
 *     idle instances that functions of no higher priority can do without, the least recently used
 *     first
 *     instances of lower priority: idle ones, then those that run durable attempts; a call is
 *     never ended
 *     the last instance of its own revision before
 *     an instance of the function that holds the most, if that is more than its own share would be
 *
 * scaling.min alone takes room only from lower priorities. The node is reserved for the function
 * meanwhile, so that the room goes to whom it was made for. */
#include "scheduler/core/preemption.h"

#include "scheduler/core/core_internal.h"
#include "scheduler/core/decisions.h"
#include "scheduler/core/functions.h"
#include "scheduler/core/instances.h"
#include "scheduler/core/node_gpus.h"
#include "scheduler/core/nodes.h"
#include "scheduler/core/preemption_plan.h"
#include "scheduler/core/rollout.h"
#include "scheduler/core/trials.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    DEPLOY_ASKS_US = 30000000, /* a deploy that nobody waits for asks others for so long */
    NODES_AT_ONCE_MAX = 64,
    COMPARED = 16,        /* nodes more than are needed, before anybody is preempted */
    PAUSE_US_A_STEP = 50, /* after a long search in vain, so that other functions get their turn */
    SHARE_ONE = 1000000,
    LOSSES_SPARE = 1u << LOSS_SPARE,
};

/* ---- Reservations ---- */

static void unreserve(struct node *n)
{
    if (n->room.reserved != NULL) {
        DL_DELETE2(n->room.reserved->room.nodes, n, room.reserved_prev, room.reserved_next);
        n->room.reserved = NULL;
    }
}

static void reserve(struct node *n, struct core_time now, struct function_state *f)
{
    unreserve(n);
    n->room.reserved = f;
    n->room.until_us = now.mono_us + RESERVED_US;
    DL_APPEND2(f->room.nodes, n, room.reserved_prev, room.reserved_next);
}

/* Devices that are being checked are not free yet. */
static bool is_fresh(const struct node *n, struct core_time now)
{
    return now.mono_us < n->room.until_us || n->gpu_unchecked;
}

/* While a victim's calls run, the node is closed only to those who would have to give way again. */
static bool would_give_way(const struct node *n, const struct function_state *f)
{
    const struct function_state *g = n->room.reserved;
    for (const struct instance *i = g->room.victims; i != NULL; i = i->victim_next) {
        if (i->node == n && (i->function == f || f->priority < g->priority)) {
            return true;
        }
    }
    return false;
}

enum reserved preemption_reserved(const struct node *n, struct core_time now,
                                  const struct function_state *f)
{
    const struct function_state *g = n->room.reserved;
    if (g == NULL || g == f || g->priority < f->priority) {
        return RESERVED_NOT;
    }
    /* Among equals a function's first instance does not wait. */
    if (is_fresh(n, now) && (f->instances != NULL || g->priority > f->priority)) {
        return RESERVED_BRIEFLY;
    }
    return would_give_way(n, f) ? RESERVED_LONG : RESERVED_NOT;
}

/* Whether room is being made there for another function, which is at least as urgent. */
static bool is_anothers(const struct node *n, struct core_time now, const struct function_state *f)
{
    const struct function_state *g = n->room.reserved;
    return g != NULL && g != f && g->priority >= f->priority &&
           (is_fresh(n, now) || would_give_way(n, f));
}

void preemption_taken(struct function_state *f, struct node *n)
{
    if (n->room.reserved == f) {
        unreserve(n);
    }
}

void preemption_node_changed(struct core *c, struct node *n)
{
    bool clearing = n->stopping > 0 || n->gpu_unchecked;
    if (clearing && !n->room.clearing) {
        DL_APPEND2(c->room.clearing, n, room.clearing_prev, room.clearing_next);
    } else if (!clearing && n->room.clearing) {
        DL_DELETE2(c->room.clearing, n, room.clearing_prev, room.clearing_next);
    }
    n->room.clearing = clearing;
}

void preemption_node_gone(struct core *c, struct node *n)
{
    n->gpu_unchecked = false;
    preemption_node_changed(c, n);
    unreserve(n);
}

/* ---- Victims ---- */

static void victim_drop(struct instance *i)
{
    if (i->gives_way_to != NULL) {
        DL_DELETE2(i->gives_way_to->room.victims, i, victim_prev, victim_next);
        i->gives_way_to = NULL;
    }
}

static void victim_add(struct core_time now, struct function_state *f, struct instance *i)
{
    victim_drop(i);
    i->gives_way_to = f;
    DL_APPEND2(f->room.victims, i, victim_prev, victim_next);
    reserve(i->node, now, f);
}

void preemption_spare(struct instance *i)
{
    victim_drop(i);
    i->evicting = false;
    i->preempted = false;
}

bool preemption_is_claimed(const struct function_state *f)
{
    return f->room.victims != NULL || f->room.nodes != NULL;
}

void preemption_forget(struct core *c, struct function_state *f)
{
    f->room.in_vain = false;
    while (f->room.nodes != NULL) {
        unreserve(f->room.nodes);
    }
    while (f->room.victims != NULL) {
        struct instance *i = f->room.victims;
        victim_drop(i);
        if (i->preempted) {
            preemption_spare(i);
            instance_changed(c, i);
        }
    }
}

void preemption_by_priority(struct core *c, struct core_time now, struct instance *i)
{
    if (!i->preempted || i->state == INSTANCE_STOPPING || instance_runs_calls(i) ||
        i->gives_way_to->pending_us == 0) {
        return;
    }
    char text[REASON_BYTES_MAX];
    (void)snprintf(text, sizeof text, "preempted by %s, which has a higher priority",
                   decisions_other(i->function->name, i->gives_way_to->name));
    if (i->inflight == 0) {
        instance_retire(c, now, i, text);
        return;
    }
    i->forced = true; /* Its attempts end as those of a lost node: they use up no retry. */
    c->stats.attempts_preempted += i->inflight;
    instance_kill(c, now, i, text);
}

struct function_state *preemption_left(struct core_time now, struct instance *i)
{
    struct function_state *heir = i->gives_way_to;
    if (heir != NULL && !is_anothers(i->node, now, heir)) {
        /* Until its GPUs are checked, or the other victims are gone. */
        reserve(i->node, now, heir);
    }
    return heir;
}

uint32_t preemption_failing_without(const struct instance *i, const struct function_state *f,
                                    const struct revision_state *side)
{
    const struct node *n = i->node;
    struct fleet_hold **gone =
        mem_must(mem_zalloc(n->instances_count, sizeof(struct fleet_hold *)));
    size_t count = 0;
    for (const struct instance *k = n->instances; k != NULL; k = k->node_next) {
        if (k->function == i->function && (side == NULL || k->side == side)) {
            gone[count++] = k->hold;
        }
    }
    uint32_t failing = fleet_failing(f->group, n->placed, gone, count);
    mem_free(gone);
    return failing;
}

/* One without GPUs makes none where those are what is lacking. */
bool preemption_is_made_by(const struct instance *i, const struct function_state *f)
{
    const uint32_t gpus = 1u << FLEET_CHECK_GPU | 1u << FLEET_CHECK_GPU_DIRTY;
    const uint32_t apart = 1u << FLEET_CHECK_ANTI_AFFINITY;
    if (fleet_failing_empty(f->group, i->node->placed) != 0) {
        return false;
    }
    uint32_t failing = fleet_failing(f->group, i->node->placed, &i->hold, 1);
    return (i->gpus > 0 || (failing & gpus) == 0) &&
           ((failing & apart) == 0 || (preemption_failing_without(i, f, NULL) & apart) == 0);
}

/* ---- Searching for nodes ---- */

struct found {
    struct node *node;
    uint64_t cost;
    uint32_t places;
    size_t order;
};

struct search {
    struct core *core;
    struct core_time now;
    struct function_state *function;
    uint32_t wanted; /* places that are still needed */
    unsigned losses;
    uint64_t stamp, steps;
    uint64_t coming; /* the stamp of the nodes on which room comes by itself */
    struct found found[NODES_AT_ONCE_MAX + COMPARED];
    size_t count;
};

static void search_gain(struct search *s, uint32_t places)
{
    s->wanted -= places < s->wanted ? places : s->wanted;
}

static void search_begin(struct search *s, unsigned losses)
{
    s->losses = losses;
    s->stamp = ++s->core->room.stamp;
    s->count = 0;
}

/* Notes the node if a plan makes room there. */
static void search_try(struct search *s, struct node *n)
{
    s->steps++;
    if (n->room.stamp == s->stamp || n->room.stamp == s->coming ||
        is_anothers(n, s->now, s->function)) {
        return;
    }
    n->room.stamp = s->stamp;
    struct preemption_plan plan;
    if (preemption_plan_open(&plan, s->core, n, s->function, s->losses, &s->steps)) {
        s->found[s->count] =
            (struct found){.node = n, .cost = plan.cost, .places = plan.places, .order = s->count};
        s->count++;
        preemption_plan_close(&plan);
    }
}

static void give_way(struct search *s, const struct victim *v)
{
    struct instance *i = v->instance;
    const struct function_state *f = s->function;
    victim_add(s->now, s->function, i);
    if (v->loss == LOSS_SPARE) {
        char text[REASON_BYTES_MAX];
        (void)snprintf(text, sizeof text, "evicted for %s",
                       decisions_other(i->function->name, f->name));
        instance_retire(s->core, s->now, i, text);
        return;
    }
    i->evicting = true;
    i->preempted = true;
    instance_changed(s->core, i);
    if (v->loss == LOSS_CALLS) {
        decisions_of(s->core, s->now, ABOUT(.function = i->function->name),
                     "an instance on %s is preempted by %s, which has a higher priority, once its "
                     "calls finish",
                     i->node->name, decisions_other(i->function->name, f->name));
    }
    preemption_by_priority(s->core, s->now, i);
}

/* Each node is planned anew: what has stopped on the one before is no longer spare. True: room
 * comes on some node. */
static bool search_act(struct search *s)
{
    bool acted = false;
    for (size_t k = 0; k < s->count && s->wanted > 0; k++) {
        struct preemption_plan plan;
        if (preemption_plan_open(&plan, s->core, s->found[k].node, s->function, s->losses,
                                 &s->steps)) {
            for (size_t v = 0; v < plan.count; v++) {
                give_way(s, &plan.victims[v]);
                /* It may have been one of those that serve for the revision before. */
                rollout_update(s->core, s->now, plan.victims[v].instance->function);
            }
            search_gain(s, plan.places);
            preemption_plan_close(&plan);
            acted = true;
        }
    }
    return acted;
}

/* Takes off what is wanted the nodes on which enough stops anyway. True: there are some. */
static bool count_coming(struct search *s)
{
    search_begin(s, 0);
    struct node *n = s->core->room.clearing;
    for (; n != NULL && s->count < s->wanted; n = n->room.clearing_next) {
        search_try(s, n);
    }
    s->coming = ++s->core->room.stamp;
    for (size_t k = 0; k < s->count; k++) {
        s->found[k].node->room.stamp = s->coming;
        search_gain(s, s->found[k].places);
    }
    return s->count > 0;
}

static bool stop_spare(struct search *s)
{
    search_begin(s, LOSSES_SPARE);
    struct instance *i = s->core->idle;
    while (i != NULL && s->count < s->wanted) {
        struct instance *next = i->shelf_next;
        if (function_surplus(i->function) == 0) {
            instance_keep(s->core, i); /* No later search passes it. */
        } else if (i->function != s->function) {
            search_try(s, i->node);
        } else {
            s->steps++;
        }
        i = next;
    }
    return search_act(s);
}

/* ---- Priorities ---- */

static int by_cost(const void *a, const void *b)
{
    const struct found *x = a, *y = b;
    return x->cost != y->cost ? (x->cost > y->cost) - (x->cost < y->cost)
                              : (x->order > y->order) - (x->order < y->order);
}

static void try_priority(struct search *s, uint32_t priority)
{
    const size_t enough = s->wanted + COMPARED;
    struct function_state *g = s->core->functions;
    for (; g != NULL && s->count < enough; g = g->hh.next, s->steps++) {
        struct instance *i = g->priority == priority ? g->instances : NULL;
        for (; i != NULL && s->count < enough; i = i->next) {
            search_try(s, i->node);
        }
    }
}

static bool preempt_by(struct search *s, unsigned losses)
{
    search_begin(s, losses);
    for (uint32_t priority = 1; priority < s->function->priority; priority++) {
        if (s->core->priorities[priority] > 0) {
            try_priority(s, priority);
        }
    }
    qsort(s->found, s->count, sizeof s->found[0], by_cost);
    return search_act(s);
}

/* Each loss is tried on all nodes before the next. Calls are waited for on one node at a time. A
 * revision that does not start ends no work. */
static bool preempt(struct search *s, unsigned losses)
{
    const struct function_state *f = s->function;
    losses |= 1u << LOSS_IDLE;
    if (preempt_by(s, losses)) {
        return true;
    }
    if (f->side->ready == 0 && f->side->failures >= TRIAL_FAILURES_MAX) {
        return false;
    }
    losses |= 1u << LOSS_DURABLE;
    if (preempt_by(s, losses)) {
        return true;
    }
    s->wanted = 1;
    return f->room.victims == NULL && preempt_by(s, losses | 1u << LOSS_CALLS);
}

/* ---- Shares ---- */

static uint64_t share_of(uint64_t held, uint64_t all)
{
    return (uint64_t)((unsigned __int128)held * SHARE_ONE / (all + 1));
}

/* The largest of the shares of the ready nodes' CPU, memory and GPUs: the dominant share (Ghodsi
 * and others, NSDI 2011). */
static uint64_t dominant_share(const struct holdings *h, const struct fleet_totals *all)
{
    uint64_t cpu = share_of(h->cpu_millis, all->cpu_millis);
    uint64_t memory = share_of(h->memory_mib, all->memory_bytes >> 20);
    uint64_t gpus = share_of(h->gpu_millis, (all->gpus + 1) * 1000 - 1);
    uint64_t most = cpu > memory ? cpu : memory;
    return most > gpus ? most : gpus;
}

static uint64_t share_with_one_more(const struct function_state *f, const struct fleet_totals *all)
{
    const struct function_spec *spec = &f->current->spec;
    struct holdings h = f->holds;
    h.cpu_millis += spec->cpu_millis;
    h.memory_mib += spec->memory_bytes >> 20;
    h.gpu_millis += gpu_millis_of(spec->gpu_count, spec->gpu_share_millis);
    return dominant_share(&h, all);
}

/* Room is gathered on the node where it was begun; else the least recently used goes first. */
static bool is_before(const struct instance *i, const struct instance *other,
                      const struct function_state *f)
{
    if (other == NULL) {
        return true;
    }
    bool begun = i->node->room.reserved == f;
    return begun != (other->node->room.reserved == f) ? begun : i->used_us < other->used_us;
}

/* The first instance of g whose end is of use. *busy: one of g is on its way out
 * already, so that its share is not known. */
static struct instance *victim_of(struct search *s, const struct function_state *g, bool *busy)
{
    struct instance *victim = NULL;
    *busy = false;
    for (struct instance *i = g->instances; i != NULL; i = i->next, s->steps++) {
        *busy = *busy || i->evicting || (i->state == INSTANCE_STOPPING && node_ready(i->node));
        if (is_before(i, victim, s->function) && instance_usable(i) &&
            !is_anothers(i->node, s->now, s->function) && preemption_is_made_by(i, s->function)) {
            victim = i;
        }
    }
    return victim;
}

/* One function holds everything and another has work and less than its share: the first gives an
 * instance back as soon as what runs there has ended. */
static bool evict(struct search *s)
{
    struct core *c = s->core;
    struct function_state *f = s->function;
    const struct fleet_totals all = fleet_totals(c->fleet);
    uint64_t most = share_with_one_more(f, &all);
    struct instance *victim = NULL;
    bool busy = false;
    for (struct function_state *g = c->functions; g != NULL; g = g->hh.next, s->steps++) {
        bool may = g != f && g->priority <= f->priority && function_surplus(g) > 0;
        uint64_t share = may ? dominant_share(&g->holds, &all) : 0;
        bool g_busy;
        struct instance *of_g = share > most ? victim_of(s, g, &g_busy) : NULL;
        if (of_g != NULL) {
            most = share;
            victim = of_g;
            busy = g_busy;
        }
    }
    if (victim == NULL || busy) {
        return false;
    }
    victim_add(s->now, f, victim);
    victim->evicting = true;
    instance_changed(c, victim);
    decisions_of(c, s->now, ABOUT(.function = victim->function->name),
                 "an instance on %s is evicted for %s, which has less than its share",
                 victim->node->name, decisions_other(victim->function->name, f->name));
    return true;
}

/* ---- The order of it all ---- */

/* True: room comes. */
static bool search_run(struct search *s, bool waits)
{
    struct core *c = s->core;
    struct function_state *f = s->function;
    bool hands_over = rollout_wanted(f) > 0, urgent = waits || hands_over;
    bool coming = count_coming(s);
    if (s->wanted == 0) {
        return true;
    }
    s->steps += hands_over ? f->instances_count : 0;
    /* The last one that serves stays if another function can do without one. */
    if (urgent && !coming && function_serving(f) > 1 && rollout_yield(c, s->now, f, false)) {
        return true;
    }
    bool asks = waits || (hands_over && s->now.mono_us - f->pending_us < DEPLOY_ASKS_US);
    if ((asks && stop_spare(s)) || coming || preempt(s, asks ? LOSSES_SPARE : 0)) {
        return true;
    }
    if (urgent && rollout_yield(c, s->now, f, function_serving(f) <= 1)) {
        return true;
    }
    return waits && f->room.victims == NULL && evict(s);
}

static bool has_lower(const struct core *c, const struct function_state *f)
{
    for (uint32_t priority = 1; priority < f->priority; priority++) {
        if (c->priorities[priority] > 0) {
            return true;
        }
    }
    return false;
}

void preemption_make(struct core *c, struct core_time now, struct function_state *f,
                     uint32_t wanted)
{
    c->room.wanted = true;
    if (!f->pending_for_good && !f->obstacles.never && f->priority > c->room.priority) {
        c->room.priority = f->priority;
    }
    bool waits = function_demand(c, f) > 0;
    if (f->obstacles.never || (!waits && rollout_wanted(f) == 0 && !has_lower(c, f)) ||
        now.mono_us < f->room.search_us || !effort_allows(&c->effort, f->room.in_vain)) {
        return;
    }
    /* A burst may be over before its instances are there: their number doubles at most. */
    uint32_t have = f->side->ready + f->side->starting;
    uint32_t max = have == 0 ? 1 : have < NODES_AT_ONCE_MAX ? have : NODES_AT_ONCE_MAX;
    struct search s = {.core = c,
                       .now = now,
                       .function = f,
                       .wanted = wanted < max ? wanted : max,
                       .coming = UINT64_MAX};
    bool comes = search_run(&s, waits);
    effort_spend(&c->effort, s.steps);
    f->room.in_vain = !comes;
    if (s.steps > EFFORT_STEPS_FREE) {
        function_rest(c, f); /* The budget goes to others first. */
        function_wake(c, f);
        f->room.search_us = now.mono_us + (comes ? s.steps : s.steps * PAUSE_US_A_STEP);
    }
}
