/* The work of a decision does not grow with the nodes. It is counted by fleet_looks, never
 * timed. */
#include "tests/unit/scheduler/fleet_yard.h"

#include <stdio.h>

enum { NODES = 3000, DECISIONS = 1500, LOOKS_MAX = 100 /* of a decision, on average */ };

static struct yard_node *nodes[NODES];
static struct pair rare = {.key = "disk", .value = "fast"};

/* Of three sizes, with memory that differs a little. One in a hundred has the rare label. */
static void nodes_add(void)
{
    static const char *const zones[] = {"a", "b", "c", "d"};
    for (unsigned i = 0; i < NODES; i++) {
        char name[16];
        (void)snprintf(name, sizeof name, "n%05u", i * 7919 % 10007);
        nodes[i] = yard_node(name);
        nodes[i]->labels[0] = (struct pair){.key = "zone", .value = zones[i % 4]};
        nodes[i]->labels[1] = rare;
        nodes[i]->facts.labels_count = i % 100 == 0 ? 2 : 1;
        yard_resize(nodes[i], 16000U << i % 3,
                    (UINT64_C(63) << 30 << i % 3) - UINT64_C(4096) * (i % 97));
    }
}

static struct yard_function *function_add(void)
{
    return yard_function("f", 100, 100 << 20);
}

static void starts_are_cheap(struct yard_function *f)
{
    yard_ask(f);
    const uint64_t before = fleet_looks(yard_fleet());
    for (unsigned i = 0; i < DECISIONS; i++) {
        (void)yard_start(f);
    }
    assert_in_range((fleet_looks(yard_fleet()) - before) / DECISIONS, 1, LOOKS_MAX);
}

static void few_nodes_are_looked_at_whatever_the_manifest_says(void **)
{
    nodes_add();
    starts_are_cheap(function_add());
    struct yard_function *f = function_add();
    f->spec.require = f->spec.prefer = &rare;
    f->spec.require_count = 1;
    starts_are_cheap(f);
    f->spec.require_count = 0;
    f->spec.prefer_count = 1;
    starts_are_cheap(f);
    f->spec.prefer_count = 0;
    f->spec.spread = "zone";
    starts_are_cheap(f);
    f = function_add();
    f->spec.spread = "node";
    starts_are_cheap(f);
    f = function_add();
    for (unsigned i = 0; i < NODES; i += 3) {
        fleet_node_stock(yard_fleet(), nodes[i]->node, FLEET_STOCK_SNAPSHOT, &f->revision, true);
    }
    starts_are_cheap(f);
    f = function_add();
    f->spec.anti_affinity = &(struct text){"alone"};
    f->spec.anti_affinity_count = 1;
    starts_are_cheap(f);
}

static void full_nodes_are_not_looked_at_whichever_resource_they_lack(void **)
{
    nodes_add();
    struct yard_function *load = yard_function("load", 0, 0);
    for (unsigned i = 0; i < NODES; i++) {
        const struct fleet_facts *has = &nodes[i]->facts;
        load->spec.cpu_millis =
            (uint32_t)(i % 50 == 0 ? has->cpu_millis / 2 : i % 2 * has->cpu_millis);
        load->spec.memory_bytes =
            i % 50 == 0 ? has->memory_bytes / 2 : (i + 1) % 2 * has->memory_bytes;
        (void)yard_report(load, nodes[i], 0);
    }
    starts_are_cheap(function_add());
}

static void few_nodes_with_gpus_are_weighed(void **)
{
    nodes_add();
    for (unsigned i = 0; i < NODES; i++) {
        (void)yard_gpus(nodes[i], 2U << i % 2, i % 5 == 0 ? "H100" : "T4", 16);
    }
    starts_are_cheap(yard_gpu_function(1, 0, "H100"));
    starts_are_cheap(yard_gpu_function(1, 250, ""));
    starts_are_cheap(function_add());
}

static void what_fits_nowhere_looks_only_at_nodes_that_have_gained(void **)
{
    nodes_add();
    struct yard_function *f = yard_function("f", 60000, 1), *load = yard_function("load", 5000, 1);
    struct yard_instance *last = nullptr;
    for (unsigned i = 0; i < NODES; i++) {
        last = yard_report(load, nodes[i], 0);
    }
    struct yard_instance *small = yard_report(load, nodes[0], 0);
    assert_string_equal(yard_where(f), "nowhere");
    const uint64_t before = fleet_looks(yard_fleet());
    assert_string_equal(yard_where(f), "nowhere");
    assert_int_equal(fleet_looks(yard_fleet()), before);
    yard_stop(small);
    assert_string_equal(yard_where(f), "nowhere");
    assert_int_equal(fleet_looks(yard_fleet()), before + 1);
    yard_stop(last);
    assert_string_equal(yard_where(f), last->node->name);
    assert_int_equal(fleet_looks(yard_fleet()), before + 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        YARD_TEST(few_nodes_are_looked_at_whatever_the_manifest_says),
        YARD_TEST(full_nodes_are_not_looked_at_whichever_resource_they_lack),
        YARD_TEST(few_nodes_with_gpus_are_weighed),
        YARD_TEST(what_fits_nowhere_looks_only_at_nodes_that_have_gained),
    };
    return cmocka_run_group_tests_name("fleet_scale", tests, nullptr, nullptr);
}
