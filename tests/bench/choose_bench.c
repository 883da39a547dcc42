/* How long placement takes on nodes without GPUs: fleet_choose and fleet_take together, while
 * instances come and go, at 1,000 and 10,000 nodes. The last row is one round of asking for 1,000
 * functions that fit nowhere, after one release.
 *
 *     choose_bench */
#include "common/check.h"
#include "common/mem.h"
#include "scheduler/placement/fleet.h"
#include "tests/bench/bench_draw.h"

#include <stdcountof.h>
#include <stdio.h>

enum { FUNCTIONS = 1000, HOLDS_A_NODE_MAX = 256, STEPS = 50000, RARE_ONE_IN = 100 };

static const struct scene {
    const char *name;
    bool mixed; /* five types of machines, whose memory differs a little from one to the next */
    unsigned full_percent; /* of the CPU */
    size_t functions;
    bool require, prefer, snapshots;
    const char *spread;
} scenes[] = {
    {"equal nodes, nearly empty", false, 1, .functions = FUNCTIONS},
    {"equal nodes, half full", false, 50, .functions = FUNCTIONS},
    {"mixed nodes, nearly empty", true, 1, .functions = FUNCTIONS},
    {"mixed nodes, half full", true, 50, .functions = FUNCTIONS},
    {"mixed nodes, most of them full", true, 97, .functions = FUNCTIONS},
    {"require a label of 1 % of them", true, 50, FUNCTIONS, .require = true},
    {"prefer that label", true, 50, FUNCTIONS, .prefer = true},
    {"snapshots where it ran", true, 50, 20, .snapshots = true},
    {"spread over 3 zones", true, 50, 20, .spread = "zone"},
    {"spread over nodes", true, 50, 20, .spread = "node"},
};

struct machine {
    char name[32];
    struct pair labels[3];
    struct fleet_node *node;
};

struct function {
    struct function_spec spec;
    struct digest revision;
    struct fleet_group *group;
};

struct cluster {
    const struct scene *scene;
    uint64_t seed;
    struct fleet *fleet;
    struct machine *machines;
    struct function functions[FUNCTIONS];
    struct fleet_hold **holds;
    size_t machines_count, holds_count;
    uint64_t cpu_millis; /* that was taken */
    struct bench_times times;
    uint64_t looks; /* before the first time */
};

static struct pair rare = {.key = "disk", .value = "fast"};

static void machine_add(struct cluster *c, size_t number)
{
    static const uint64_t cores[] = {16, 8, 32, 16, 64}, gib[] = {64, 32, 128, 128, 256};
    static const char *const zones[] = {"a", "b", "c"};
    struct machine *m = &c->machines[number];
    const size_t type = c->scene->mixed ? bench_draw(&c->seed, 5) : 0;
    const uint64_t reserved = c->scene->mixed ? bench_draw(&c->seed, 1024) * 4096 : 0;
    (void)snprintf(m->name, sizeof m->name, "node-%05zu", number);
    m->labels[0] = (struct pair){.key = "zone", .value = zones[number % 3]};
    m->labels[1] = (struct pair){.key = "host", .value = m->name};
    m->labels[2] = rare;
    m->node = fleet_node_add(c->fleet, m->name, m);
    fleet_node_describe(c->fleet, m->node,
                        &(struct fleet_facts){.ready = true,
                                              .cpu_millis = cores[type] * 1000,
                                              .memory_bytes = (gib[type] << 30) - reserved,
                                              .labels = m->labels,
                                              .labels_count = number % RARE_ONE_IN == 0 ? 3 : 2});
}

static void function_ask(struct cluster *c, struct function *f)
{
    fleet_group_ask(c->fleet, f->group, &f->spec, &f->revision, nullptr);
}

static struct cluster *cluster_new(const struct scene *scene, size_t nodes)
{
    struct cluster *c = mem_must(mem_zalloc(1, sizeof *c));
    c->scene = scene;
    c->fleet = fleet_new();
    c->machines = mem_must(mem_zalloc(nodes, sizeof *c->machines));
    c->holds = mem_must(mem_zalloc(nodes * HOLDS_A_NODE_MAX, sizeof *c->holds));
    for (; c->machines_count < nodes; c->machines_count++) {
        machine_add(c, c->machines_count);
    }
    for (size_t i = 0; i < FUNCTIONS; i++) {
        struct function *f = &c->functions[i];
        f->spec =
            (struct function_spec){.cpu_millis = 500U << bench_draw(&c->seed, 4),
                                   .memory_bytes = UINT64_C(512) << 20 << bench_draw(&c->seed, 5),
                                   .spread = scene->spread};
        f->revision = (struct digest){{(uint8_t)i, (uint8_t)(i >> 8), 1}};
        f->group = fleet_group_new(c->fleet, "function");
        function_ask(c, f);
    }
    return c;
}

static void cluster_free(struct cluster *c)
{
    fleet_check(c->fleet);
    while (c->holds_count > 0) {
        fleet_give(c->fleet, c->holds[--c->holds_count]);
    }
    for (size_t i = 0; i < FUNCTIONS; i++) {
        fleet_group_free(c->fleet, c->functions[i].group);
    }
    for (size_t i = 0; i < c->machines_count; i++) {
        fleet_node_remove(c->fleet, c->machines[i].node);
    }
    fleet_free(c->fleet);
    mem_free(c->machines);
    mem_free(c->holds);
    mem_free(c);
}

static bool start(struct cluster *c)
{
    struct function *f = &c->functions[bench_draw(&c->seed, c->scene->functions)];
    const struct fleet_claim claim = {.revision = &f->revision,
                                      .cpu_millis = f->spec.cpu_millis,
                                      .memory_bytes = f->spec.memory_bytes};
    struct fleet_choice choice;
    const uint64_t before_ns = bench_now_ns();
    if (!fleet_choose(c->fleet, f->group, 1, &choice)) {
        return false;
    }
    c->holds[c->holds_count++] = fleet_take(c->fleet, f->group, choice.node, &claim);
    bench_times_add(&c->times, bench_now_ns() - before_ns);
    c->cpu_millis += claim.cpu_millis;
    if (c->scene->snapshots) {
        fleet_node_stock(c->fleet, choice.node, FLEET_STOCK_SNAPSHOT, &f->revision, true);
    }
    return true;
}

static void stop_one_from(struct cluster *c, size_t first)
{
    const size_t at = first + bench_draw(&c->seed, c->holds_count - first);
    fleet_give(c->fleet, c->holds[at]);
    c->holds[at] = c->holds[--c->holds_count];
}

static void fill(struct cluster *c)
{
    const uint64_t wanted = fleet_totals(c->fleet).cpu_millis * c->scene->full_percent / 100;
    for (size_t refused = 0; c->cpu_millis < wanted && refused < STEPS;) {
        refused += !start(c);
    }
}

static void times_begin(struct cluster *c)
{
    c->times.count = 0;
    c->looks = fleet_looks(c->fleet);
}

static void times_print(struct cluster *c)
{
    const double looks = (double)(fleet_looks(c->fleet) - c->looks) / (double)c->times.count;
    printf(" %7.1f /%6.1f %6.0f", bench_times_us(&c->times, 50), bench_times_us(&c->times, 99),
           looks);
}

static void scene_run(const struct scene *scene, size_t nodes)
{
    struct cluster *c = cluster_new(scene, nodes);
    fill(c);
    for (size_t i = 0; i < FUNCTIONS; i++) {
        struct function *f = &c->functions[i];
        f->spec.require = f->spec.prefer = &rare;
        f->spec.require_count = scene->require;
        f->spec.prefer_count = scene->prefer;
        function_ask(c, f);
    }
    const size_t first = scene->require || scene->prefer ? c->holds_count : 0;
    times_begin(c);
    for (size_t step = 0; step < STEPS; step++) {
        if (start(c)) {
            stop_one_from(c, first);
        }
    }
    times_print(c);
    cluster_free(c);
}

static void pending_run(size_t nodes)
{
    struct cluster *c = cluster_new(&scenes[4], nodes);
    fill(c);
    for (size_t i = 0; i < FUNCTIONS; i++) {
        c->functions[i].spec.cpu_millis = 60000;
        function_ask(c, &c->functions[i]);
    }
    times_begin(c);
    for (size_t round = 0; round < 1000; round++) {
        stop_one_from(c, 0);
        const uint64_t before_ns = bench_now_ns();
        for (size_t i = 0; i < FUNCTIONS; i++) {
            struct fleet_choice choice;
            CHECK(!fleet_choose(c->fleet, c->functions[i].group, 1, &choice));
        }
        bench_times_add(&c->times, bench_now_ns() - before_ns);
    }
    times_print(c);
    cluster_free(c);
}

int main(void)
{
    printf("%-34s %22s %22s\n", "microseconds p50 / p99, and looks", "1,000 nodes", "10,000 nodes");
    for (size_t i = 0; i < countof(scenes); i++) {
        printf("%-34s", scenes[i].name);
        scene_run(&scenes[i], 1000);
        scene_run(&scenes[i], 10000);
        printf("\n");
    }
    printf("%-34s", "1,000 functions that fit nowhere");
    pending_run(1000);
    pending_run(10000);
    printf("\n");
    return 0;
}
