/* Trees beside a scaling.min that the parent cannot preempt. A node has 1000 bytes of memory. */
#include "tests/unit/scheduler/tree_kit.h"

enum { LOW = 1, MEDIUM = 5 };

static void quota_of_one_node(void)
{
    node_add(2);
    set("namespace.default.memory", "1000");
}

static void tree_deploy(uint32_t child_memory, uint32_t child_priority)
{
    DEPLOY("kept", .memory = 400, .min = 1, .priority = MEDIUM);
    DEPLOY("child", .memory = child_memory, .priority = child_priority);
    DEPLOY("parent", .memory = 200, .priority = LOW, .calls = {{"child"}});
    settle();
}

static uint32_t parents_for_three_calls(void)
{
    for (int k = 0; k < 3; k++) {
        user_calls("parent", nullptr);
    }
    return instances("parent");
}

static void tree_finishes(void)
{
    calls(running("parent"), "child");
    finish(running("child"));
    finish(running("parent"));
    assert_false(said("deadlock"));
}

static void parents_leave_the_node_for_the_child(void **)
{
    tree_deploy(800, HIGH);
    assert_int_equal(parents_for_three_calls(), 1);
    tree_finishes();
}

static void parents_leave_the_quota_for_the_child(void **)
{
    quota_of_one_node();
    tree_deploy(800, HIGH);
    assert_int_equal(parents_for_three_calls(), 1);
    tree_finishes();
}

static void as_many_parents_start_as_fit_beside_the_child(void **)
{
    tree_deploy(600, HIGH);
    assert_int_equal(parents_for_three_calls(), 2);
    tree_finishes();
}

static void a_new_leader_leaves_the_node_for_the_child(void **)
{
    tree_deploy(800, HIGH);
    for (int k = 0; k < 3; k++) {
        user_spawns("parent");
    }
    leader_change();
    settle();
    assert_int_equal(instances("parent"), 1);
    for (int k = 0; k < 3; k++) {
        tree_finishes();
    }
}

static void parents_leave_half_of_the_nodes_for_the_child(void **)
{
    enum { NODES = WORLD_AGENTS_MAX, PARENTS = 30 };
    for (unsigned n = 2; n <= NODES; n++) {
        node_add(n);
    }
    DEPLOY("kept", .memory = 600, .min = NODES, .max = NODES, .priority = MEDIUM);
    DEPLOY("child", .memory = 800, .priority = HIGH);
    DEPLOY("parent", .memory = 200, .max = PARENTS, .priority = LOW, .calls = {{"child"}});
    settle();
    for (int k = 0; k < PARENTS; k++) {
        user_spawns("parent");
    }
    assert_int_equal(instances("parent"), 2 * NODES - NODES / 2);
    for (int k = 0; k < PARENTS; k++) {
        tree_finishes();
    }
}

static void parents_do_not_wait_for_a_child_that_cannot_preempt(void **)
{
    tree_deploy(800, MEDIUM);
    assert_int_equal(parents_for_three_calls(), 3);
}

static void a_minimum_with_calls_does_not_keep_the_first_parent_waiting(void **)
{
    quota_of_one_node();
    tree_deploy(800, HIGH);
    DEPLOY("small");
    DEPLOY("kept", 2, .memory = 200, .min = 2, .priority = MEDIUM, .calls = {{"small"}});
    settle();
    assert_int_equal(parents_for_three_calls(), 1);
    tree_finishes();
}

static void a_second_function_waits_for_the_first_tree(void **)
{
    tree_deploy(800, HIGH);
    DEPLOY("second", .memory = 200, .priority = LOW, .calls = {{"child"}});
    user_calls("parent", nullptr);
    user_calls("second", nullptr);
    assert_int_equal(instances("second"), 0);
    tree_finishes();
    settle();
    assert_non_null(running("second"));
}

static void a_leaf_preempts_with_the_priority_of_the_middle_function(void **)
{
    tree_deploy(700, LOW);
    DEPLOY("middle", .memory = 100, .priority = HIGH, .calls = {{"child"}});
    DEPLOY("parent", 2, .memory = 200, .priority = LOW, .calls = {{"middle"}});
    assert_int_equal(parents_for_three_calls(), 1);
    calls(running("parent"), "middle");
    calls(running("middle"), "child");
    assert_non_null(running("child"));
}

static void a_leaf_does_not_spare_a_minimum_to_wait_for_its_grandparent(void **)
{
    node_add(2);
    node_add(3);
    DEPLOY("kept", .memory = 600, .min = 1, .priority = MEDIUM);
    DEPLOY("leaf", .memory = 600, .priority = HIGH);
    DEPLOY("middle", .memory = 600, .priority = MEDIUM, .calls = {{"leaf"}});
    DEPLOY("parent", .memory = 600, .priority = MEDIUM, .calls = {{"middle"}});
    settle();
    user_calls("parent", nullptr);
    calls(running("parent"), "middle");
    calls(running("middle"), "leaf");
    settle_for(10000);
    assert_non_null(running("leaf"));
    assert_non_null(running("parent"));
    assert_false(said("deadlock"));
}

static void parents_wait_for_a_leaf_of_another_namespace_only_if_it_can_preempt(void **)
{
    apply((struct command){.type = COMMAND_NAMESPACE_PUT,
                           .command_namespace_put = {.name = "shop", .owner = "user2"}});
    DEPLOY("kept", .memory = 400, .min = 1, .priority = MEDIUM);
    DEPLOY("shop/leaf", .memory = 700, .priority = HIGH);
    DEPLOY("middle", .memory = 100, .priority = HIGH, .calls = {{"shop/leaf"}});
    DEPLOY("parent", .memory = 200, .priority = LOW, .calls = {{"middle"}});
    settle();
    assert_int_equal(parents_for_three_calls(), 1);
    /* The leaf inherits at most MEDIUM, the default priority. */
    DEPLOY("shop/leaf", 2, .memory = 700, .priority = LOW);
    settle();
    assert_int_equal(instances("parent"), 3);
}

/* The CPU of "busy" and the child exceeds the quota, whatever the parents do. */
static void a_child_gets_capacity_or_the_error_once_its_cpu_quota_is_raised(void **)
{
    quota_of_one_node();
    set("namespace.default.cpu", "500m");
    tree_deploy(700, HIGH);
    DEPLOY("busy", .cpu = 300, .min = 1, .priority = HIGH);
    DEPLOY("child", 2, .cpu = 300, .memory = 700, .priority = HIGH);
    assert_true(parents_for_three_calls() > 0);
    set("namespace.default.cpu", "1");
    each_calls("parent", "child");
    assert_true(attempt_on("child", 0) != nullptr || said("deadlock"));
}

static void a_parent_is_interrupted_after_the_child_has_grown(void **)
{
    w->spec.retries_max = 1;
    tree_deploy(100, HIGH);
    user_spawns("parent");
    user_spawns("parent");
    DEPLOY("child", 2, .memory = 800, .priority = HIGH);
    const struct instance *first = running("parent")->instance;
    call_send(first->attempts, "child");
    calls(first->next->attempts, "child");
    assert_false(said("deadlock"));
    assert_non_null(running("child"));
}

static void a_rolling_update_ends_with_fewer_parents_than_the_minimum(void **)
{
    tree_deploy(800, HIGH);
    for (unsigned revision = 2; revision <= 3; revision++) {
        DEPLOY("parent", revision, .memory = 200, .min = 2, .priority = LOW, .calls = {{"child"}});
        settle();
        assert_int_equal(instances("parent"), 1);
        assert_int_equal(function_state_find(w->core, "parent")->side->ready, 1);
    }
}

static void a_busy_parent_that_the_child_outranks_does_not_keep_the_first_parent_waiting(void **)
{
    tree_deploy(800, HIGH);
    DEPLOY("small");
    DEPLOY("web", .memory = 100, .priority = MEDIUM, .calls = {{"small"}});
    user_calls("web", nullptr);
    assert_int_equal(parents_for_three_calls(), 1);
}

static void the_minimum_of_another_caller_counts_against_further_parents(void **)
{
    tree_deploy(600, HIGH);
    DEPLOY("second", .memory = 200, .min = 1, .priority = LOW, .calls = {{"child"}});
    settle();
    assert_int_equal(parents_for_three_calls(), 1);
    tree_finishes();
}

static void a_function_that_the_child_does_not_outrank_counts_against_further_parents(void **)
{
    tree_deploy(600, HIGH);
    DEPLOY("busy", .memory = 200, .priority = HIGH);
    user_calls("busy", nullptr);
    assert_int_equal(parents_for_three_calls(), 1);
    tree_finishes();
}

static void child_waits_beside_a_busy_function(uint32_t min)
{
    DEPLOY("busy", .memory = 400, .min = min, .priority = HIGH);
    DEPLOY("child", .memory = 100);
    DEPLOY("parent", .memory = 300, .calls = {{"child"}});
    user_calls("busy", nullptr);
    user_calls("parent", nullptr);
    DEPLOY("child", 2, .memory = 500);
    calls(running("parent"), "child");
}

static void a_busy_higher_minimum_does_not_hide_a_deadlock(void **)
{
    child_waits_beside_a_busy_function(1);
    assert_true(said("deadlock: child cannot start"));
}

static void a_busy_higher_minimum_does_not_hide_a_deadlock_in_the_quota(void **)
{
    quota_of_one_node();
    child_waits_beside_a_busy_function(1);
    assert_true(said("hold the quota of its namespace"));
}

static void a_child_waits_for_a_higher_priority_without_a_minimum(void **)
{
    child_waits_beside_a_busy_function(0);
    assert_false(said("deadlock"));
}

static void a_child_waits_for_the_cpu_of_a_busy_higher_minimum(void **)
{
    DEPLOY("child", .memory = 600);
    DEPLOY("parent", .memory = 600, .calls = {{"child"}});
    user_calls("parent", nullptr);
    node_add(2);
    start_on(2);
    DEPLOY("busy", .cpu = (uint32_t)w->core->nodes->cpu_millis, .min = 1, .max = 1,
           .priority = HIGH);
    start_on(0);
    user_calls("busy", nullptr);
    calls(running("parent"), "child");
    assert_int_equal(instances("child"), 0);
    assert_false(said("deadlock"));
    finish(running("busy"));
    assert_non_null(running("child"));
}

static void a_canary_that_the_child_outranks_does_not_keep_the_first_parent_waiting(void **)
{
    DEPLOY("kept", .memory = 300, .min = 1);
    DEPLOY("kept", 2, .memory = 300, .min = 1, .canary = true);
    DEPLOY("child", .memory = 800, .priority = HIGH);
    DEPLOY("parent", .memory = 200, .calls = {{"child"}});
    settle();
    user_calls("kept", nullptr);
    user_calls("kept", "02");
    assert_int_equal(instances("kept"), 2);
    assert_int_equal(parents_for_three_calls(), 1);
}

static void a_child_that_would_not_fit_without_its_parent_stays_queued(void **)
{
    DEPLOY("busy", .memory = 400, .min = 1, .priority = HIGH);
    DEPLOY("child", .memory = 700);
    DEPLOY("parent", .memory = 400, .calls = {{"child"}});
    user_calls("busy", nullptr);
    user_calls("parent", nullptr);
    calls(running("parent"), "child");
    assert_false(said("deadlock"));
    node_add(2);
    settle();
    assert_non_null(running("child"));
}

static void a_busy_minimum_that_the_leaf_will_outrank_is_no_deadlock(void **)
{
    DEPLOY("busy", .memory = 300, .min = 1, .max = 1, .priority = MEDIUM);
    DEPLOY("leaf", .memory = 600, .priority = LOW);
    DEPLOY("middle", .memory = 100, .calls = {{"leaf"}});
    DEPLOY("root", .memory = 200, .priority = HIGH - 1, .calls = {{"middle"}});
    DEPLOY("small");
    DEPLOY("web", .memory = 200, .priority = HIGH, .calls = {{"small"}});
    user_calls("busy", nullptr);
    user_calls("root", nullptr);
    user_calls("web", nullptr);
    calls(running("root"), "middle");
    assert_int_equal(instances("middle"), 0);
    assert_false(said("deadlock"));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(parents_leave_the_node_for_the_child),
        TEST(parents_leave_the_quota_for_the_child),
        TEST(as_many_parents_start_as_fit_beside_the_child),
        TEST(a_new_leader_leaves_the_node_for_the_child),
        TEST(parents_leave_half_of_the_nodes_for_the_child),
        TEST(parents_do_not_wait_for_a_child_that_cannot_preempt),
        TEST(a_minimum_with_calls_does_not_keep_the_first_parent_waiting),
        TEST(a_second_function_waits_for_the_first_tree),
        TEST(a_leaf_preempts_with_the_priority_of_the_middle_function),
        TEST(a_leaf_does_not_spare_a_minimum_to_wait_for_its_grandparent),
        TEST(parents_wait_for_a_leaf_of_another_namespace_only_if_it_can_preempt),
        TEST(a_child_gets_capacity_or_the_error_once_its_cpu_quota_is_raised),
        TEST(a_parent_is_interrupted_after_the_child_has_grown),
        TEST(a_rolling_update_ends_with_fewer_parents_than_the_minimum),
        TEST(a_busy_parent_that_the_child_outranks_does_not_keep_the_first_parent_waiting),
        TEST(the_minimum_of_another_caller_counts_against_further_parents),
        TEST(a_function_that_the_child_does_not_outrank_counts_against_further_parents),
        TEST(a_busy_higher_minimum_does_not_hide_a_deadlock),
        TEST(a_busy_higher_minimum_does_not_hide_a_deadlock_in_the_quota),
        TEST(a_child_waits_for_a_higher_priority_without_a_minimum),
        TEST(a_child_waits_for_the_cpu_of_a_busy_higher_minimum),
        TEST(a_canary_that_the_child_outranks_does_not_keep_the_first_parent_waiting),
        TEST(a_child_that_would_not_fit_without_its_parent_stays_queued),
        TEST(a_busy_minimum_that_the_leaf_will_outrank_is_no_deadlock),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
