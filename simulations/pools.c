#include "simulations/pools.h"

#include "scheduler/state/pools.h"
#include "simulations/console.h"
#include "simulations/invariants.h"
#include "simulations/ledger.h"
#include "simulations/operators.h"
#include "simulations/pool_checks.h"
#include "simulations/spawners.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <string.h>

enum {
    STEPS_PER_S = 4,
    CHANGE_EVERY_S = 45,
    FAULT_EVERY_S = 40,
    MISTYPED_S = 150,
    HEAL_S = 2 * 60 * 60, /* Machines are replaced one at a time, each after its longest job. */
    QUIET_S = 5 * 60,     /* without a move, after which the pool has settled */
    HISTORY_BOOTS = 25,   /* until a leader trusts the growth that it has seen */
    ADD_S = 20,
    STEADY_S = 10 * 60,
    LONG_STEADY_S = 60 * 60,
    UNLOADED_S = 4 * 60,
};

#define SLOT "resources: {cpu: 1, memory: 1Gi}, "

/* A callee follows its parent. */
static const struct pool_workload {
    const char *name, *keys;
    uint32_t permille; /* of the seeds */
    uint32_t run_s_min, run_s_max;
    uint32_t every_s;     /* at which each caller calls; 0: it gets jobs */
    uint32_t per_machine; /* its highest level, for each machine of max; 0: the level is 1 */
} workloads[POOL_FUNCTIONS_MAX] = {
    {"web", SLOT "scaling: {max: 100, queue: 1000}", 1000, 20, 20, 21, 4},
    {"batch", SLOT "scaling: {max: 100}", 700, 20, 120, 0, 2},
    {"encode", "resources: {cpu: 250m, disk: 6Gi}, scaling: {max: 100}", 300, 60, 120, 0, 1},
    {"pair", "scaling: {min: 2, max: 2}, placement: {spread: node}", 300, 1, 1, 60, 0},
    {"model", "resources: {memory: 2Gi}, scaling: {idle: 6m}", 300, 1, 1, 240, 0},
    {"stranger", "volumes: {/data: {directory: " LARGE_DIRECTORY "}}", 300, 1, 1, 0, 0},
    {"parent", "calls: [child], resources: {cpu: 2, memory: 64Mi}, scaling: {max: 100}", 300, 0, 0,
     0, 2},
    {"child", "scaling: {concurrency: 64}", 0, 200, 300, 0, 0},
};

static uint32_t sometimes(struct world *w, uint32_t most)
{
    return world_chance(w, 600) ? (uint32_t)world_between(w, 1, most) : 0;
}

/* ---- The operator ---- */

static void pool_set(struct world *w, const char *more)
{
    struct pools *p = w->pools;
    p->set_us = world_now(w);
    world_trace(w, "operator: pool of %u to %u, image %s%s %s", p->min, p->max, p->image,
                p->ages ? ", with max_age" : "", more);
    operators_admin(w->operators, world_now(w), "pool.set", POOL_NAME,
                    "min=%u max=%u option=image=%s max_age=%s %s", p->min, p->max, p->image,
                    p->ages ? "5m" : "none", more);
}

static void image_change(struct world *w)
{
    (void)snprintf(w->pools->image, IMAGE_BYTES, "%u", (uint32_t)(world_now(w) / MS_US));
}

static void options_change(struct world *w)
{
    image_change(w);
    w->pools->ages = world_chance(w, 300);
    pool_set(w, "");
}

static void typo_fix(struct world *w, void *, uint64_t)
{
    if (strcmp(w->pools->image, IMAGE_MISTYPED) == 0) {
        image_change(w);
        pool_set(w, "");
    }
}

static void options_mistype(struct world *w)
{
    (void)snprintf(w->pools->image, IMAGE_BYTES, IMAGE_MISTYPED);
    pool_set(w, "");
    world_after(w, MISTYPED_S * SECOND_US, typo_fix, nullptr, 0);
}

static void leader_change(struct world *w)
{
    schedulers_transfer(w, nullptr, 0);
}

/* A machine counts against max from its order until the leader is sure that it is gone. */
bool pools_can_grow(const struct world *w)
{
    const struct catalog *c = core_catalog(schedulers_leader(w->schedulers)->core);
    const struct pools *p = w->pools;
    bool can = HASH_COUNT(c->machines) < p->max && strcmp(p->image, IMAGE_MISTYPED) != 0;
    for (const struct cloud_host *h = w->cloud->hosts; h != nullptr; h = h->next) {
        can = can && h->agent != nullptr;
    }
    return can;
}

/* ---- The load ---- */

/* Each level is at most that share of its highest. */
static void levels_draw(struct world *w, uint32_t percent)
{
    struct pools *p = w->pools;
    for (size_t k = 0; k < w->functions_count; k++) {
        const struct function *f = &w->functions[k];
        const uint32_t most = p->workloads[k]->per_machine * p->max * percent / 100;
        p->levels[k] = f->directory                       ? 1
                       : f->tree.called || percent == 0   ? 0
                       : p->workloads[k]->per_machine > 0 ? sometimes(w, most + (most == 0))
                                                          : percent == 100;
        world_trace(w, "the load of %s is %u", f->name, p->levels[k]);
    }
}

static void load_change(struct world *w)
{
    levels_draw(w, world_chance(w, 800) ? 100 : 0);
}

static void load_step(struct world *w, uint64_t step)
{
    const struct pools *p = w->pools;
    for (size_t k = 0; k < w->functions_count; k++) {
        const uint32_t every_s = p->workloads[k]->every_s;
        if (every_s == 0) {
            spawners_keep(w->spawners, &w->functions[k], p->levels[k]);
        } else if (step % STEPS_PER_S == 0) {
            for (uint64_t n = step / STEPS_PER_S % every_s; n < p->levels[k]; n += every_s) {
                clients_call(w->clients, &w->functions[k], 0);
            }
        }
    }
}

static void change(struct world *w, void *data, uint64_t random)
{
    static void (*const changes[])(struct world *) = {
        load_change,   load_change,   load_change,   load_change,    load_change,
        leader_change, leader_change, leader_change, options_change, options_mistype};
    if (w->calm) {
        return;
    }
    w->streams[FEATURE_POOLS] = random;
    world_stream_use(w, FEATURE_POOLS);
    changes[world_below(w, countof(changes))](w);
    const uint64_t pause_us = SECOND_US + world_around(w, CHANGE_EVERY_S * SECOND_US);
    world_after(w, pause_us, change, data, world_random(w));
}

/* ---- Faults ---- */

static void provider_change(struct world *w)
{
    struct cloud_faults *f = &w->cloud->faults;
    f->lose_answer = sometimes(w, 300);
    f->fail = sometimes(w, 200);
    f->stall = sometimes(w, 100);
    f->twice = sometimes(w, 200);
    f->never_join = sometimes(w, 300);
    f->quota = world_chance(w, 250) ? (uint32_t)world_between(w, 1, w->pools->max) : 0;
    f->list_lag_s = sometimes(w, 50);
    world_trace(w, "the provider changes: quota %u, lists %u s late", f->quota, f->list_lag_s);
}

static void runner_back(struct world *w, void *, uint64_t runner)
{
    runner_start(w->cloud, runner);
}

static void runner_crash(struct world *w)
{
    const uint64_t runner = world_below(w, POOL_RUNNERS);
    runner_kill(w->cloud, runner);
    world_after(w, world_below(w, 120 * SECOND_US), runner_back, nullptr, runner);
}

static void stray_start(struct world *w)
{
    char name[NAME_BYTES_MAX + 1];
    (void)snprintf(name, sizeof name, POOL_NAME "-%04" PRIx64 POOL_MARK, world_now(w) % UINT16_MAX);
    host_create(w->cloud, name, false)->unasked = true;
}

static void host_harm(struct world *w)
{
    static const char *const harms[] = {"is cut off", "loses its agent", "is reclaimed"};
    struct cloud_host *h = w->cloud->hosts;
    for (uint64_t skip = world_between(w, 0, hosts_count(w->cloud)); skip > 0; skip--) {
        h = h->next;
    }
    if (h == nullptr) {
        return;
    }
    const uint64_t kind = world_below(w, 3);
    world_trace(w, "%s %s", h->name, harms[kind]);
    if (kind == 0) {
        host_cut(h, world_between(w, 2, 900) * SECOND_US);
    } else if (kind == 1) {
        host_agent_kill(h);
    } else {
        host_end(w->cloud, h);
    }
}

static void fault(struct world *w, void *data, uint64_t random)
{
    static void (*const faults[])(struct world *) = {provider_change, provider_change, runner_crash,
                                                     stray_start, host_harm};
    if (w->calm) {
        return;
    }
    w->streams[FEATURE_CLOUD_FAULTS] = random;
    world_stream_use(w, FEATURE_CLOUD_FAULTS);
    faults[world_below(w, countof(faults))](w);
    const uint64_t pause_us = SECOND_US + world_around(w, FAULT_EVERY_S * SECOND_US);
    world_after(w, pause_us, fault, data, world_random(w));
}

void pools_plan_faults(struct world *w)
{
    provider_change(w);
    world_after(w, SECOND_US, fault, nullptr, world_random(w));
}

/* ---- The stages after the faults ---- */

/* The brake leaves many dead nodes to the operator. */
static void heal_begin(struct world *w, struct scheduler *leader)
{
    const struct catalog *c = core_catalog(leader->core);
    w->cloud->faults = (struct cloud_faults){.error = nullptr};
    levels_draw(w, 50);
    w->pools->ages = false;
    typo_fix(w, nullptr, 0);
    pool_set(w, "");
    for (const struct catalog_node *n = c->nodes; n != nullptr; n = n->hh.next) {
        if (agents_find(w->agents, n->name)->retired && pool_checks_nodes_lost(w, c) > 1) {
            operators_admin(w->operators, world_now(w), "node.remove", n->name, "%s", "");
        }
    }
}

/* Every host is a current, connected node, and nothing has moved for long. */
static bool is_settled(struct world *w, struct scheduler *leader)
{
    char expected[96];
    const uint32_t count = hosts_count(w->cloud);
    bool settled = world_now(w) > w->cloud->moved_us + QUIET_S * SECOND_US;
    for (const struct cloud_host *h = w->cloud->hosts; h != nullptr; h = h->next) {
        settled = settled && host_is_connected(h) && strcmp(h->image, w->pools->image) == 0;
    }
    (void)snprintf(expected, sizeof expected, " machines=%u ready=%u booting=0 leaving=0 lost=0 ",
                   count, count);
    return settled && strstr(console_query(leader, "pool", POOL_NAME), expected) != nullptr;
}

/* Spare capacity follows the growth of the last hours, which a new leader has not seen. It counts
 * in the boot time that it has measured, which the faults may have lengthened. */
static void history_begin(struct world *w, struct scheduler *leader)
{
    const uint64_t measured_s =
        catalog_pool_find(core_catalog(leader->core), POOL_NAME)->boot_ms / 1000;
    const uint64_t boot_s = measured_s == 0 ? 60 : measured_s;
    operators_admin(w->operators, world_now(w), "pool.resume", POOL_NAME, "%s", "");
    w->pools->healthy = true;
    w->pools->lasts_s = HISTORY_BOOTS * (boot_s + ADD_S) + QUIET_S / 2;
    world_after(w, SECOND_US, schedulers_transfer, nullptr, 0);
}

static void steady_begin(struct world *w, struct scheduler *)
{
    struct pools *p = w->pools;
    world_trace(w, "steady with %u machines", hosts_count(w->cloud));
    p->steady = true;
    p->lasts_s = world_chance(w, 100) ? LONG_STEADY_S : STEADY_S;
    world_after(w, world_below(w, p->lasts_s * SECOND_US), schedulers_transfer, nullptr, 0);
}

static void unloaded_begin(struct world *w, struct scheduler *)
{
    w->pools->steady = false;
    levels_draw(w, 0);
}

static bool has_no_work(struct world *w, struct scheduler *)
{
    bool none = w->clients->outstanding == 0;
    for (const struct function *f = w->functions; f < w->functions + w->functions_count; f++) {
        none = none && (f->directory || spawners_open(w->spawners, f) == 0);
    }
    return none;
}

/* Work that fits no machine goes on waiting, also under another leader. */
static void shrinking_begin(struct world *w, struct scheduler *)
{
    w->pools->lasts_s = UNLOADED_S;
    world_after(w, world_below(w, UNLOADED_S * SECOND_US), schedulers_transfer, nullptr, 0);
}

static bool is_at_min(struct world *w, struct scheduler *)
{
    uint32_t most = w->pools->min;
    for (const struct function *f = w->functions; f < w->functions + w->functions_count; f++) {
        most = f->scale_min > most ? f->scale_min : most;
    }
    return hosts_count(w->cloud) >= w->pools->min && hosts_count(w->cloud) <= most;
}

static void surge_begin(struct world *w, struct scheduler *)
{
    w->pools->levels[0] = HOST_CPUS * w->pools->max / 2;
    w->pools->lasts_s = world_between(w, 0, UINT64_C(2) * w->cloud->boot_s);
}

static void deletion_begin(struct world *w, struct scheduler *)
{
    w->pools->levels[0] = 0;
    w->pools->deleting = true;
    operators_admin(w->operators, world_now(w), "pool.delete", POOL_NAME, "%s", "");
}

static bool is_deleted(struct world *w, struct scheduler *leader)
{
    const struct catalog *c = core_catalog(leader->core);
    if (c->pools == nullptr && (w->cloud->hosts != nullptr || c->machines != nullptr ||
                                pool_checks_nodes_lost(w, c) > 0)) {
        invariants_violate(w, INVARIANT_POOLS, "the deleted pool has left machines or nodes");
    }
    return c->pools == nullptr;
}

static const struct pools_stage {
    void (*begin)(struct world *w, struct scheduler *leader);
    bool (*is_done)(struct world *w, struct scheduler *leader); /* may be NULL */
    uint64_t limit_s;
    const char *failure;
} stages[] = {
    {heal_begin, is_settled, HEAL_S, "the pool has not settled"},
    {history_begin, is_settled, HEAL_S, "the pool has not settled under a new leader"},
    {steady_begin, nullptr, 0, nullptr},
    {unloaded_begin, has_no_work, POOL_SURPLUS_S, "work is left"},
    {shrinking_begin, is_at_min, POOL_SURPLUS_S, "idle surplus machines live"},
    {surge_begin, nullptr, 0, nullptr},
    {deletion_begin, is_deleted, POOL_SURPLUS_S, "the pool is not deleted"},
};

enum { STAGES = countof(stages) };

static void stage_step(struct world *w, struct scheduler *leader)
{
    struct pools *p = w->pools;
    const struct pools_stage *s = &stages[p->stage];
    if (p->stage_us == 0) {
        world_trace(w, "stage %u of the pool", p->stage);
        world_stream_use(w, FEATURE_POOLS);
        p->stage_us = world_now(w);
        p->lasts_s = 0;
        s->begin(w, leader);
    }
    const uint64_t age_s = (world_now(w) - p->stage_us) / SECOND_US;
    if (age_s < p->lasts_s) {
        return;
    }
    if (s->is_done == nullptr || s->is_done(w, leader)) {
        p->stage++;
        p->stage_us = 0;
    } else if (age_s > p->lasts_s + s->limit_s) {
        invariants_violate(w, INVARIANT_POOLS, "%s after %" PRIu64 " minutes: %.300s", s->failure,
                           age_s / 60, console_query(leader, "pools", ""));
    }
}

static void step(struct world *w, void *data, uint64_t number)
{
    struct pools *p = w->pools;
    struct scheduler *leader = schedulers_leader(w->schedulers);
    if (p->stage == STAGES) {
        agents_start_large(w->agents);
        p->then(w, nullptr, world_now(w));
        return;
    }
    world_after(w, SECOND_US / STEPS_PER_S, step, data, number + 1);
    load_step(w, number);
    if (number % STEPS_PER_S != 0 || leader == nullptr) {
        return;
    }
    ledger_sample(w);
    pool_checks_sample(w, core_catalog(leader->core));
    if (p->then != nullptr) {
        stage_step(w, leader);
    }
}

void pools_heal(struct world *w, event_fn then)
{
    w->pools->then = then;
}

/* ---- The beginning ---- */

void pools_plan(struct world *w)
{
    w->pools->healthy = !world_has_faults(w);
    load_change(w);
    world_after(w, CHANGE_EVERY_S * SECOND_US, change, nullptr, world_random(w));
    world_after(w, 1, step, nullptr, 0);
}

void pools_deploy(struct world *w)
{
    struct pools *p = w->pools;
    char more[64];
    world_stream_use(w, FEATURE_POOLS);
    p->max = (uint32_t)world_between(w, 1, 8);
    p->min = p->max <= 2 && world_chance(w, 500) ? p->max : sometimes(w, 2) % (p->max + 1);
    w->cloud->boot_s = (uint32_t)world_between(w, 5, 20);
    const char *idle = world_chance(w, 700) ? "idle=20s" : "";
    (void)snprintf(more, sizeof more, "boot_max=2m %s %s", idle,
                   world_chance(w, 500) ? "cpu=4 memory=4Gi" : "");
    if (world_chance(w, 500)) {
        runner_start(w->cloud, 1);
    }
    if (world_chance(w, 300)) {
        agent_start(host_agent_add(w, "n1"));
    }
    operators_finalize(w->operators, world_now(w), true);
    for (size_t k = w->functions_count; k-- > 0;) {
        operators_deploy(w->operators, world_now(w), &w->functions[k], 1);
    }
    image_change(w);
    pool_set(w, more);
    world_stream_use(w, STREAM_WORLD);
}

struct pools *pools_new(struct world *w)
{
    if (!world_has(w, FEATURE_POOLS)) {
        return nullptr;
    }
    struct pools *p = mem_must(mem_zalloc(1, sizeof *p));
    size_t count = 0;
    world_stream_use(w, FEATURE_POOLS);
    for (const struct pool_workload *k = workloads; k < workloads + POOL_FUNCTIONS_MAX; k++) {
        struct function *f = &p->functions[count];
        f->tree.called = count > 0 && f[-1].drawn->calls_count > 0;
        if (!world_chance(w, k->permille) && !f->tree.called) {
            continue;
        }
        function_parse(w, &p->specs, f,
                       "{name: %s, runtime: c, handler: ./handler, timeout: 20m, "
                       "retries: {max: 20, cap: 1s}, limits: {poison: 20}, %s}",
                       k->name, k->keys);
        f->start_ms_min = f->start_ms_max = 500;
        f->run_us_min = (uint32_t)(k->run_s_min * SECOND_US + MS_US);
        f->run_us_max = (uint32_t)(k->run_s_max * SECOND_US + MS_US);
        if (f->tree.called) {
            f[-1].tree.callees[f[-1].tree.callees_count++] = (struct callee){f, .count = 1};
        }
        p->workloads[count++] = k;
    }
    w->functions = p->functions;
    w->functions_count = count;
    w->shape.agents = 0;
    w->shape.spawns_per_s = 1;
    p->checks = pool_checks_new();
    world_stream_use(w, STREAM_WORLD);
    return p;
}

void pools_free(struct pools *p)
{
    if (p != nullptr) {
        arena_close(&p->specs);
        mem_free(p->checks);
        mem_free(p);
    }
}
