#include "simulations/pool_checks.h"

#include "scheduler/state/pools.h"
#include "simulations/instances.h"
#include "simulations/invariants.h"
#include "simulations/ledger.h"

#include <string.h>

enum {
    GROW_S = 45, /* for waiting work to cause an `add`, also under a new leader */
    WORK_S = 60, /* after which work that has ended is no reason for an `add` */
    EMPTY_S = 8 * 60,
    EMPTY_MAX = 1,  /* the spare machine */
    PLACING_S = 30, /* after which the instances of a machine that left have found their nodes */
};

/* A machine has begun to leave with an instance of the function. */
struct promise {
    char machine[NAME_BYTES_MAX + 1];
    uint32_t nodes;   /* over which the function was spread */
    uint64_t idle_us; /* until when scaling.idle keeps the instance */
    uint64_t due_us;  /* 0: the machine is still there */
};

struct pool_checks {
    uint32_t unserved_s[POOL_FUNCTIONS_MAX]; /* for which a machine could have been added for it */
    struct promise promises[POOL_FUNCTIONS_MAX];
    uint64_t worked_us;   /* when there last was work that fits a machine */
    uint64_t outdated_us; /* when a machine last had to be replaced */
    uint64_t futile_us;   /* when a machine was last added without such a reason */
};

#define VIOLATE(w, ...) invariants_violate(w, INVARIANT_POOLS, __VA_ARGS__)

struct pool_checks *pool_checks_new(void)
{
    return mem_must(mem_zalloc(1, sizeof(struct pool_checks)));
}

static bool is_within(const struct world *w, uint64_t at_us, uint64_t seconds)
{
    return at_us != 0 && world_now(w) <= at_us + seconds * SECOND_US;
}

static bool is_healthy(const struct world *w)
{
    return w->pools->healthy && !w->pools->deleting;
}

static bool is_outdated(const struct world *w, const struct cloud_host *h)
{
    return strcmp(h->image, w->pools->image) != 0 || host_find(w->cloud, h->name) != h ||
           (w->pools->ages && !is_within(w, h->created_us, POOL_MAX_AGE_S - GROW_S));
}

/* ---- What always holds ---- */

/* A replacement may exceed max by one machine. */
static void max_check(struct world *w)
{
    struct pool_checks *k = w->pools->checks;
    uint32_t names = 0;
    for (const struct cloud_host *h = w->cloud->hosts; h != nullptr; h = h->next) {
        names += !h->unasked && host_find(w->cloud, h->name) == h;
        k->outdated_us = !h->unasked && is_outdated(w, h) ? world_now(w) : k->outdated_us;
    }
    if (names > w->pools->max + is_within(w, k->outdated_us, POOL_SURPLUS_S)) {
        VIOLATE(w, "%u machines run, above max %u", names, w->pools->max);
    }
}

uint32_t pool_checks_nodes_lost(const struct world *w, const struct catalog *c)
{
    uint32_t lost = 0;
    for (const struct catalog_node *n = c->nodes; n != nullptr; n = n->hh.next) {
        const struct sim_agent *a = agents_find(w->agents, n->name);
        lost += a->core == nullptr || agent_core_leader(a->core) == 0;
    }
    return lost;
}

/* A removal ends all machines of a name, so a duplicate waits for the drain of its namesake. */
static bool namesake_finishes_work(const struct cloud *cloud, const struct cloud_host *h)
{
    const struct cloud_host *other = cloud->hosts;
    while (other != nullptr &&
           !(strcmp(other->name, h->name) == 0 && other->leaving && host_is_connected(other) &&
             agent_core_stats(other->agent->core).attempts > 0)) {
        other = other->next;
    }
    return other != nullptr;
}

/* A machine that is no connected node is of no use. Time does not count while nobody can remove it:
 * without a runner, or while a list or a removal fails. Nor does it count for a lost node while
 * another is lost, since the brake may hold. */
static void surplus_check(struct world *w, const struct catalog *c)
{
    const struct cloud *cloud = w->cloud;
    const bool possible =
        cloud->runners[0].life + cloud->runners[1].life != 0 && cloud->calls_failing == 0;
    for (struct cloud_host *h = cloud->hosts; h != nullptr && possible; h = h->next) {
        if (host_is_connected(h)) {
            h->useless_s = 0;
        } else if (!namesake_finishes_work(cloud, h) &&
                   (catalog_node_find(c, h->name) == nullptr || pool_checks_nodes_lost(w, c) < 2)) {
            h->useless_s++;
        }
        if (h->useless_s > POOL_SURPLUS_S) {
            VIOLATE(w, "the surplus machine %s has lived for 15 minutes", h->name);
        }
    }
}

void pool_checks_removing(struct world *w, const struct cloud_host *h)
{
    if (h->agent == nullptr || h->agent->core == nullptr || (h->was_cut && !host_is_connected(h))) {
        return;
    }
    const struct agent_core_stats s = agent_core_stats(h->agent->core);
    if (s.attempts + s.results_kept + s.results_held > 0) {
        VIOLATE(w, "%s was removed with work on it", h->name);
    }
}

/* Other faults stop instances for their own reasons. */
void pool_checks_stopping(struct world *w, const struct instance_run *i)
{
    const struct cloud_host *h =
        w->cloud == nullptr ? nullptr : host_find(w->cloud, i->agent->name);
    const bool calm = (w->features & feature_faults() & ~FEATURE_BIT(CLOUD_FAULTS)) == 0;
    if (h != nullptr && h->agent == i->agent && h->leaving && !h->was_cut && i->running > 0 &&
        i->function->tree.callees_count == 0 && (calm || w->pools->healthy)) {
        VIOLATE(w, "an instance on %s was stopped with work on it", h->name);
    }
}

/* ---- Growing ---- */

static void growth_check(struct world *w, const struct function_record *r)
{
    const struct function *f = r->function;
    struct pool_checks *k = w->pools->checks;
    uint32_t *unserved_s = &k->unserved_s[f - w->functions];
    /* A call that is sent just before each sample is on its way, and has not waited. */
    const bool call_waits = r->waiting_us != 0 && world_ms_since(w, r->waiting_us) > 0;
    const bool waits = !f->directory && (call_waits || r->queued > 0 || r->ready < r->min);
    if (waits || (!f->directory && r->busy > 0)) {
        k->worked_us = world_now(w);
    }
    /* A start can be quicker than the next sample. */
    const bool starts = r->starting > 0 || is_within(w, r->began_us, 1);
    const bool unserved =
        is_healthy(w) && waits && !starts && r->ready < f->scale_max && pools_can_grow(w);
    *unserved_s = unserved ? *unserved_s + 1 : 0;
    if (*unserved_s > GROW_S) {
        VIOLATE(w, "%s has waited for %d s, and the pool stays at %u of %u machines", f->name,
                GROW_S, hosts_count(w->cloud), w->pools->max);
    }
}

/* One machine may have to show what fits it, for each change of the options. */
void pool_checks_adding(struct world *w, const char *name)
{
    const struct pools *p = w->pools;
    struct pool_checks *k = p->checks;
    uint32_t serving = 0, least = p->min;
    for (const struct cloud_host *h = w->cloud->hosts; h != nullptr; h = h->next) {
        serving += !h->leaving;
    }
    for (const struct function *f = w->functions; f < w->functions + w->functions_count; f++) {
        least = f->spread != nullptr && f->scale_min > least ? f->scale_min : least;
    }
    if (!is_healthy(w) || serving < least || is_within(w, k->worked_us, WORK_S) ||
        is_within(w, k->outdated_us, WORK_S)) {
        return;
    }
    if (k->futile_us > p->set_us) {
        VIOLATE(w, "%s is the second machine that is added though no work fits it", name);
    }
    k->futile_us = world_now(w);
}

/* Whether the instance works, or the manifest keeps it. */
static bool is_needed(const struct world *w, const struct instance_run *i)
{
    const struct function *f = i->function;
    return !i->gone && (i->running > 0 || f->scale_min > 0 ||
                        is_within(w, i->returned_us, 1 + f->idle_ms / 1000));
}

static void empty_check(struct world *w)
{
    uint32_t empty = 0;
    for (struct cloud_host *h = w->cloud->hosts; h != nullptr; h = h->next) {
        const struct instance_run *i = h->agent != nullptr ? h->agent->instances : nullptr;
        while (i != nullptr && !is_needed(w, i)) {
            i = i->next;
        }
        h->empty_s = i == nullptr && w->pools->steady ? h->empty_s + 1 : 0;
        empty += h->empty_s > EMPTY_S;
    }
    if (empty > EMPTY_MAX && hosts_count(w->cloud) > w->pools->min + EMPTY_MAX) {
        VIOLATE(w, "%u of %u machines stay empty under a steady load", empty,
                hosts_count(w->cloud));
    }
}

/* ---- Shrinking ---- */

static uint32_t nodes_with(const struct world *w, const struct function *f)
{
    uint32_t nodes = 0;
    for (const struct sim_agent *a = w->agents->each; a < w->agents->each + w->agents->count; a++) {
        const struct instance_run *i = a->instances;
        while (i != nullptr && (i->gone || i->function != f)) {
            i = i->next;
        }
        nodes += i != nullptr;
    }
    return nodes;
}

static void leaving_check(struct world *w, const struct cloud_host *h)
{
    uint32_t serving = 0;
    for (const struct cloud_host *other = w->cloud->hosts; other != nullptr; other = other->next) {
        serving += other->agent != nullptr && !other->leaving;
    }
    if (serving < w->pools->min) {
        VIOLATE(w, "%s leaves before a successor serves, so %u of min %u are left", h->name,
                serving, w->pools->min);
    }
    const struct instance_run *i = h->agent->instances;
    for (; i != nullptr && !is_outdated(w, h); i = i->next) {
        const struct function *f = i->function;
        struct promise *p = &w->pools->checks->promises[f - w->functions];
        if (!i->gone && !i->stopping && i->ready) {
            const uint32_t nodes = f->spread != nullptr ? nodes_with(w, f) : 0;
            const uint64_t used_us = i->running > 0 ? world_now(w) : i->returned_us;
            *p = (struct promise){.nodes = nodes < f->scale_min ? nodes : f->scale_min,
                                  .idle_us = used_us == 0 ? 0 : used_us + f->idle_ms * MS_US};
            memcpy(p->machine, h->name, sizeof p->machine);
        }
    }
}

static void promise_check(struct world *w, const struct function *f, struct promise *p)
{
    if (p->due_us == 0 || world_now(w) < p->due_us) {
        return;
    }
    const uint32_t nodes = nodes_with(w, f);
    /* The instance has outlasted the machine, and a later burst has taken its place. */
    const bool displaced = ledger_record(w, f)->displaced_us > p->due_us - PLACING_S * SECOND_US;
    if (is_healthy(w) && nodes < p->nodes) {
        VIOLATE(w, "the removal of %s leaves %s on %u of %u nodes, despite its spread", p->machine,
                f->name, nodes, p->nodes);
    } else if (is_healthy(w) && nodes == 0 && world_now(w) < p->idle_us && !displaced) {
        VIOLATE(w, "the removal of %s leaves %s no instance, within its scaling.idle", p->machine,
                f->name);
    }
    *p = (struct promise){.due_us = 0};
}

void pool_checks_moved(struct world *w, const struct command_machine_move *move)
{
    if (w->pools->steady) {
        VIOLATE(w, "the pool changed under a steady load: %s is %s: %s", move->name,
                machine_state_name(move->state), move->why);
    }
    for (struct cloud_host *h = w->cloud->hosts; h != nullptr; h = h->next) {
        if (strcmp(h->name, move->name) != 0) {
            continue;
        }
        h->leaving = move->state == MACHINE_LEAVING || move->state == MACHINE_REMOVING;
        if (move->state == MACHINE_REMOVING) {
            pool_checks_removing(w, h);
        } else if (h->leaving && h->agent != nullptr && is_healthy(w)) {
            leaving_check(w, h);
        }
    }
    for (size_t k = 0; k < w->functions_count && move->state == MACHINE_REMOVING; k++) {
        struct promise *p = &w->pools->checks->promises[k];
        if (strcmp(p->machine, move->name) == 0) {
            p->due_us = world_now(w) + PLACING_S * SECOND_US;
        }
    }
}

void pool_checks_sample(struct world *w, const struct catalog *c)
{
    max_check(w);
    surplus_check(w, c);
    empty_check(w);
    for (size_t k = 0; k < w->functions_count; k++) {
        growth_check(w, &w->ledger->records[k]);
        promise_check(w, &w->functions[k], &w->pools->checks->promises[k]);
    }
}
