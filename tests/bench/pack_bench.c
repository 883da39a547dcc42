/* How well the policies pack GPUs on the openb traces, by the protocol of FGD's paper, and how long
 * a decision takes.
 *
 *     pack_bench FOLDER [--runs N] [--by-shape] [--check | --latency | --turnover] [TRACE...]
 *
 * Pods arrive and stay; the figure is the share of all GPUs that is unallocated when as many have
 * been asked for as there are. In that protocol any pods may share a device, so all are instances
 * of one function here, which is asked anew for each. --by-shape makes a function of each shape.
 * --check fails unless the default policy is below the published FGD on each trace, and at
 * MEAN_PERCENT_MAX on average. With --turnover pods also leave. openb.h describes the folder. */
#include "common/check.h"
#include "common/mem.h"
#include "scheduler/placement/fleet.h"
#include "tests/bench/bench_draw.h"
#include "tests/bench/openb.h"

#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum { NODE_GPUS_MAX = 8, PODS_A_NODE_MAX = 64, POLICIES = 3, STEADY_PERCENT = 92 };
enum { TURNOVER_ARRIVALS = 60000, TURNOVER_PERCENT = 90 };

static const double MEAN_PERCENT_MAX = 5.0;

struct options {
    const char *folder;
    size_t runs;
    bool by_shape, check, latency, turnover;
    const char *const *traces;
    size_t traces_count;
};

/* The bench keeps books of its own, so that a figure cannot come from overfilling a node. */
struct machine {
    char name[32];
    const struct openb_row *row;
    struct fleet_node *node;
    struct gpu_report reports[NODE_GPUS_MAX];
    struct gpu_inventory inventory;
    int64_t cpu_millis, memory_mib, gpu_millis[NODE_GPUS_MAX]; /* held */
};

struct pod {
    const struct openb_row *row;
    struct machine *machine;
    struct fleet_hold *hold;
    size_t gpus[NODE_GPUS_MAX];
};

struct cluster {
    const struct openb *trace;
    bool by_shape;
    struct fleet *fleet;
    struct fleet_group *groups[OPENB_ROWS_MAX];
    struct function_spec specs[OPENB_ROWS_MAX];
    struct machine *machines;
    struct pod *pods;
    size_t machines_count, pods_count;
    int64_t gpu_millis, held_millis;
    struct bench_times choose, take, give;
};

static const char *const uuids[NODE_GPUS_MAX] = {"GPU-0", "GPU-1", "GPU-2", "GPU-3",
                                                 "GPU-4", "GPU-5", "GPU-6", "GPU-7"};
static const struct digest revision = {{1}};

static void machine_add(struct cluster *c, struct machine *m, size_t number)
{
    CHECK(m->row->gpus <= NODE_GPUS_MAX);
    (void)snprintf(m->name, sizeof m->name, "node-%05zu", number);
    for (uint32_t i = 0; i < m->row->gpus; i++) {
        m->reports[i] = (struct gpu_report){
            .uuid = uuids[i], .model = m->row->model, .parent = "", .profile = ""};
    }
    m->inventory = (struct gpu_inventory){
        .state = GPU_STATE_OK, .gpus = m->reports, .gpus_count = m->row->gpus, .shared = true};
    m->node = fleet_node_add(c->fleet, m->name, m);
    fleet_node_describe(c->fleet, m->node,
                        &(struct fleet_facts){.ready = true,
                                              .cpu_millis = m->row->cpu_millis,
                                              .memory_bytes = (uint64_t)m->row->memory_mib << 20,
                                              .gpus = &m->inventory});
    c->gpu_millis += (int64_t)m->row->gpus * 1000;
}

/* The trace's nodes, repeated up to the count, in an order that the seed gives. */
static struct cluster *cluster_new(const struct openb *trace, size_t count, uint64_t seed)
{
    struct cluster *c = mem_must(mem_zalloc(1, sizeof *c));
    c->trace = trace;
    c->fleet = fleet_new();
    c->machines = mem_must(mem_zalloc(count, sizeof *c->machines));
    c->pods = mem_must(mem_zalloc(count * PODS_A_NODE_MAX, sizeof *c->pods));
    c->machines_count = count;
    for (size_t i = 0; i < count; i++) {
        const size_t other = bench_draw(&seed, i + 1);
        c->machines[i].row = c->machines[other].row;
        c->machines[other].row = &trace->nodes[i % trace->nodes_count];
    }
    for (size_t i = 0; i < count; i++) {
        machine_add(c, &c->machines[i], i);
    }
    return c;
}

static void books_keep(struct cluster *c, const struct pod *p, int64_t sign)
{
    struct machine *m = p->machine;
    m->cpu_millis += sign * p->row->cpu_millis;
    m->memory_mib += sign * p->row->memory_mib;
    CHECK(m->cpu_millis <= m->row->cpu_millis && m->memory_mib <= m->row->memory_mib);
    for (uint32_t i = 0; i < p->row->gpus; i++) {
        m->gpu_millis[p->gpus[i]] += sign * p->row->gpu_millis;
        CHECK(p->gpus[i] < m->row->gpus && m->gpu_millis[p->gpus[i]] <= 1000);
        c->held_millis += sign * p->row->gpu_millis;
    }
    CHECK(strstr(m->row->model, p->row->model) != nullptr);
}

static struct fleet_group *group_asking(struct cluster *c, const struct openb_row *row)
{
    struct fleet_group **g = &c->groups[c->by_shape ? row->shape : 0];
    if (*g == nullptr) {
        *g = fleet_group_new(c->fleet, "pods");
    }
    c->specs[row->shape] = (struct function_spec){.cpu_millis = row->cpu_millis,
                                                  .memory_bytes = (uint64_t)row->memory_mib << 20,
                                                  .gpu_count = row->gpus,
                                                  .gpu_share_millis = row->gpu_millis % 1000,
                                                  .gpu_model = row->model};
    fleet_group_ask(c->fleet, *g, &c->specs[row->shape], &revision, nullptr);
    return *g;
}

static bool arrive(struct cluster *c, const struct openb_row *row)
{
    struct fleet_group *g = group_asking(c, row);
    struct fleet_choice choice;
    const uint64_t asked_ns = bench_now_ns();
    const bool found = fleet_choose(c->fleet, g, 1, &choice);
    const uint64_t chosen_ns = bench_now_ns();
    bench_times_add(&c->choose, chosen_ns - asked_ns);
    if (!found) {
        return false;
    }
    CHECK(c->pods_count < c->machines_count * PODS_A_NODE_MAX);
    struct pod *p = &c->pods[c->pods_count++];
    struct text gpus[NODE_GPUS_MAX];
    *p = (struct pod){.row = row, .machine = fleet_node_owner(choice.node)};
    for (uint32_t i = 0; i < row->gpus; i++) {
        p->gpus[i] = choice.gpus[i];
        gpus[i].text = uuids[choice.gpus[i]];
    }
    p->hold = fleet_take(c->fleet, g, choice.node,
                         &(struct fleet_claim){.revision = &revision,
                                               .cpu_millis = row->cpu_millis,
                                               .memory_bytes = (uint64_t)row->memory_mib << 20,
                                               .gpus = gpus,
                                               .gpus_count = row->gpus,
                                               .gpu_share_millis = row->gpu_millis % 1000});
    bench_times_add(&c->take, bench_now_ns() - chosen_ns);
    books_keep(c, p, 1);
    return true;
}

static void depart(struct cluster *c, size_t at)
{
    const uint64_t before_ns = bench_now_ns();
    fleet_give(c->fleet, c->pods[at].hold);
    bench_times_add(&c->give, bench_now_ns() - before_ns);
    books_keep(c, &c->pods[at], -1);
    c->pods[at] = c->pods[--c->pods_count];
}

static void cluster_free(struct cluster *c)
{
    fleet_check(c->fleet);
    for (size_t i = 0; i < c->machines_count; i++) {
        fleet_node_describe(c->fleet, c->machines[i].node, &(struct fleet_facts){});
    }
    while (c->pods_count > 0) {
        depart(c, 0);
    }
    for (size_t i = 0; i < OPENB_ROWS_MAX; i++) {
        if (c->groups[i] != nullptr) {
            fleet_group_free(c->fleet, c->groups[i]);
        }
    }
    for (size_t i = 0; i < c->machines_count; i++) {
        fleet_node_remove(c->fleet, c->machines[i].node);
    }
    fleet_free(c->fleet);
    mem_free(c->machines);
    mem_free(c->pods);
    mem_free(c);
}

static double percent_of(const struct cluster *c, int64_t millis)
{
    return 100 * (double)millis / (double)c->gpu_millis;
}

/* As in the paper: the mean over the arrivals at which the demand rounds to 100 %. */
static double unallocated_percent(const struct options *o, const struct openb *trace,
                                  enum fleet_policy policy, size_t run)
{
    static uint32_t order[OPENB_ARRIVALS_MAX];
    const size_t count = openb_arrivals(trace, run, order);
    struct cluster *c = cluster_new(trace, trace->nodes_count, run);
    int64_t asked_millis = 0;
    double sum = 0, samples = 0;
    c->by_shape = o->by_shape;
    fleet_policy_set(c->fleet, policy);
    for (size_t i = 0; i < count; i++) {
        const struct openb_row *row = &trace->pods[order[i]];
        asked_millis += (int64_t)row->gpus * row->gpu_millis;
        if (percent_of(c, asked_millis) > 100.5) {
            break;
        }
        (void)arrive(c, row);
        if (percent_of(c, asked_millis) >= 99.5) {
            sum += 100 - percent_of(c, c->held_millis);
            samples++;
        }
    }
    cluster_free(c);
    CHECK(samples > 0);
    return sum / samples;
}

static int packing(const struct options *o, struct openb *trace)
{
    const int policies = o->check ? 1 : POLICIES;
    double means[POLICIES] = {};
    bool below = true;
    printf("unallocated GPU in %%, %zu runs\n%-12s %14s %8s%s\n", o->runs, "trace", "published FGD",
           "room", o->check ? "" : "      fgd best fit");
    for (size_t i = 0; i < o->traces_count; i++) {
        openb_load(trace, o->folder, o->traces[i]);
        const double published = openb_published_fgd(trace);
        printf(published < 0 ? "%-12s              -" : "%-12s %14.2f", trace->name, published);
        for (int policy = 0; policy < policies; policy++) {
            double mean = 0;
            for (size_t run = 0; run < o->runs; run++) {
                mean += unallocated_percent(o, trace, (enum fleet_policy)policy, run);
            }
            mean /= (double)o->runs;
            means[policy] += mean / (double)o->traces_count;
            below &= policy != FLEET_POLICY_ROOM || published < 0 || mean < published;
            printf(" %8.2f", mean);
        }
        printf("\n");
    }
    printf("%-27s", "mean");
    for (int policy = 0; policy < policies; policy++) {
        printf(" %8.2f", means[policy]);
    }
    printf("\n");
    return o->check && (!below || means[FLEET_POLICY_ROOM] > MEAN_PERCENT_MAX);
}

/* Pods that are drawn at random leave, so that those that came and have not left ask for
 * TURNOVER_PERCENT of the GPUs. A refused one does not wait, but counts until it would have left.
 * The figure is of the last two thirds of the arrivals. */
static double refused_percent(const struct options *o, const struct openb *trace,
                              enum fleet_policy policy, uint64_t seed)
{
    static int64_t refused[TURNOVER_ARRIVALS];
    struct cluster *c = cluster_new(trace, trace->nodes_count, seed);
    uint64_t leaving_seed = ~seed;
    int64_t refused_millis = 0;
    size_t refused_count = 0;
    double all = 0, lost = 0;
    c->by_shape = o->by_shape;
    fleet_policy_set(c->fleet, policy);
    for (size_t i = 0; i < TURNOVER_ARRIVALS; i++) {
        const struct openb_row *row = &trace->pods[bench_draw(&seed, trace->pods_count)];
        const int64_t millis = (int64_t)row->gpus * row->gpu_millis;
        const double counted = i < TURNOVER_ARRIVALS / 3 ? 0 : (double)millis;
        all += counted;
        if (!arrive(c, row)) {
            lost += counted;
            refused_millis += refused[refused_count++] = millis;
        }
        while (percent_of(c, c->held_millis + refused_millis) > TURNOVER_PERCENT) {
            const size_t at = bench_draw(&leaving_seed, refused_count + c->pods_count);
            if (at < refused_count) {
                refused_millis -= refused[at];
                refused[at] = refused[--refused_count];
            } else {
                depart(c, at - refused_count);
            }
        }
    }
    cluster_free(c);
    return 100 * lost / all;
}

static int turnover(const struct options *o, struct openb *trace)
{
    printf("refused demand for GPUs in %%, %zu runs\n%-12s %8s %8s %8s\n", o->runs, "trace", "room",
           "fgd", "best fit");
    for (size_t i = 0; i < o->traces_count; i++) {
        openb_load(trace, o->folder, o->traces[i]);
        printf("%-12s", trace->name);
        for (int policy = 0; policy < POLICIES; policy++) {
            double sum = 0;
            for (size_t run = 0; run < o->runs; run++) {
                sum += refused_percent(o, trace, (enum fleet_policy)policy, run);
            }
            printf(" %8.2f", sum / (double)o->runs);
        }
        printf("\n");
    }
    return 0;
}

/* Fills the nodes, then lets pods come and go around STEADY_PERCENT of the GPUs. */
static void latency_at(const struct options *o, const struct openb *trace, size_t nodes)
{
    uint64_t seed = nodes;
    struct cluster *c = cluster_new(trace, nodes, seed);
    c->by_shape = o->by_shape;
    for (int64_t asked_millis = 0; asked_millis < c->gpu_millis;) {
        const struct openb_row *row = &trace->pods[bench_draw(&seed, trace->pods_count)];
        asked_millis += (int64_t)row->gpus * row->gpu_millis;
        (void)arrive(c, row);
    }
    printf("%-12s %6zu %11.2f", trace->name, nodes, 100 - percent_of(c, c->held_millis));
    c->choose.count = c->take.count = 0;
    while (c->choose.count < BENCH_TIMES_MAX / 2) {
        if (percent_of(c, c->held_millis) > STEADY_PERCENT ||
            !arrive(c, &trace->pods[bench_draw(&seed, trace->pods_count)])) {
            depart(c, bench_draw(&seed, c->pods_count));
        }
    }
    struct bench_times *all[] = {&c->choose, &c->take, &c->give};
    for (size_t i = 0; i < countof(all); i++) {
        printf(" %6.1f /%5.1f", bench_times_us(all[i], 50), bench_times_us(all[i], 99));
    }
    printf("\n");
    cluster_free(c);
}

static int latency(const struct options *o, struct openb *trace)
{
    printf("microseconds, p50 / p99\n%-12s %6s %11s %13s %13s %13s\n", "trace", "nodes",
           "unallocated", "choose", "take", "give");
    for (size_t i = 0; i < o->traces_count; i++) {
        openb_load(trace, o->folder, o->traces[i]);
        latency_at(o, trace, trace->nodes_count);
        latency_at(o, trace, 10000);
    }
    return 0;
}

static bool options_read(struct options *o, int argc, char **argv)
{
    static const char *const nine[] = {"default",    "gpushare40", "gpushare100",
                                       "multigpu20", "multigpu40", "gpuspec10",
                                       "gpuspec25",  "cpu050",     "cpu200"};
    *o = (struct options){.runs = 10, .traces = nine, .traces_count = countof(nine)};
    int at = 2;
    for (; at < argc && argv[at][0] == '-'; at++) {
        if (strcmp(argv[at], "--runs") == 0 && at + 1 < argc) {
            o->runs = strtoul(argv[++at], nullptr, 10);
        } else if (strcmp(argv[at], "--by-shape") == 0) {
            o->by_shape = true;
        } else if (strcmp(argv[at], "--check") == 0) {
            o->check = true;
        } else if (strcmp(argv[at], "--latency") == 0) {
            o->latency = true;
        } else if (strcmp(argv[at], "--turnover") == 0) {
            o->turnover = true;
        } else {
            return false;
        }
    }
    if (at < argc) {
        o->traces = (const char *const *)argv + at;
        o->traces_count = (size_t)(argc - at);
    }
    o->folder = argv[1];
    return argc > 1 && argv[1][0] != '-' && o->runs > 0;
}

int main(int argc, char **argv)
{
    static struct openb trace;
    struct options o;
    if (!options_read(&o, argc, argv)) {
        (void)fprintf(stderr, "usage: pack_bench FOLDER [--runs N] [--by-shape] "
                              "[--check | --latency | --turnover] [TRACE...]\n");
        return 2;
    }
    if (o.turnover) {
        return turnover(&o, &trace);
    }
    return o.latency ? latency(&o, &trace) : packing(&o, &trace);
}
