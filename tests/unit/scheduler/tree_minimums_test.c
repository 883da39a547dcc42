/* Trees of invocations beside the scaling.min of other functions. */
#include "tests/unit/scheduler/tree_kit.h"

/* ---- Evictions by parents ---- */

static void parents_that_push_a_minimum_into_the_place_of_their_child_do_not_hang(void **)
{
    w->spec.queue_max = 10;
    DEPLOY("kept", .memory = 300, .min = 1);
    DEPLOY("child", .memory = 600);
    DEPLOY("parent", .memory = 300, .calls = {{"child"}});
    user_calls("parent", nullptr);
    user_calls("parent", nullptr);
    kept_scales_to_a_second_node();
    user_calls("parent", nullptr);
    user_calls("parent", nullptr);
    assert_int_equal(instances("parent"), 3);
    each_calls("parent", "child");
    assert_true(attempt_on("child", 0) != nullptr || said("deadlock"));
}

static void a_parent_evicts_others_beside_a_minimum_that_must_not_move(void **)
{
    DEPLOY("kept", .memory = 300, .min = 1);
    DEPLOY("low", .memory = 700, .priority = 1, .min = 2);
    settle();
    kept_scales_to_a_second_node();
    DEPLOY("child", .memory = 800);
    DEPLOY("parent", .memory = 600, .calls = {{"child"}});
    user_calls("parent", nullptr);
    assert_non_null(running("parent"));
    calls(running("parent"), "child");
    assert_non_null(running("child"));
}

static void a_parent_moves_an_idle_minimum_rather_than_interrupt_work(void **)
{
    w->spec.retries_max = 1;
    DEPLOY("kept", .memory = 300, .min = 1);
    DEPLOY("low", .memory = 700, .priority = 1);
    DEPLOY("busy", .memory = 700, .priority = HIGH);
    user_spawns("low");
    node_add(2);
    user_calls("busy", nullptr);
    user_calls("kept", nullptr);
    user_calls("kept", nullptr);
    finish(running("kept"));
    world_run(w, 60000); /* The idle instance becomes spare. */
    DEPLOY("child", .memory = 100);
    DEPLOY("parent", .memory = 200, .calls = {{"child"}});
    user_calls("parent", nullptr);
    assert_true(said("evicted for parent"));
    assert_false(said("preempted"));
}

/* The second parent needs the place of `small` or `kept`. The child fits only beside `small`. */
static void a_child_that_only_minimums_keep_out_waits_for_a_node(void **)
{
    DEPLOY("small", .memory = 50, .min = 1);
    settle();
    DEPLOY("kept", .memory = 300, .min = 1);
    DEPLOY("filler", .memory = 540, .min = 1);
    DEPLOY("child", .memory = 950);
    DEPLOY("parent", .memory = 80, .calls = {{"child"}});
    user_calls("parent", nullptr);
    kept_scales_to_a_second_node();
    user_calls("small", nullptr);
    user_calls("small", nullptr);
    finish(running("small"));
    finish(running("small"));
    user_calls("parent", nullptr);
    assert_int_equal(instances("parent"), 2);
    each_calls("parent", "child");
    assert_false(said("deadlock"));
    node_add(3);
    settle();
    assert_non_null(running("child"));
}

static void a_parent_evicts_many_minimums_at_once(void **)
{
    DEPLOY("kept", .memory = 50, .min = 20, .max = 40);
    settle();
    node_add(2);
    for (int k = 0; k < 40; k++) {
        user_calls("kept", nullptr);
    }
    for (int k = 0; k < 20; k++) {
        finish(running("kept"));
    }
    DEPLOY("child", .memory = 50);
    DEPLOY("parent", .memory = 600, .calls = {{"child"}});
    user_calls("parent", nullptr);
    assert_string_equal(running("parent")->instance->node->name, "n1");
}

/* ---- Evictions during a start ---- */

static void one_plan_does_not_evict_all_ready_instances_beside_a_start(void **)
{
    w->spec.queue_max = 100;
    DEPLOY("kept", 2, .memory = 400, .min = 1, .max = 3);
    scale_out("kept", 2);
    node_add(2);
    DEPLOY("high", .memory = 500, .min = 1, .priority = HIGH);
    slow = 2;
    scale_out("kept", 3);
    DEPLOY("large", .memory = 700);
    user_calls("large", nullptr);
    assert_true(function_serving(function_state_find(w->core, "kept")) > 0);
    slow = 0;
    settle();
    assert_non_null(running("large"));
}

/* ---- Evictions for both a quota and a node ---- */

/* Either instance of `kept` frees the quota, but `large` may start only on the first node. */
static void one_eviction_frees_the_quota_and_a_node(void **)
{
    DEPLOY("kept", .memory = 600, .min = 1);
    kept_scales_to_a_second_node();
    start_on(1);
    set("namespace.default.memory", "1300");
    DEPLOY("large", .memory = 700);
    const struct function_state *kept = function_state_find(w->core, "kept");
    const struct id128 other = kept->instances->next->id;
    user_calls("large", nullptr);
    assert_non_null(running("large"));
    assert_int_equal(function_serving(kept), 1);
    assert_memory_equal(&kept->instances->id, &other, sizeof other);
}

/* ---- Idle middles ---- */

static void a_middle_idles_on_n1(uint32_t leaf_memory, uint32_t cpu)
{
    DEPLOY("leaf", .memory = leaf_memory);
    DEPLOY("child", .memory = 200, .cpu = cpu, .priority = HIGH, .calls = {{"leaf"}});
    scale_out("child", 1);
}

static void a_parent_reaches_its_minimum_beside_an_idle_middle(void **)
{
    a_middle_idles_on_n1(900, 0);
    node_add(2);
    start_on(2);
    DEPLOY("kept", .memory = 200, .min = 1);
    start_on(0);
    DEPLOY("parent", .memory = 100, .min = 3, .calls = {{"child"}});
    settle();
    assert_int_equal(instances("parent"), 3);
}

static void parents_scale_out_although_a_minimum_has_the_cpu_of_their_middle(void **)
{
    const uint32_t cpu = (uint32_t)w->core->nodes->cpu_millis;
    a_middle_idles_on_n1(100, cpu / 2);
    DEPLOY("kept", .cpu = cpu / 4 * 3, .min = 1);
    user_calls("kept", nullptr);
    node_add(2);
    DEPLOY("parent", .memory = 100, .calls = {{"child"}});
    user_calls("parent", nullptr);
    user_calls("parent", nullptr);
    assert_int_equal(instances("parent"), 2);
    assert_int_equal(instances("child"), 1);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(parents_that_push_a_minimum_into_the_place_of_their_child_do_not_hang),
        TEST(a_parent_evicts_others_beside_a_minimum_that_must_not_move),
        TEST(a_parent_moves_an_idle_minimum_rather_than_interrupt_work),
        TEST(a_child_that_only_minimums_keep_out_waits_for_a_node),
        TEST(a_parent_evicts_many_minimums_at_once),
        TEST(one_plan_does_not_evict_all_ready_instances_beside_a_start),
        TEST(one_eviction_frees_the_quota_and_a_node),
        TEST(a_parent_reaches_its_minimum_beside_an_idle_middle),
        TEST(parents_scale_out_although_a_minimum_has_the_cpu_of_their_middle),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
