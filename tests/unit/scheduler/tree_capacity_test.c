/* Trees of invocations that compete for nodes, quotas and running attempts. */
#include "tests/unit/scheduler/tree_kit.h"

/* ---- What parents leave for children ---- */

/* Four attempts of this size fit. The second tree must not take the fourth for its middle. */
static void two_trees_finish(uint32_t memory)
{
    DEPLOY("leaf", .memory = memory);
    DEPLOY("middle1", .memory = memory, .calls = {{"leaf"}});
    DEPLOY("middle2", .memory = memory, .calls = {{"leaf"}});
    DEPLOY("front1", .memory = memory, .calls = {{"middle1"}});
    DEPLOY("front2", .memory = memory, .calls = {{"middle2"}});
    user_spawns("front1");
    user_spawns("front2");
    (void)awaits(running("front1"), "middle1", 0);
    (void)awaits(running("front2"), "middle2", 0);
    assert_null(attempt_on("middle2", 0));
    (void)awaits(running("middle1"), "leaf", 0);
    finish(running("leaf"));
    finish(running("middle1"));
    finish(running("front1"));
}

static void the_last_running_attempt_is_kept_for_a_leaf(void **)
{
    set("namespace.default.running", "4");
    two_trees_finish(1);
    (void)awaits(running("middle2"), "leaf", 0);
    assert_non_null(running("leaf"));
    assert_false(said("deadlock"));
}

static void a_first_child_waits_for_the_parents_of_another_tree(void **)
{
    two_trees_finish(WORLD_MEMORY / 4);
    settle();
    (void)awaits(running("middle2"), "leaf", 0);
    assert_non_null(running("leaf"));
    assert_false(said("deadlock"));
}

static void parents_that_call_another_namespace_leave_one_running_attempt(void **)
{
    apply((struct command){.type = COMMAND_NAMESPACE_PUT,
                           .command_namespace_put = {.name = "shop", .owner = "user2"}});
    set("namespace.default.running", "2");
    DEPLOY("shop/child");
    DEPLOY("parent", .calls = {{"shop/child"}});
    DEPLOY("other");
    user_spawns("parent");
    user_spawns("parent");
    user_spawns("other");
    assert_int_equal(instances("parent"), 1);
    assert_non_null(running("other"));
}

/* job waits for the memory of front, whose child waits for the attempt that is left for job's. */
static void a_middle_takes_the_last_running_attempt_to_end_a_deadlock(void **)
{
    set("namespace.default.running", "2");
    DEPLOY("leaf");
    DEPLOY("large", .memory = 600);
    DEPLOY("middle", .calls = {{"leaf"}});
    DEPLOY("front", .memory = 600, .calls = {{"middle"}});
    DEPLOY("job", .calls = {{"large"}});
    user_spawns("job");
    user_calls("front", nullptr);
    (void)awaits(running("front"), "middle", 0);
    assert_null(attempt_on("middle", 0));
    calls(running("job"), "large");
    assert_non_null(running("middle"));
    assert_false(said("deadlock"));
}

static void a_middle_leaves_the_last_running_attempt_to_its_own_waiting_leaf(void **)
{
    set("namespace.default.running", "2");
    DEPLOY("large");
    DEPLOY("middle", .calls = {{"large"}});
    DEPLOY("front", .memory = 600, .calls = {{"middle"}});
    DEPLOY("job", .calls = {{"large"}});
    user_spawns("job");
    user_calls("front", nullptr);
    DEPLOY("large", 2, .memory = 600);
    (void)awaits(running("front"), "middle", 0);
    (void)awaits(running("job"), "large", 0);
    assert_int_equal(instances("middle"), 0);
}

/* Only the second node can take the child, and only that node is free for the parent. */
static void a_first_parent_in_the_only_place_of_its_child_gets_the_error(void **)
{
    DEPLOY("busy", .memory = 700, .priority = HIGH, .idle_ms = 1);
    DEPLOY("child", .memory = 800);
    DEPLOY("parent", .memory = 400, .calls = {{"child"}});
    DEPLOY("kept", .memory = 300, .min = 1);
    settle();
    user_calls("busy", nullptr);
    node_add(2);
    user_calls("parent", nullptr);
    finish(running("busy"));
    calls(running("parent"), "child");
    assert_true(said("deadlock: child cannot start"));
}

/* The leaf needs a whole node, so the parents must share the node of the idle middle. */
static void parents_expect_an_idle_middle_to_stay_on_its_node(void **)
{
    node_add(2);
    DEPLOY("leaf", .memory = 900);
    DEPLOY("middle", .memory = 200, .calls = {{"leaf"}});
    DEPLOY("parent", .memory = 300, .calls = {{"middle"}});
    user_calls("middle", nullptr);
    finish(running("middle"));
    user_calls("parent", nullptr);
    user_calls("parent", nullptr);
    calls(running("parent"), "middle");
    calls(running("middle"), "leaf");
    assert_non_null(running("leaf"));
}

static void an_idle_minimum_of_an_ancestor_yields_to_the_first_child(void **)
{
    DEPLOY("child", .memory = 100);
    DEPLOY("parent", .memory = 300, .min = 2, .calls = {{"child"}});
    user_calls("parent", nullptr);
    assert_int_equal(instances("parent"), 2);
    DEPLOY("child", 2, .memory = 500);
    calls(running("parent"), "child");
    assert_non_null(running("child"));
    assert_false(said("deadlock"));
}

static void a_child_does_not_wait_for_the_capacity_of_its_own_parent(void **)
{
    DEPLOY("child", .memory = 600, .priority = 8);
    DEPLOY("parent", .memory = 300, .calls = {{"child"}});
    DEPLOY("busy", .memory = 300, .priority = HIGH);
    user_calls("parent", nullptr);
    user_calls("busy", nullptr);
    calls(running("parent"), "child");
    assert_null(running("parent")->instance->paused_for);
}

static void old_instances_do_not_keep_the_capacity_of_the_callee_for_an_unmet_minimum(void **)
{
    DEPLOY("child", .memory = 500);
    DEPLOY("parent", .memory = 400, .min = 3, .calls = {{"child"}});
    settle();
    assert_int_equal(instances("parent"), 1);
    DEPLOY("parent", 2, .memory = 400, .min = 3, .calls = {{"child"}});
    settle();
    assert_int_equal(instances("parent"), 1);
    user_calls("parent", nullptr);
    calls(attempt_on("parent", 2), "child");
    assert_non_null(running("child"));
}

/* front's minimum has the whole CPU quota, and the tree runs on what its parents lend. */
static void a_small_cpu_quota_does_not_give_the_memory_of_a_leaf_to_a_middle(void **)
{
    set("namespace.default.cpu", "500m");
    set("namespace.default.memory", "260");
    DEPLOY("leaf", .cpu = 500, .memory = 60);
    DEPLOY("middle", .cpu = 500, .memory = 100, .calls = {{"leaf"}});
    DEPLOY("front", .cpu = 500, .memory = 50, .min = 1, .calls = {{"middle"}});
    user_calls("front", nullptr);
    calls(running("front"), "middle");
    assert_non_null(running("middle"));
    assert_false(headroom_allows(
        &(struct headroom_check){.core = w->core,
                                 .function = function_state_find(w->core, "middle")},
        nullptr));
    calls(running("middle"), "leaf");
    assert_non_null(running("leaf"));
}

static void a_parent_is_replaced_although_its_callee_runs_on_the_quota_that_it_lends(void **)
{
    set("namespace.default.cpu", "500m");
    DEPLOY("child", .cpu = 500);
    DEPLOY("parent", .cpu = 250, .min = 1, .calls = {{"child"}});
    user_calls("parent", nullptr);
    calls(running("parent"), "child");
    DEPLOY("parent", 2, .cpu = 250, .min = 1, .calls = {{"child"}});
    for (int k = 0; k < 4; k++) {
        settle();
    }
    assert_non_null(function_state_find(w->core, "parent")->claim.target);
    finish(running("child"));
    finish(running("parent"));
    assert_int_equal(function_state_find(w->core, "parent")->side->ready, 1);
}

static void a_parent_is_replaced_although_the_callee_of_another_borrows_its_quota(void **)
{
    set("namespace.default.cpu", "1200m");
    DEPLOY("child");
    DEPLOY("other", .cpu = 500);
    DEPLOY("parent", .cpu = 1000, .min = 1, .calls = {{"child"}});
    DEPLOY("front", .calls = {{"other"}});
    user_calls("parent", nullptr);
    calls(running("parent"), "child");
    user_calls("front", nullptr);
    calls(running("front"), "other");
    assert_non_null(running("other"));
    DEPLOY("parent", 2, .cpu = 1000, .min = 1, .calls = {{"child"}});
    for (int k = 0; k < 4; k++) {
        settle();
    }
    assert_non_null(function_state_find(w->core, "parent")->claim.target);
}

static void a_parent_is_replaced_in_place_while_its_callee_is_busy(void **)
{
    DEPLOY("leaf", .memory = 300, .min = 1);
    DEPLOY("middle", .memory = 300, .calls = {{"leaf"}});
    DEPLOY("front", .memory = 300, .min = 1, .calls = {{"middle"}});
    user_calls("middle", nullptr);
    assert_non_null(running("middle"));
    DEPLOY("front", 2, .memory = 300, .min = 1, .calls = {{"middle"}});
    for (int k = 0; k < 4; k++) {
        settle();
    }
    assert_int_equal(function_state_find(w->core, "front")->side->ready, 1);
}

static void the_replacement_of_a_parent_does_not_evict_a_callee_that_starts(void **)
{
    set("namespace.default.cpu", "500m");
    slow = 7;
    DEPLOY("child", 7, .cpu = 500);
    DEPLOY("parent", .cpu = 250, .min = 1, .calls = {{"child"}});
    user_calls("parent", nullptr);
    calls(running("parent"), "child");
    DEPLOY("parent", 2, .cpu = 250, .min = 1, .calls = {{"child"}});
    settle();
    settle();
    assert_int_equal(w->core->stats.instances_stopped, 0);
}

static void busy_parents_at_their_quota_are_replaced_one_by_one(void **)
{
    set("namespace.default.memory", "700");
    DEPLOY("child", .memory = 100);
    DEPLOY("parent", .memory = 200, .calls = {{"child"}});
    for (int k = 0; k < 3; k++) {
        user_calls("parent", nullptr);
    }
    DEPLOY("parent", 2, .memory = 200, .calls = {{"child"}});
    settle();
    const struct handover *h = &function_state_find(w->core, "parent")->handover;
    assert_int_equal(h->ready, 1);
    assert_true(h->old_serves);
}

/* The child grows after its parents have started. */
static void two_parents_lose_headroom(uint32_t retries)
{
    w->spec.retries_max = retries;
    DEPLOY("child", .memory = 100);
    DEPLOY("parent", .memory = 400, .calls = {{"child"}});
    user_spawns("parent");
    user_spawns("parent");
    DEPLOY("child", 2, .memory = 500);
    const struct instance *first = function_state_find(w->core, "parent")->instances;
    calls(first->attempts, "child");
    calls(first->next->attempts, "child");
}

static void a_durable_parent_is_interrupted_for_a_child_that_has_lost_its_headroom(void **)
{
    two_parents_lose_headroom(1);
    assert_non_null(running("child"));
    assert_int_equal(instances("parent"), 1);
    assert_false(said("deadlock"));
    assert_int_equal(function_state_find(w->core, "parent")->jobs->waiting, 1);
}

static void a_parent_without_retries_gets_the_error_instead(void **)
{
    two_parents_lose_headroom(0);
    assert_true(said("deadlock"));
    assert_int_equal(instances("parent"), 2);
}

/* The small parents can be interrupted, but only the end of the call frees enough. */
static void interruptions_that_do_not_help_do_not_put_off_the_error(void **)
{
    enum { SMALL = 40 };
    w->spec.retries_max = 1;
    w->spec.queue_max = 2 * SMALL;
    w->unnamed = true;
    DEPLOY("child", .memory = 100);
    DEPLOY("large", .memory = 600, .calls = {{"child"}});
    DEPLOY("small", .max = SMALL, .calls = {{"child"}});
    user_calls("large", nullptr);
    for (unsigned k = 0; k < SMALL; k++) {
        user_spawns("small");
    }
    DEPLOY("child", 2, .memory = 500);
    for (const struct instance *i = function_state_find(w->core, "small")->instances; i != nullptr;
         i = i->next) {
        call_send(i->attempts, "child");
    }
    calls(running("large"), "child");
    settle();
    assert_true(said("deadlock"));
}

static void busy_descendants_count_against_a_new_parent(void **)
{
    DEPLOY("leaf", .memory = 500);
    DEPLOY("middle", .memory = 200, .calls = {{"leaf"}});
    DEPLOY("front", .memory = 300, .calls = {{"middle"}});
    user_calls("middle", nullptr);
    user_calls("middle", nullptr);
    assert_int_equal(instances("middle"), 2);
    user_calls("front", nullptr);
    assert_int_equal(instances("front"), 0);
    calls(running("middle"), "leaf");
    assert_non_null(running("leaf"));
}

static void a_child_on_lent_cpu_stays_between_the_waits_of_its_parent(void **)
{
    set("namespace.default.cpu", "100m");
    DEPLOY("child", .cpu = 100, .idle_ms = LONG_MS);
    DEPLOY("parent", .cpu = 100, .calls = {{"child"}});
    user_calls("parent", nullptr);
    calls(running("parent"), "child");
    const struct id128 first = running("child")->instance->id;
    result_send(running("child"));
    for (int n = 0; n < 40; n++) {
        world_run(w, STEP_MS);
        call_send(running("parent"), "child");
        world_run(w, 8 * STEP_MS);
        assert_int_equal(id_compare(running("child")->instance->id, first), 0);
        assert_false(instance_is_leaving(running("child")->instance));
        result_send(running("child"));
    }
}

/* The root's children would keep both instances of "middle". */
static void further_idle_descendants_count_against_a_new_parent(void **)
{
    DEPLOY("leaf", .memory = 500);
    DEPLOY("middle", .memory = 200, .idle_ms = LONG_MS, .calls = {{"leaf"}});
    DEPLOY("front", .memory = 300, .calls = {{"middle"}});
    user_calls("middle", nullptr);
    user_calls("middle", nullptr);
    finish(running("middle"));
    finish(running("middle"));
    assert_int_equal(instances("middle"), 2);
    user_calls("front", nullptr);
    settle();
    assert_non_null(running("front"));
    assert_int_equal(instances("middle"), 1);
}

/* The child fits beside one parent, but neither beside two nor beside "other". */
static void first_parent_runs(void)
{
    DEPLOY("child", .memory = 500);
    DEPLOY("parent", .memory = 300, .calls = {{"child"}});
    user_calls("parent", nullptr);
}

static void second_parent_waits(void)
{
    assert_int_equal(instances("other"), 1);
    user_calls("parent", nullptr);
    assert_int_equal(instances("parent"), 1);
}

static void a_higher_priority_in_the_way_does_not_waive_headroom(void **)
{
    first_parent_runs();
    DEPLOY("other", .memory = 300, .priority = HIGH);
    user_calls("other", nullptr);
    second_parent_waits();
}

static void a_canary_in_the_way_does_not_waive_headroom(void **)
{
    first_parent_runs();
    DEPLOY("other", .memory = 300);
    DEPLOY("other", 2, .memory = 300, .canary = true);
    settle();
    second_parent_waits();
}

static void a_large_child_runs_on_the_quota_that_two_parents_lend(void **)
{
    set("namespace.default.cpu", "550m");
    DEPLOY("small", .cpu = 50);
    DEPLOY("large", .cpu = 350);
    DEPLOY("parent", .cpu = 250, .min = 1, .calls = {{"small"}, {"large"}});
    user_calls("parent", nullptr);
    calls(running("parent"), "small");
    assert_true(running("parent")->instance->cpu_lent);
    user_calls("parent", nullptr);
    each_calls("parent", "large");
    assert_non_null(running("large"));
}

static void each_busy_callee_counts_against_the_quota_of_a_root(void **)
{
    set("namespace.default.memory", "500");
    DEPLOY("leaf", .memory = 300);
    DEPLOY("middle", .memory = 100, .calls = {{"leaf"}});
    DEPLOY("root", .memory = 100, .calls = {{"middle"}});
    user_calls("middle", nullptr);
    user_calls("middle", nullptr);
    user_calls("root", nullptr);
    assert_int_equal(instances("middle"), 2);
    assert_int_equal(instances("root"), 0);
    finish(running("middle"));
    assert_non_null(running("root"));
    calls(running("middle"), "leaf");
    assert_non_null(running("leaf"));
}

static void a_replaced_parent_counts_against_the_quota_while_it_runs(void **)
{
    set("namespace.default.memory", "100");
    DEPLOY("child", .memory = 30);
    DEPLOY("parent", .memory = 30, .calls = {{"child"}});
    user_calls("parent", nullptr);
    user_admin(w, ++requests, "function.restart", "parent", nullptr, nullptr);
    user_calls("parent", nullptr);
    assert_true(running("parent")->instance->leaving.closed);
    user_calls("parent", nullptr);
    assert_int_equal(instances("parent"), 2);
    calls(running("parent"), "child");
    assert_non_null(running("child"));
}

static void parents_leave_a_node_to_a_child_that_avoids_them(void **)
{
    node_add(2);
    DEPLOY("parent", .memory = 400, .calls = {{"child"}});
    static struct text avoided = {"parent"};
    w->spec.anti_affinity = &avoided;
    w->spec.anti_affinity_count = 1;
    DEPLOY("child");
    for (int k = 0; k < 4; k++) {
        user_spawns("parent");
    }
    assert_int_equal(instances("parent"), 2);
    calls(running("parent"), "child");
    assert_non_null(running("child"));
}

static void parents_with_gpu_shares_leave_a_device_to_their_child(void **)
{
    gpu_node_add(2, 2);
    w->spec.gpu_share_millis = 250;
    DEPLOY("child", .gpus = 1, .max = 1);
    DEPLOY("parent", .gpus = 1, .max = 8, .calls = {{"child"}});
    for (int k = 0; k < 8; k++) {
        user_spawns("parent");
    }
    assert_int_equal(instances("parent"), 4);
    calls(running("parent"), "child");
    assert_non_null(running("child"));
}

/* ---- Children that only have to wait ---- */

static void child_waits_for_busy(const char *child)
{
    calls(running("parent"), child);
    assert_int_equal(instances(child), 0);
    assert_false(said("deadlock"));
    finish(running("busy"));
    assert_non_null(running(child));
}

/* In another namespace the child stays below its parent, so it pauses nothing while it waits. */
static void a_minimum_of_a_lower_priority_is_no_deadlock(void **)
{
    apply((struct command){.type = COMMAND_NAMESPACE_PUT,
                           .command_namespace_put = {.name = "shop", .owner = "user2"}});
    DEPLOY("shop/child", .memory = 600, .priority = HIGH - 1);
    DEPLOY("parent", .memory = 300, .priority = HIGH, .calls = {{"shop/child"}});
    DEPLOY("busy", .memory = 300, .priority = HIGH, .idle_ms = 1);
    user_calls("parent", nullptr);
    user_calls("busy", nullptr);
    DEPLOY("kept", .memory = 300, .min = 1);
    settle();
    assert_int_equal(instances("kept"), 1);
    child_waits_for_busy("shop/child");
}

static void a_draining_node_that_the_child_may_use_is_no_deadlock(void **)
{
    DEPLOY("child", .memory = 600);
    DEPLOY("parent", .memory = 600, .calls = {{"child"}});
    DEPLOY("busy", .memory = 600);
    DEPLOY("lasting");
    user_calls("busy", nullptr);
    user_calls("lasting", nullptr); /* It keeps the drain from ending. */
    node_add(2);
    user_calls("parent", nullptr);
    user_admin(w, ++requests, "node.drain", "n1", nullptr, nullptr);
    child_waits_for_busy("child");
}

static void an_idle_instance_that_is_being_replaced_is_no_deadlock(void **)
{
    DEPLOY("child", .memory = 500);
    DEPLOY("parent", .memory = 300, .calls = {{"child"}});
    DEPLOY("other", 2, .memory = 300, .priority = HIGH);
    user_calls("parent", nullptr);
    user_calls("other", nullptr);
    finish(running("other"));
    slow = 2;
    user_admin(w, ++requests, "function.restart", "other", nullptr, nullptr);
    calls(running("parent"), "child");
    assert_int_equal(instances("other"), 2);
    assert_int_equal(instances("child"), 0);
    assert_false(said("deadlock"));
    user_admin(w, ++requests, "function.delete", "other", nullptr, nullptr);
    settle();
    assert_non_null(running("child"));
}

/* ---- Explanations ---- */

static void why_names_a_caller_without_a_parent_as_an_instance(void **)
{
    DEPLOY("child");
    DEPLOY("parent", .calls = {{"child"}});
    user_calls("parent", nullptr);
    calls(&(struct attempt){.instance = running("parent")->instance}, "child");
    user_query(w, 9, "why", "parent");
    expect_records(w, "decision=an instance waits for children: v-");
    user_query(w, 9, "why", "child");
    expect_records(w, "decision=parents that wait for it: an instance (parent)\n");
    char child[ID_STRING_BYTES];
    id_format(running("child")->id, INVOCATION_PREFIX, child);
    user_query(w, 9, "why", child);
    expect_records(w, "decision=parent: an instance (parent)\n");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(the_last_running_attempt_is_kept_for_a_leaf),
        TEST(a_first_child_waits_for_the_parents_of_another_tree),
        TEST(parents_that_call_another_namespace_leave_one_running_attempt),
        TEST(a_middle_takes_the_last_running_attempt_to_end_a_deadlock),
        TEST(a_middle_leaves_the_last_running_attempt_to_its_own_waiting_leaf),
        TEST(a_first_parent_in_the_only_place_of_its_child_gets_the_error),
        TEST(parents_expect_an_idle_middle_to_stay_on_its_node),
        TEST(a_small_cpu_quota_does_not_give_the_memory_of_a_leaf_to_a_middle),
        TEST(an_idle_minimum_of_an_ancestor_yields_to_the_first_child),
        TEST(a_child_does_not_wait_for_the_capacity_of_its_own_parent),
        TEST(old_instances_do_not_keep_the_capacity_of_the_callee_for_an_unmet_minimum),
        TEST(a_parent_is_replaced_although_its_callee_runs_on_the_quota_that_it_lends),
        TEST(a_parent_is_replaced_although_the_callee_of_another_borrows_its_quota),
        TEST(a_parent_is_replaced_in_place_while_its_callee_is_busy),
        TEST(the_replacement_of_a_parent_does_not_evict_a_callee_that_starts),
        TEST(busy_parents_at_their_quota_are_replaced_one_by_one),
        TEST(a_durable_parent_is_interrupted_for_a_child_that_has_lost_its_headroom),
        TEST(a_parent_without_retries_gets_the_error_instead),
        TEST(interruptions_that_do_not_help_do_not_put_off_the_error),
        TEST(busy_descendants_count_against_a_new_parent),
        TEST(a_child_on_lent_cpu_stays_between_the_waits_of_its_parent),
        TEST(further_idle_descendants_count_against_a_new_parent),
        TEST(a_higher_priority_in_the_way_does_not_waive_headroom),
        TEST(a_canary_in_the_way_does_not_waive_headroom),
        TEST(a_large_child_runs_on_the_quota_that_two_parents_lend),
        TEST(each_busy_callee_counts_against_the_quota_of_a_root),
        TEST(a_replaced_parent_counts_against_the_quota_while_it_runs),
        TEST(parents_leave_a_node_to_a_child_that_avoids_them),
        TEST(parents_with_gpu_shares_leave_a_device_to_their_child),
        TEST(a_minimum_of_a_lower_priority_is_no_deadlock),
        TEST(a_draining_node_that_the_child_may_use_is_no_deadlock),
        TEST(an_idle_instance_that_is_being_replaced_is_no_deadlock),
        TEST(why_names_a_caller_without_a_parent_as_an_instance),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
