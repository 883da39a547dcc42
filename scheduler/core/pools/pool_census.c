#include "scheduler/core/pools/pool_census.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/durable.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/node_gpus.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/pool_machines.h"
#include "scheduler/core/model/pool_states.h"
#include "scheduler/core/releases/release_runs.h"
#include "scheduler/core/releases/release_starts.h"
#include "scheduler/core/scaling/demand.h"
#include "scheduler/placement/pool_forecast.h"

#include <stdio.h>
#include <string.h>

static_assert((int)POOLS_MAX <= (int)PLAN_POOLS_MAX, "each pool has a bit");

enum {
    SLICE_OBJECTS_MAX = 2048, /* functions, instances and nodes */
    SLICE_STEPS_MAX = 4096,
    SPREAD_NODES_MIN = 2,
    BRIEF_RUNS_MIN = 4, /* within a boot time */
    BETWEEN_WAITS_US = 2000000,
    RUN_US_ASSUMED = 1000000,
    ROLLOUT_PATIENCE_US = 15000000,
};

/* A node's copy, what is left of a namespace's quota, or a callee that has got a place. */
struct census_entry {
    struct plan_node *node;
    struct resources quota;      /* beside the instances that are held or placed */
    struct resources load_quota; /* beside the instances that count as load */
    UT_hash_handle hh;
};

/* A function's instances on nodes that keep them. */
struct pool_census_tally {
    uint64_t counted, busy, starting;
    uint64_t staying_busy;   /* of the busy and starting ones: nothing replaces them */
    uint64_t lending;        /* of those: they wait for children, and have lent their CPU */
    uint64_t youngest_us;    /* the age of the latest attempt that runs; 0: none runs */
    uint64_t draining_slots; /* in use on draining nodes */
    uint64_t draining_load;  /* of those: they would count as load without the drain */
};

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

static uint64_t less(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

static const char *name_keep(struct pool_census *s, const char *name)
{
    return mem_must(arena_text(&s->plan.arena, name, strlen(name)));
}

static struct census_entry *entry_find(struct census_entry *all, const char *name)
{
    struct census_entry *e;
    HASH_FIND(hh, all, name, strlen(name), e);
    return e;
}

static struct census_entry *entry_add(struct pool_census *s, struct census_entry **all,
                                      const char *kept_name)
{
    struct census_entry *e = mem_must(arena_zalloc(&s->plan.arena, 1, sizeof *e));
    HASH_ADD_KEYPTR(hh, *all, kept_name, strlen(kept_name), e);
    return e;
}

/* A fault that each machine of a pool has would otherwise fill the pool. */
static struct plan_node *node_of(struct pool_census *s, const struct node *n)
{
    struct census_entry *e = entry_find(s->nodes, n->name);
    if (e == nullptr) {
        const char *name = name_keep(s, n->name);
        const bool repaired =
            n->gpu_unchecked || catalog_pool_of(&s->core->catalog, n->name) != nullptr;
        e = entry_add(s, &s->nodes, name);
        e->node = plan_node_add(&s->plan, name, n->placed, repaired);
    }
    return e->node;
}

static struct census_entry *quotas_of(struct pool_census *s, const struct namespace_state *n)
{
    struct census_entry *e = entry_find(s->quotas, n->name.text);
    if (e == nullptr) {
        e = entry_add(s, &s->quotas, name_keep(s, n->name.text));
        e->quota = (struct resources){.cpu_millis = n->quota.limits[QUOTA_CPU],
                                      .memory_bytes = n->quota.limits[QUOTA_MEMORY],
                                      .gpu_millis = n->quota.limits[QUOTA_GPUS]};
        e->load_quota = e->quota;
    }
    return e;
}

/* ---- Functions ---- */

static bool stays_on_node(const struct instance *i)
{
    return i->holding != HOLDING_NONE && !i->ending && i->node->mode != NODE_MODE_DRAINING;
}

static bool is_busy(const struct instance *i)
{
    return i->inflight + i->foreign > 0 || (i->state == INSTANCE_STARTING && !i->prewarmed);
}

/* A parent works for a moment between two much longer waits. */
static bool is_lending(const struct pool_census *s, const struct instance *i)
{
    const uint64_t moment_us = smaller(BETWEEN_WAITS_US, less(i->unlent_us, i->lent_us) / 4);
    return i->cpu_lent || s->core->round_us < i->unlent_us + moment_us;
}

/* It is between two attempts, which may both be too short for a census to see them. */
static bool is_resting(const struct pool_census *s, const struct instance *i)
{
    return !is_busy(i) && !i->prewarmed && i->used_us >= s->since_us;
}

/* False: the instance does not count. fixed: it is busy or reserved. */
static bool use_of(const struct pool_census *s, const struct instance *i, bool fixed,
                   enum plan_use *use)
{
    const struct function_spec *spec = &i->function->current->spec;
    *use = fixed              ? (is_lending(s, i) ? PLAN_WAITS : PLAN_WORKS)
           : is_resting(s, i) ? PLAN_RESTS
           : spec->idle_auto  ? PLAN_SURPLUS
                              : PLAN_WARM;
    const bool spreads = spec->spread != nullptr && spec->spread[0] != '\0';
    return stays_on_node(i) &&
           (*use < PLAN_WARM || (i->holding == HOLDING_STAYING && (*use == PLAN_WARM || spreads)));
}

/* Waiting parents and replaced instances are no load. If a drain made them count, the forecast
 * would take each removal of a machine for growth, and add a machine again. */
static bool is_load_without_drain(const struct pool_census *s, const struct instance *i)
{
    const enum leave_reason reason = leaving_reason(i);
    return !is_lending(s, i) && (reason == LEAVE_NONE || reason == LEAVE_DRAIN);
}

static struct pool_census_tally tally_of(const struct pool_census *s, struct core_time now,
                                         const struct function_state *f)
{
    struct pool_census_tally t = {.youngest_us = 0};
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        if (i->attempts != nullptr) {
            const uint64_t age_us = now.mono_us - i->attempts->prev->sent_us + 1;
            t.youngest_us = t.youngest_us == 0 ? age_us : smaller(t.youngest_us, age_us);
        }
        enum plan_use use;
        t.counted += use_of(s, i, is_busy(i), &use);
        if (!stays_on_node(i)) {
            const uint64_t slots = i->holding == HOLDING_NONE ? 0 : i->inflight + i->foreign;
            t.draining_slots += slots;
            t.draining_load += is_load_without_drain(s, i) ? slots : 0;
        } else if (is_busy(i)) {
            t.busy++;
            t.starting += i->state == INSTANCE_STARTING;
            t.staying_busy += i->holding == HOLDING_STAYING;
            t.lending += i->holding == HOLDING_STAYING && is_lending(s, i);
        }
    }
    return t;
}

/* If all running attempts are older than the mean, the mean is out of date. */
static uint64_t run_us_of(const struct function_state *f, const struct pool_census_tally *t)
{
    const uint64_t mean_us = (uint64_t)run_times_mean_us(&f->times);
    return larger(mean_us != 0 ? mean_us : RUN_US_ASSUMED, t->youngest_us);
}

/* The slots that waiting work needs, without what a limit of the function or of a tenant holds
 * back. */
static uint64_t backlog_slots(const struct core *c, const struct function_state *f,
                              const struct pool_census_tally *t, uint64_t boot_ms)
{
    if (f->free != nullptr) {
        return 0;
    }
    uint64_t startable = durable_demand(c, f);
    if (startable == 1 && c->shared_limits) {
        startable = smaller(1, jobs_startable(f->jobs, c->round_us, 0));
    }
    const uint64_t waiting = f->queued + (startable > 0 ? f->jobs->waiting : 0);
    return smaller(pool_backlog_slots(waiting, run_us_of(f, t), boot_ms), f->queued + startable);
}

/* The most instances that may be needed: a revision that has not started yet is tried once. */
static uint64_t instances_max(const struct function_state *f)
{
    const bool doubtful = rollout_is_unproven(f) || (f->side->failures > 0 && f->side->ready == 0);
    return doubtful ? 1 : f->bounds.max;
}

/* The part of a machine that an instance takes; 0: the pool keeps no spare capacity for it. */
static double machine_share(const struct catalog_pool *p, const struct function_state *f)
{
    const struct machine_size *size = pool_size(p);
    const struct resources request = function_request(f),
                           machine = {.cpu_millis = size->cpu_millis,
                                      .memory_bytes = resources_bytes(size->memory_bytes),
                                      .gpu_millis = (int64_t)size->gpu_count * 1000};
    const int64_t count = resources_times(machine, request);
    if (count == 0 || (size->gpu_count > 0) != (request.gpu_millis > 0)) {
        return 0;
    }
    return fleet_groups_clash(f->group, f->group) ? 1 : 1 / (double)count;
}

/* The instances that work or that the backlog needs. A backlog beyond the namespace's quota is no
 * load: its growth would bring spare machines for the functions of other namespaces. */
static uint64_t within_quota(struct pool_census *s, const struct function_state *f,
                             uint64_t running, uint64_t wanted)
{
    struct resources *left = &quotas_of(s, f->space)->load_quota;
    const struct resources size = function_request(f);
    const uint64_t allowed = smaller(wanted, (uint64_t)resources_times(*left, size));
    *left = resources_add(*left, size, -(int64_t)allowed);
    return larger(running, allowed);
}

/* Sets the need's counts. So far, all but its busy instances are lacking. */
static void demand_count(struct pool_census *s, const struct function_state *f,
                         const struct pool_census_tally *t, struct plan_need *need)
{
    struct pool_load none = {.work = 0};
    const uint32_t first = need->pools == 0 ? 0 : (uint32_t)__builtin_ctzll(need->pools);
    const struct catalog_pool *p = s->list.pools[first];
    struct pool_load *load = need->pools == 0 ? &none : &s->loads[first];
    const uint64_t concurrency = larger(f->current->spec.concurrency, 1), max = instances_max(f);
    const uint64_t slots = backlog_slots(s->core, f, t, pool_boot_ms(p));
    const uint64_t moving = (t->draining_slots + concurrency - 1) / concurrency;
    const uint64_t backlog = (slots + concurrency - 1) / concurrency + moving;
    const uint64_t running = less(t->staying_busy, t->starting);
    const uint64_t wanted = larger(running, smaller(running + backlog, max));
    const uint64_t working = within_quota(s, f, running, wanted);
    const uint64_t starts = rollout_wanted_for_work(f);
    const uint64_t replacing = starts == 0 ? 0 : starts + f->handover.ready + f->side->starting;
    const bool for_trial = trial_start_wants_machine(s->core, f);
    const uint64_t floor = larger(larger(scale_buffer_floor(f), replacing), for_trial);
    const uint64_t needed = larger(larger(working, t->staying_busy), smaller(floor, max));
    const uint64_t moving_load = (t->draining_load + concurrency - 1) / concurrency;
    const uint64_t no_load = t->lending + smaller(moving - moving_load, working - running);
    need->each = need->pools == 0 ? 0 : machine_share(p, f);
    need->working = (uint32_t)less(working, no_load);
    need->reserved = (uint32_t)(needed - working);
    /* Work that a limit holds back would hold back the work for spare instances too. */
    need->max =
        (uint32_t)less(f->jobs->waiting > durable_demand(s->core, f) ? working : max, no_load);
    load->work += need->working * need->each;
    need->brief = running > 0 && needed == working &&
                  run_us_of(f, t) < pool_boot_ms(p) * 1000 / BRIEF_RUNS_MIN;
    load->busy += t->busy - t->starting;
    load->waiting += slots == 0 ? 0 : function_demand(s->core, f);
    load->backlog += working - running;
    load->reserved += needed - working;
    /* The plan divides what is left of the quota among the namespace's functions. */
    need->lacking = (uint32_t)(larger(needed, wanted) - t->staying_busy);
}

static struct plan_need need_of(struct pool_census *s, const struct function_state *f)
{
    return (struct plan_need){.function = name_keep(s, f->name),
                              .size = function_request(f),
                              .pools = pool_list_taking(&s->list, s->core, f),
                              .spread_nodes = (uint32_t)larger(f->bounds.min, SPREAD_NODES_MIN),
                              .quota = &quotas_of(s, f->space)->quota};
}

static struct plan_need *need_add(struct pool_census *s, const struct function_state *f,
                                  const struct plan_need *need)
{
    const struct function_spec sized = function_next_sized(f);
    return plan_need_add(&s->plan, need, f->group, &sized, &f->next->id);
}

/* Instances of another revision than the next have a size of their own. */
static struct plan_need *outgoing_add(struct pool_census *s, const struct instance *i,
                                      const struct plan_need *next)
{
    const struct plan_need need = {.function = next->function,
                                   .size = instance_resources(i),
                                   .spread_nodes = next->spread_nodes,
                                   .quota = next->quota};
    struct function_spec spec =
        i->side->revision != nullptr ? i->side->revision->spec : *function_next_spec(i->function);
    spec.cpu_millis = i->cpu_millis;
    spec.memory_bytes = i->memory_bytes;
    spec.gpu_count = i->gpus;
    spec.gpu_share_millis = i->gpus == 1 ? i->gpu_millis : 0;
    return plan_need_add(&s->plan, &need, i->function->group, &spec, &i->side->id);
}

/* A rolling update evicts an old instance if nothing else has capacity, so it asks for no machine
 * until that has failed. An old instance that a canary may not evict keeps its room, even idle. */
static void instances_hold(struct pool_census *s, struct core_time now,
                           const struct function_state *f, struct plan_need *need)
{
    struct plan_need *outgoing = nullptr;
    uint32_t replaced = 0, overbooked = 0;
    const uint32_t canaries = f->next == f->canary ? release_starts_lacking(s->core, f) : 0;
    const bool old_stay = canaries > 0 && !release_starts_may_evict(f);
    for (const struct instance *i = f->instances; i != nullptr; i = i->next) {
        const bool staying = i->holding == HOLDING_STAYING;
        const bool serves = !staying && instance_is_leaving(i) && rollout_serves(i);
        const bool canary = i->side == f->canary;
        const bool reserved = staying ? (canary && !f->release->passed) || need->lacking > 0
                                      : serves && replaced < f->bounds.min;
        enum plan_use use;
        if (!use_of(s, i, is_busy(i) || reserved || (staying && old_stay), &use)) {
            continue;
        }
        if (outgoing == nullptr && i->side != f->next) {
            outgoing = outgoing_add(s, i, need);
        }
        struct plan_need *own = i->side == f->next ? need : outgoing;
        const bool held = plan_hold(&s->plan, node_of(s, i->node), own, i->hold, use);
        *own->quota = resources_add(*own->quota, own->size, -(held && staying && use < PLAN_WARM));
        need->lacking -= staying && reserved && !is_busy(i) && !canary;
        overbooked += staying && !held;
        replaced += serves;
    }
    need->lacking += overbooked + canaries;
    if (f->pending_us == 0 || now.mono_us - f->pending_us < ROLLOUT_PATIENCE_US) {
        need->lacking = (uint32_t)less(need->lacking, replaced);
    }
}

static void function_count(struct pool_census *s, struct core_time now,
                           const struct function_state *f)
{
    if (f->current == nullptr) {
        return;
    }
    const struct pool_census_tally t = tally_of(s, now, f);
    if (!f->awake && t.counted + t.draining_slots + f->bounds.min == 0) {
        return;
    }
    struct plan_need need = need_of(s, f);
    demand_count(s, f, &t, &need);
    instances_hold(s, now, f, need_add(s, f, &need));
    /* Free capacity that is left for a callee is of no use to its parent (scaling/headroom.h). */
    const struct function_state *callee =
        f->pending_us == 0 ? nullptr : function_state_find(s->core, f->headroom.callee.text);
    if (callee != nullptr && callee->current != nullptr && callee->slots == 0 &&
        entry_find(s->callees, callee->name) == nullptr) {
        need = need_of(s, callee);
        (void)entry_add(s, &s->callees, need.function);
        need.lacking = 1;
        (void)need_add(s, callee, &need);
    }
}

static bool stage_stops(struct pool_census *s, const char *next)
{
    (void)snprintf(s->next, sizeof s->next, "%s", next != nullptr ? next : "");
    s->stage += next == nullptr;
    return true;
}

static bool stage_functions(struct pool_census *s, struct core_time now, uint64_t *left)
{
    const struct function_state *f =
        s->next[0] == '\0' ? s->core->functions : function_state_find(s->core, s->next);
    if (f == nullptr && s->next[0] != '\0') {
        return false;
    }
    for (; f != nullptr && *left > 0; f = f->hh.next) {
        for (const struct function_state *g = f; g != nullptr; g = function_holds_next(g)) {
            function_count(s, now, g);
        }
        *left = less(*left, 1 + (uint64_t)function_instances_all(f));
    }
    return stage_stops(s, f != nullptr ? f->name : nullptr);
}

/* ---- Nodes ---- */

static uint32_t place_in_list(const struct pool_list *l, const struct catalog_pool *p)
{
    uint32_t k = 0;
    while (k < l->count && l->pools[k] != p) {
        k++;
    }
    return k < l->count ? k : PLAN_NO_POOL;
}

/* Placement gives out no degraded GPU either. */
static bool all_gpus_fail(const struct node *n)
{
    const bool has_gpus =
        n->gpu.gpus_count > 0 || n->gpu.state == GPU_STATE_FAILING || node_gpus_are_missing(n);
    return has_gpus && fleet_node_gpus(n->placed) == 0;
}

/* A machine whose node has not said what it has counts as booting. So does a new machine whose GPUs
 * all fail, until it is replaced: a broken machine image would otherwise fill the pool. A machine
 * that has worked counts with its healthy GPUs, so that its work gets another machine at once. */
static bool gpus_are_awaited(const struct core *c, const struct catalog_machine *m,
                             const struct node *n)
{
    if (pool_size(m->pool)->gpu_count == 0) {
        return false;
    }
    return !n->gpu_said || n->gpu.state == GPU_STATE_SILENT || n->gpu.state == GPU_STATE_STARTING ||
           (all_gpus_fail(n) && !machine_is_sound(c, m));
}

/* A machine whose cells fail counts as booting too. */
static void node_count(struct pool_census *s, const struct node *n)
{
    const struct catalog_machine *m = catalog_machine_find(&s->core->catalog, n->name);
    const uint32_t pool = m == nullptr ? PLAN_NO_POOL : place_in_list(&s->list, m->pool);
    if (n->cpu_millis == 0 || n->silent || n->lost || node_cells_fail(n) || n->disk.full ||
        n->mode != NODE_MODE_NORMAL ||
        (pool != PLAN_NO_POOL &&
         (!machine_serves(s->core, m) || (node_probes_gvisor(n) && n->instances == nullptr) ||
          gpus_are_awaited(s->core, m, n)))) {
        return;
    }
    plan_node_offer(&s->plan, node_of(s, n), pool);
}

/* The provider of a blocked pool may never confirm a machine, and after a failed boot the next
 * machine may not join either. */
static uint32_t boots_expected(const struct catalog_pool *p, uint32_t booting)
{
    uint32_t count = 0;
    for (const struct catalog_machine *m = p->machines;
         m != nullptr && booting > 0 && p->failures == 0; m = m->next) {
        count += m->state == MACHINE_BOOTING;
    }
    return count;
}

static void pool_count_in(struct pool_census *s, uint32_t k)
{
    const struct catalog_pool *p = s->list.pools[k];
    const struct pool_counts counts = pool_count(s->core, p);
    struct plan_pool *pool = &s->plan.pools[k];
    char why[REASON_BYTES_MAX];
    const struct pool_load *load = &s->loads[k];
    s->present[k] = counts.serving + counts.booting;
    const struct pool_template *t = &pool_watch_find(s->core, p->name)->template;
    pool->template = plan_node_add(&s->plan, nullptr, t->placed, true);
    pool->sampled = t->certain;
    for (const struct catalog_machine *m = p->machines; m != nullptr && !pool->sampled;
         m = m->next) {
        pool->sampled = m->state == MACHINE_JOINED && machine_is_current(s->core, m);
    }
    pool->spare_share =
        load->work > 0 && load->prepared > load->work ? load->prepared / load->work - 1 : 0;
    pool->blocked = pool_obstacle(s->core, p, why) != nullptr;
    pool->max = (uint32_t)less(pool_machines_max(p), (uint64_t)counts.held + counts.lost);
    pool->min = (uint32_t)smaller(p->spec.min, pool->max);
    const uint64_t coming = pool->blocked ? counts.serving + boots_expected(p, counts.booting)
                                          : larger(counts.serving + counts.booting, pool->min);
    pool->booting = (uint32_t)less(coming, pool->machines);
}

static bool stage_nodes(struct pool_census *s, uint64_t *left)
{
    const struct node *n = s->next[0] == '\0' ? s->core->nodes : node_find(s->core, s->next);
    if (n == nullptr && s->next[0] != '\0') {
        return false;
    }
    for (; n != nullptr && *left > 0; n = n->hh.next, --*left) {
        node_count(s, n);
    }
    return stage_stops(s, n != nullptr ? n->name : nullptr);
}

static void stage_pools(struct pool_census *s, uint64_t *left)
{
    for (; *left > 0 && s->pools_counted < s->list.count; s->pools_counted++) {
        pool_count_in(s, s->pools_counted);
        *left = less(*left, s->list.pools[s->pools_counted]->machines_count);
    }
    s->stage = s->pools_counted < s->list.count ? CENSUS_POOLS : CENSUS_PLAN;
}

/* ---- Life ---- */

void pool_census_begin(struct pool_census *s, struct core *c, uint64_t since_us)
{
    pool_census_close(s);
    s->core = c;
    s->since_us = since_us;
    pool_list_init(&s->list, c);
    plan_open(&s->plan, c->fleet);
    s->plan.pools_count = s->list.count;
}

enum census_outcome pool_census_step(struct pool_census *s, struct core_time now)
{
    uint64_t left = SLICE_OBJECTS_MAX;
    pool_list_init(&s->list, s->core);
    if ((s->stage == CENSUS_FUNCTIONS && !stage_functions(s, now, &left)) ||
        (s->stage == CENSUS_NODES && !stage_nodes(s, &left))) {
        return CENSUS_VOID;
    }
    if (s->stage == CENSUS_POOLS) {
        stage_pools(s, &left);
    }
    return s->stage == CENSUS_PLAN && plan_run(&s->plan, SLICE_STEPS_MAX) ? CENSUS_DONE
                                                                          : CENSUS_GOES_ON;
}

void pool_census_close(struct pool_census *s)
{
    HASH_CLEAR(hh, s->nodes);
    HASH_CLEAR(hh, s->quotas);
    HASH_CLEAR(hh, s->callees);
    plan_close(&s->plan);
    *s = (struct pool_census){.stage = CENSUS_FUNCTIONS};
}
