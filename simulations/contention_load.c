#include "simulations/contention_load.h"

#include "common/check.h"
#include "simulations/replay/arrivals.h"

struct load {
    uint64_t random;
    struct buffer *text;
    int namespaces, nodes, functions;
    int cpus, node_cpus_max, gpus;
    bool priorities, long_jobs;
    int space_of[LOAD_FUNCTIONS_MAX];
};

#define WRITE(l, ...) CHECK(status_is_ok(buffer_printf((l)->text, __VA_ARGS__)))

/* Both ends are included. One statement draws one number: C does not order a call's arguments. */
static int between(struct load *l, int low, int high)
{
    return low + (int)(arrivals_random(&l->random) % (uint64_t)(high - low + 1));
}

static bool one_in(struct load *l, int n)
{
    return between(l, 1, n) == 1;
}

static void nodes_write(struct load *l)
{
    l->nodes = between(l, 1, LOAD_NODES_MAX);
    l->gpus = one_in(l, 3) ? between(l, 1, LOAD_GPUS_MAX) : 0;
    for (int n = 0; n < l->nodes; n++) {
        const int cpus = 2 * between(l, 1, l->nodes == 1 ? 4 : 3);
        l->cpus += cpus;
        l->node_cpus_max = cpus > l->node_cpus_max ? cpus : l->node_cpus_max;
        WRITE(l, "node cpu=%d memory=%d", cpus * 1000, cpus * LOAD_MIB_PER_CPU);
        WRITE(l, " gpus=%d", n == 0 || one_in(l, 3) ? l->gpus : 0);
        WRITE(l, " starts=%d", one_in(l, 3) ? 2 : 0);
        WRITE(l, " legacy=%d\n", one_in(l, 5));
    }
}

static void setting_write(struct load *l, int space)
{
    const int kind = between(l, 0, l->gpus > 0 ? 5 : 4);
    WRITE(l, "set namespace.t%d.", space);
    if (kind < 3) {
        WRITE(l, "weight %d\n", between(l, 1, 4));
    } else if (kind == 3) {
        WRITE(l, "cpu %d\n", between(l, 2, l->cpus));
    } else if (kind == 4) {
        WRITE(l, "memory %dMi\n", between(l, 2, l->cpus) * LOAD_MIB_PER_CPU);
    } else {
        WRITE(l, "gpus %d\n", between(l, 1, l->gpus));
    }
}

static void request_write(struct load *l, bool large)
{
    const int cpu = large ? 1000 * between(l, 2, l->node_cpus_max) : 500 << between(l, 0, 2);
    WRITE(l, " cpu=%d memory=%d", cpu, one_in(l, 5) ? 1000 * between(l, 1, 4) : 250);
    if (l->gpus > 0 && one_in(l, 3)) {
        if (one_in(l, 3)) {
            WRITE(l, " share=%d", 250 * between(l, 1, 2));
        } else {
            WRITE(l, " gpus=%d", large ? between(l, 1, l->gpus) : 1);
        }
    }
}

static void scaling_write(struct load *l)
{
    static const char *const idles[] = {"auto", "auto", "10s", "1h"};
    WRITE(l, " idle=%s", idles[between(l, 0, 3)]);
    WRITE(l, " start=%d", 100 * between(l, 2, 10));
    WRITE(l, " slots=%d", one_in(l, 4) ? between(l, 2, 3) : 1);
    WRITE(l, " min=%d", one_in(l, 7) ? between(l, 1, 2) : 0);
    WRITE(l, " max=%d", one_in(l, 6) ? between(l, 2, 4) : 100);
    WRITE(l, " buffer=%d", one_in(l, 8) ? 1 : 0);
    WRITE(l, " priority=%d", l->priorities && one_in(l, 2) ? between(l, 4, 6) : 5);
}

/* The first two functions are lasting backlogs, which fill the cluster. */
static void function_write(struct load *l, int index, int backlogs_in_ten)
{
    const bool backlog = index < 2 || between(l, 1, 10) <= backlogs_in_ten;
    const bool large = index >= 2 && one_in(l, 6);
    l->space_of[index] = between(l, 0, l->namespaces - 1);
    WRITE(l, "fn t%d/f%d", l->space_of[index], index);
    request_write(l, large);
    scaling_write(l);
    WRITE(l, " from=%d sigma=0.3", between(l, 0, 40));
    if (backlog) {
        WRITE(l, " backlog=%d", between(l, 4, 24));
        WRITE(l, " ms=%d", l->long_jobs && one_in(l, 2) ? 8000 : 500 * between(l, 1, 6));
    } else if (large) {
        WRITE(l, " spawns=0.03 ms=%d", 1000 * between(l, 1, 4));
    } else if (one_in(l, 3)) {
        WRITE(l, " period=40 timeout=20000 burst=%d", between(l, 2, 20));
        WRITE(l, " ms=%d", 100 * between(l, 1, 10));
    } else {
        WRITE(l, " timeout=20000 calls=%.1f", between(l, 1, 15) / 10.0);
        WRITE(l, " ms=%d", 100 * between(l, 1, 15));
    }
    if (!backlog || (index >= 2 && one_in(l, 4))) {
        WRITE(l, " to=%d", between(l, LOAD_STEADY_S - 60, LOAD_STEADY_S - 10));
    }
    WRITE(l, "\n");
}

static void action_write(struct load *l)
{
    const int kind = between(l, 0, 8), f = between(l, 0, l->functions - 1);
    const int at_s = between(l, 20, LOAD_STEADY_S - 30), node = between(l, 1, l->nodes);
    WRITE(l, "at %d ", at_s);
    if (kind < 3) {
        WRITE(l, "deploy t%d/f%d\n", l->space_of[f], f);
    } else if (kind == 3) {
        WRITE(l, "break t%d/f%d\n", l->space_of[f], f);
        WRITE(l, "at %d deploy t%d/f%d\n", at_s + between(l, 5, 30), l->space_of[f], f);
    } else if (kind == 4) {
        WRITE(l, "drain n%d\nat %d uncordon n%d\n", node, at_s + between(l, 5, 30), node);
    } else if (kind < 7) {
        WRITE(l, "failover\n");
    } else {
        setting_write(l, l->space_of[f]);
    }
}

void contention_load_write(uint64_t seed, struct buffer *out)
{
    struct load l = {.random = seed, .text = out};
    WRITE(&l, "seconds %d\n", LOAD_SECONDS);
    nodes_write(&l);
    l.namespaces = between(&l, 1, LOAD_NAMESPACES_MAX);
    l.priorities = one_in(&l, 3);
    l.long_jobs = one_in(&l, 3);
    const bool crowd = one_in(&l, 3); /* more functions than places */
    l.functions = crowd ? l.cpus + between(&l, 1, 6) : between(&l, 3, 7);
    for (int f = 0; f < l.functions; f++) {
        function_write(&l, f, crowd ? 7 : 3);
    }
    if (l.long_jobs && !one_in(&l, 3)) {
        WRITE(&l, "set placement.reclaim_after %ds\n", between(&l, 2, 6));
    }
    for (int left = between(&l, 0, 3); left > 0; left--) {
        setting_write(&l, l.space_of[between(&l, 0, l.functions - 1)]);
    }
    for (int left = between(&l, 0, 5); left > 0; left--) {
        action_write(&l);
    }
}
