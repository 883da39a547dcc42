#include "simulations/contention.h"

#include "simulations/operators.h"
#include "simulations/residents.h"
#include "simulations/spawners.h"

#include <stdcountof.h>

enum { REFILL_MS = 50, CALL_TIMEOUT_MS = 20000, BURST_GAP_MS = 40000 };

static const char *const namespaces[LOAD_NAMESPACES_MAX] = {"t0", "t1", "t2"};
static const char *const nodes[LOAD_NODES_MAX] = {"n1", "n2", "n3"};
static const char *const quotas[] = {"cpu", "memory", "gpus"};

/* One statement draws one number: C does not order a call's arguments. */
static uint32_t between(struct world *w, uint32_t low, uint32_t high)
{
    return (uint32_t)world_between(w, low, high);
}

static bool one_in(struct world *w, uint32_t n)
{
    return world_below(w, n) == 0;
}

static uint64_t time_of(const struct world *w, uint32_t seconds)
{
    const uint64_t at_us = w->contention->origin_us + seconds * SECOND_US;
    return at_us > world_now(w) ? at_us : world_now(w);
}

/* ---- Nodes and functions ---- */

static void nodes_draw(struct world *w, struct contention *c)
{
    c->nodes_count = between(w, 1, LOAD_NODES_MAX);
    c->gpus = one_in(w, 3) ? between(w, 1, AGENT_GPUS_MAX) : 0;
    for (struct contention_node *n = c->nodes; n < c->nodes + c->nodes_count; n++) {
        n->cpus = 2 * between(w, 1, c->nodes_count == 1 ? 4 : 3);
        n->gpus = n == c->nodes || one_in(w, 3) ? c->gpus : 0;
        c->cpus += n->cpus;
        c->node_cpus_max = n->cpus > c->node_cpus_max ? n->cpus : c->node_cpus_max;
        world_trace(w, "%s has %u CPUs and %u GPUs", nodes[n - c->nodes], n->cpus, n->gpus);
    }
}

static void manifest_draw(struct world *w, struct contention *c, uint32_t index, bool large)
{
    static const char *const idles[] = {"auto", "auto", "10s", "1h"};
    struct function *f = &c->functions[index];
    char gpu[48] = "";
    f->tree.space = between(w, 0, c->namespaces - 1);
    const uint32_t cpu = large ? 1000 * between(w, 2, c->node_cpus_max) : 500U << between(w, 0, 2);
    const uint32_t memory = one_in(w, 5) ? 1000 * between(w, 1, 4) : 250;
    if (c->gpus > 0 && one_in(w, 3)) {
        const bool shares = one_in(w, 3);
        (void)snprintf(gpu, sizeof gpu, shares ? ", gpu: {share: %um}" : ", gpu: {count: %u}",
                       shares  ? 250 * between(w, 1, 2)
                       : large ? between(w, 1, c->gpus)
                               : 1);
    }
    const char *idle = idles[between(w, 0, 3)];
    const uint32_t slots = one_in(w, 4) ? between(w, 2, 3) : 1;
    const uint32_t min = one_in(w, 7) ? between(w, 1, 2) : 0;
    const uint32_t max = one_in(w, 6) ? between(w, 2, 4) : 100;
    const uint32_t buffer = one_in(w, 8);
    const uint32_t priority = c->priorities && one_in(w, 2) ? between(w, 4, 6) : 5;
    function_parse(w, &c->specs, f,
                   "{name: t%u/f%u, runtime: c, handler: ./handler, timeout: 24h, "
                   "resources: {cpu: %um, memory: %uMi%s}, placement: {priority: %u}, scaling: "
                   "{min: %u, max: %u, concurrency: %u, buffer: %u, idle: %s, queue: 1000}}",
                   f->tree.space, index, cpu, memory, gpu, priority, min, max, slots, buffer, idle);
    f->start_ms_min = f->start_ms_max = 100 * between(w, 2, 10);
}

/* The first two functions are lasting backlogs, which fill the cluster. */
static void function_draw(struct world *w, struct contention *c, uint32_t index,
                          uint32_t backlogs_in_ten)
{
    struct contention_load *l = &c->loads[index];
    const bool backlog = index < 2 || between(w, 1, 10) <= backlogs_in_ten;
    const bool large = index >= 2 && one_in(w, 6);
    uint32_t run_ms;
    manifest_draw(w, c, index, large);
    l->from_s = between(w, 0, 40);
    l->durable = backlog || large;
    if (backlog) {
        l->backlog = between(w, 4, 24);
        run_ms = c->long_jobs && one_in(w, 2) ? 8000 : 500 * between(w, 1, 6);
    } else if (large) {
        l->gap_ms = 33000;
        run_ms = 1000 * between(w, 1, 4);
    } else {
        l->burst = one_in(w, 3) ? between(w, 2, 20) : 0;
        l->gap_ms = l->burst > 0 ? BURST_GAP_MS : 10000 / between(w, 1, 15);
        run_ms = 100 * between(w, 1, l->burst > 0 ? 10 : 15);
    }
    const bool ends = !backlog || (index >= 2 && one_in(w, 4));
    l->to_s = ends ? between(w, LOAD_STEADY_S - 60, LOAD_STEADY_S - 10) : UINT32_MAX;
    c->functions[index].run_us_min = run_ms * 500;
    c->functions[index].run_us_max = run_ms * 1500;
    world_trace(w, "f%u runs for %u ms, from %u s to %u s; backlog %u, gap %u ms, burst %u", index,
                run_ms, l->from_s, l->to_s, l->backlog, l->gap_ms, l->burst);
}

struct contention *contention_new(struct world *w)
{
    if (!world_has(w, FEATURE_CONTENTION)) {
        return nullptr;
    }
    struct contention *c = mem_must(mem_zalloc(1, sizeof *c));
    world_stream_use(w, FEATURE_CONTENTION);
    c->origin_us = world_now(w);
    c->version = 1;
    nodes_draw(w, c);
    c->namespaces = between(w, 1, LOAD_NAMESPACES_MAX);
    c->priorities = one_in(w, 3);
    c->long_jobs = one_in(w, 3);
    const bool crowd = one_in(w, 3); /* more functions than places */
    w->functions = c->functions;
    w->functions_count = crowd ? c->cpus + between(w, 1, 6) : between(w, 3, 7);
    for (uint32_t k = 0; k < w->functions_count; k++) {
        function_draw(w, c, k, crowd ? 7 : 3);
    }
    w->shape.agents = 0;
    w->shape.spawns_per_s = 1;
    world_stream_use(w, STREAM_WORLD);
    return c;
}

void contention_free(struct contention *c)
{
    if (c != nullptr) {
        arena_close(&c->specs);
        mem_free(c);
    }
}

/* ---- The operator ---- */

static void share_set(struct world *w, uint64_t at_us, uint32_t space, const char *word,
                      const char *value)
{
    char key[NAME_BYTES_MAX];
    (void)snprintf(key, sizeof key, "namespace.t%u.%s", space, word);
    operators_setting(w->operators, at_us, key, value);
}

static void share_draw(struct world *w, uint64_t at_us, const struct function *f)
{
    const struct contention *c = w->contention;
    const uint32_t kind = between(w, 0, c->gpus > 0 ? 5 : 4);
    const uint32_t amount = kind < 3    ? between(w, 1, 4)
                            : kind == 5 ? between(w, 1, c->gpus)
                                        : between(w, 2, c->cpus);
    char value[16];
    (void)snprintf(value, sizeof value, "%u%s", kind == 4 ? amount * LOAD_MIB_PER_CPU : amount,
                   kind == 4 ? "Mi" : "");
    share_set(w, at_us, f->tree.space, kind < 3 ? "weight" : quotas[kind - 3], value);
}

static const struct function *function_pick(struct world *w)
{
    return &w->functions[world_below(w, w->functions_count)];
}

void contention_deploy(struct world *w)
{
    const struct contention *c = w->contention;
    const uint64_t now_us = world_now(w);
    for (uint32_t n = 0; n < c->nodes_count; n++) {
        struct sim_agent *a = agents_add(w->agents, nodes[n]);
        a->cpu_millis = c->nodes[n].cpus * 1000;
        a->memory_bytes = (uint64_t)c->nodes[n].cpus * LOAD_MIB_PER_CPU << 20;
        if (c->nodes[n].gpus > 0) {
            residents_give_gpus(a, c->nodes[n].gpus);
            a->inventory.shared = true;
        }
        agent_start(a);
    }
    world_stream_use(w, FEATURE_CONTENTION);
    operators_finalize(w->operators, now_us, true);
    for (uint32_t k = 0; k < c->namespaces; k++) {
        operators_namespace(w->operators, now_us, namespaces[k]);
    }
    if (c->long_jobs && !one_in(w, 3)) {
        operators_admin(w->operators, now_us, "setting.set", "placement.reclaim_after", "value=%us",
                        between(w, 2, 6));
    }
    for (uint32_t left = between(w, 0, 3); left > 0; left--) {
        share_draw(w, now_us, function_pick(w));
    }
    for (size_t k = 0; k < w->functions_count; k++) {
        operators_deploy(w->operators, now_us, &w->functions[k], 1);
    }
    world_stream_use(w, STREAM_WORLD);
}

static void change_draw(struct world *w)
{
    struct contention *c = w->contention;
    const uint32_t kind = between(w, 0, 8);
    const struct function *f = function_pick(w);
    const char *node = nodes[world_below(w, c->nodes_count)];
    const uint64_t at_us = time_of(w, between(w, 20, LOAD_STEADY_S - 30));
    const uint64_t undone_us = at_us + between(w, 5, 30) * SECOND_US;
    if (kind < 3) {
        operators_deploy(w->operators, at_us, f, ++c->version);
    } else if (kind == 3) {
        operators_deploy(w->operators, at_us, f, VERSION_BROKEN);
        operators_deploy(w->operators, undone_us, f, ++c->version);
    } else if (kind == 4) {
        operators_node(w->operators, at_us, "node.drain", node);
        operators_node(w->operators, undone_us, "node.uncordon", node);
    } else if (kind < 7) {
        world_at(w, at_us, schedulers_transfer, nullptr, 0);
    } else {
        share_draw(w, at_us, f);
    }
}

void contention_end(struct world *w)
{
    for (uint32_t k = 0; k < w->contention->namespaces; k++) {
        for (size_t q = 0; q < countof(quotas); q++) {
            share_set(w, world_now(w), k, quotas[q], "");
        }
    }
    agents_start_large(w->agents);
}

/* ---- The load ---- */

static void arrive(struct world *w, void *data, uint64_t index)
{
    const struct contention_load *l = data;
    const struct function *f = &w->functions[index];
    if (w->clients->stopped || world_now(w) >= time_of(w, l->to_s)) {
        return;
    }
    const uint64_t gap_us = l->backlog > 0 ? REFILL_MS * MS_US
                            : l->burst > 0 ? l->gap_ms * MS_US
                                           : world_around(w, l->gap_ms * MS_US);
    world_after(w, gap_us, arrive, data, index);
    if (l->backlog > 0) {
        spawners_keep(w->spawners, f, l->backlog);
    } else if (l->durable) {
        (void)spawners_job(w->spawners, f);
    }
    for (uint32_t n = 0; !l->durable && (n == 0 || n < l->burst); n++) {
        clients_call(w->clients, f, CALL_TIMEOUT_MS);
    }
}

void contention_plan(struct world *w)
{
    for (uint32_t left = between(w, 0, 5); left > 0; left--) {
        change_draw(w);
    }
    for (size_t k = 0; k < w->functions_count; k++) {
        struct contention_load *l = &w->contention->loads[k];
        world_at(w, time_of(w, l->from_s), arrive, l, k);
    }
}
