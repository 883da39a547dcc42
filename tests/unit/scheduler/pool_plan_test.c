/* The plan of a large cluster: its result, and how many slices and looks it takes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/placement/pool_plan.h"

enum { NODES = 5000, FUNCTIONS = 10000, SLICE_STEPS = 8192, SLICES_MAX = 20, LOOKS_MAX = 1000000 };

static const struct digest revision = {{1}};
static struct pool_plan plan;
static struct fleet *fleet;
static struct fleet_node *machine;
static struct fleet_group *group;
static struct fleet_hold *hold;

static struct plan_need *need_add(struct plan_need need)
{
    const struct function_spec spec = {.cpu_millis = (uint32_t)need.size.cpu_millis,
                                       .memory_bytes = (uint64_t)need.size.memory_bytes};
    need.function = "f";
    return plan_need_add(&plan, &need, group, &spec, &revision);
}

static struct plan_need *lacking_add(int64_t cpu_millis, uint32_t lacking, uint32_t pool)
{
    return need_add((struct plan_need){.size = {.cpu_millis = cpu_millis, .memory_bytes = 1},
                                       .pools = UINT64_C(1) << pool,
                                       .lacking = lacking});
}

static void nodes_add(uint32_t count, int64_t busy_millis)
{
    for (uint32_t k = 0; k < count; k++) {
        struct plan_node *n = plan_node_add(&plan, "n", machine, true);
        assert_true(plan_hold(&plan, n, lacking_add(busy_millis, 0, 0), hold, PLAN_WORKS));
        plan_node_offer(&plan, n, 0);
    }
}

static void finish(void)
{
    for (unsigned slices = 1; !plan_run(&plan, SLICE_STEPS); slices++) {
        assert_true(slices < SLICES_MAX);
    }
    assert_in_range(fleet_looks(plan.fleet), 0, LOOKS_MAX);
}

static int setup(void **)
{
    fleet = fleet_new();
    machine = fleet_node_add(fleet, "n", nullptr);
    fleet_node_describe(fleet, machine,
                        &(struct fleet_facts){.cpu_millis = 4000, .memory_bytes = 4000});
    group = fleet_group_new(fleet, "f");
    hold = fleet_take(fleet, group, machine, &(struct fleet_claim){.revision = &revision});
    plan_open(&plan, fleet);
    for (; plan.pools_count < 2; plan.pools_count++) {
        plan.pools[plan.pools_count] = (struct plan_pool){
            .template = plan_node_add(&plan, nullptr, machine, true), .max = 4 * NODES};
    }
    return 0;
}

static int teardown(void **)
{
    plan_close(&plan);
    fleet_give(fleet, hold);
    fleet_group_free(fleet, group);
    fleet_node_remove(fleet, machine);
    fleet_free(fleet);
    return 0;
}

static void a_nearly_full_cluster_grows_in_few_slices(void **)
{
    nodes_add(NODES, 3500);
    for (unsigned k = 0; k < FUNCTIONS; k++) {
        (void)lacking_add(k % 2 == 0 ? 1500 : 900, 1, 0);
    }
    finish();
    assert_int_equal(plan.pools[0].machines, NODES + 2500 + 2500 / 4);
}

static void a_half_empty_cluster_shrinks_in_few_slices(void **)
{
    nodes_add(NODES, 1500);
    finish();
    assert_int_equal(plan.pools[0].machines, NODES / 2);
}

static void a_new_machine_of_an_earlier_pool_is_filled(void **)
{
    (void)lacking_add(1000, 8, 1);
    for (unsigned k = 0; k < 4; k++) {
        (void)lacking_add(1000, 1, 0);
    }
    finish();
    assert_int_equal(plan.pools[0].machines, 1);
    assert_int_equal(plan.pools[1].machines, 2);
}

/* Memory is full. Two instances work, two rest, and the pool prepares for a doubling. */
static void resting_instances_count_as_spare_ones(void **)
{
    struct plan_need *n =
        need_add((struct plan_need){.size = {.cpu_millis = 1000, .memory_bytes = 1000},
                                    .pools = 1,
                                    .each = 0.25,
                                    .working = 2,
                                    .max = 100});
    struct plan_node *node = plan_node_add(&plan, "n", machine, true);
    for (unsigned k = 0; k < 4; k++) {
        assert_true(plan_hold(&plan, node, n, hold, k >= 2 ? PLAN_RESTS : PLAN_WORKS));
    }
    plan_node_offer(&plan, node, 0);
    plan.pools[0].spare_share = 1;
    finish();
    assert_int_equal(plan.pools[0].machines, 1);
    assert_int_equal(plan.pools[0].spare, 2);
}

static void shares_fill_the_gpus_that_they_have_opened(void **)
{
    struct gpu_report gpu = {.uuid = "GPU-1", .health = GPU_HEALTH_OK};
    const struct gpu_inventory one = {
        .state = GPU_STATE_OK, .gpus = &gpu, .gpus_count = 1, .shared = true};
    fleet_node_describe(fleet, machine, &(struct fleet_facts){.memory_bytes = 4000, .gpus = &one});
    for (unsigned k = 0; k < 100; k++) {
        plan_node_offer(&plan, plan_node_add(&plan, "n", machine, true), 0);
    }
    const struct function_spec spec = {.memory_bytes = 1, .gpu_count = 1, .gpu_share_millis = 100};
    const struct plan_need need = {.function = "f", .pools = 1, .lacking = 200};
    for (unsigned k = 0; k < 3; k++) {
        (void)plan_need_add(&plan, &need, group, &spec, &revision);
    }
    finish();
    assert_int_equal(plan.pools[0].machines, 60);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_nearly_full_cluster_grows_in_few_slices),
        TEST(a_half_empty_cluster_shrinks_in_few_slices),
        TEST(a_new_machine_of_an_earlier_pool_is_filled),
        TEST(resting_instances_count_as_spare_ones),
        TEST(shares_fill_the_gpus_that_they_have_opened),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
