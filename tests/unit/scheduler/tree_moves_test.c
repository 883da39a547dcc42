/* Moves of instances that scaling.min keeps, for a child that parents wait for. */
#include "tests/unit/scheduler/move_kit.h"

#include "scheduler/core/scaling/instance_states.h"

static void parents_call(void)
{
    for (const struct instance *i = first("parent"); i != NULL; i = i->next) {
        call_send(i->attempts, "child");
    }
    settle();
}

/* The child fits only on n2, where it could evict the surplus instance of `kept`. */
static void three_parents_rely_on_a_surplus(uint32_t idle_ms)
{
    w->spec.queue_max = 100;
    DEPLOY("kept", KEPT, .memory = 300, .min = 1, .idle_ms = idle_ms);
    DEPLOY("child", .memory = 600);
    DEPLOY("parent", .memory = 300, .calls = {{"child"}});
    user_calls("parent", NULL);
    user_calls("parent", NULL);
    kept_scales_to_a_second_node();
    user_calls("parent", NULL);
    assert_int_equal(instances("parent"), 3);
}

static void scale_in_leaves_the_minimum_on_n2(void)
{
    three_parents_rely_on_a_surplus(30000);
    pass_a_minute();
    assert_string_equal(first("kept")->node->name, "n2");
}

/* A parent leaves 500 free on n1. What is deployed next starts on n2, which the child needs. */
static void a_parent_relies_on_an_empty_node(void)
{
    DEPLOY("filler", .memory = 500, .min = 1);
    DEPLOY("child", .memory = 1);
    DEPLOY("parent", .memory = 500, .calls = {{"child"}});
    user_calls("parent", NULL);
    node_add(2);
    DEPLOY("child", 2, .memory = 700, .idle_ms = 1);
    settle();
}

static void filler_stops(void)
{
    settle();
    DEPLOY("filler", 2, .memory = 1, .idle_ms = 1);
    pass_a_minute();
    assert_int_equal(instances("filler"), 0);
}

static void a_minimum_moves_after_scale_in(void **state)
{
    (void)state;
    scale_in_leaves_the_minimum_on_n2();
    parents_call();
    child_runs_after_a_move_of("kept");
    user_query(w, 9, "why", "kept");
    expect_records(w, "move an instance off n2: parents wait for child");
    user_query(w, 9, "why", "child");
    expect_records(w, "wait for an instance of kept to move off n2");
}

static void a_minimum_moves_back_to_where_it_was_evicted(void **state)
{
    (void)state;
    three_parents_rely_on_a_surplus(0);
    DEPLOY("other", .memory = 400);
    user_calls("other", NULL);
    user_calls("other", NULL);
    assert_string_equal(first("kept")->node->name, "n2");
    parents_call();
    pass_a_minute();
    finish(running("other"));
    finish(running("other"));
    child_runs_after_a_move_of("kept");
}

static void a_move_evicts_what_the_child_could_evict(void **state)
{
    (void)state;
    a_parent_relies_on_an_empty_node();
    DEPLOY("kept", .memory = 500, .min = 1);
    DEPLOY("other", .memory = 450);
    DEPLOY("high", .memory = 200, .min = 1, .priority = HIGH);
    filler_stops();
    user_calls("other", NULL);
    finish(running("other"));
    parents_call();
    child_runs_after_a_move_of("kept");
}

static void a_moving_instance_serves_until_it_is_replaced(void **state)
{
    (void)state;
    scale_in_leaves_the_minimum_on_n2();
    slow = KEPT;
    parents_call();
    pass_a_minute();
    user_calls("kept", NULL);
    user_query(w, 9, "why", "child");
    expect_records(w, "it waits for instances that scaling.min keeps to move");
    slow = 0;
    settle();
    assert_string_equal(running("kept")->instance->node->name, "n2");
    finish(running("kept"));
    child_runs_after_a_move_of("kept");
}

static void a_busy_minimum_moves_too(void **state)
{
    (void)state;
    scale_in_leaves_the_minimum_on_n2();
    user_calls("kept", NULL);
    parents_call();
    assert_int_equal(instances("kept"), 2);
    finish(running("kept"));
    child_runs_after_a_move_of("kept");
}

static void a_minimum_stays_if_its_replacement_fails(void **state)
{
    (void)state;
    scale_in_leaves_the_minimum_on_n2();
    broken = KEPT;
    parents_call();
    settle();
    assert_true(said("deadlock"));
    assert_string_equal(first("kept")->node->name, "n2");
    assert_false(instance_is_leaving(first("kept")));
    broken = 0;
    pass_a_minute();
    forget_lines(w);
    parents_call();
    child_runs_after_a_move_of("kept");
}

static void a_move_waits_for_a_call_on_n1(void)
{
    a_parent_relies_on_an_empty_node();
    DEPLOY("kept", .memory = 400, .min = 1);
    DEPLOY("other", .memory = 450);
    DEPLOY("high", .memory = 200, .min = 1, .priority = HIGH);
    filler_stops();
    user_calls("other", NULL);
    parents_call();
    assert_true(instance_is_leaving(first("kept")));
    assert_int_equal(instances("kept"), 1); /* although n2 has the capacity for another */
}

static void a_minimum_stays_if_the_child_no_longer_waits(void **state)
{
    (void)state;
    a_move_waits_for_a_call_on_n1();
    DEPLOY("child", 3, .memory = 10);
    settle();
    assert_int_equal(instances("kept"), 1);
    assert_false(instance_is_leaving(first("kept")));
}

static void a_minimum_stays_if_its_destination_is_lost(void **state)
{
    (void)state;
    a_move_waits_for_a_call_on_n1();
    user_admin(w, ++requests, "node.cordon", "n1", NULL, NULL);
    world_commit(w);
    settle();
    settle();
    assert_false(instance_is_leaving(first("kept")));
    user_query(w, 9, "why", "kept");
    expect_records(w, "does not move: it cannot be replaced now");
}

static void a_minimum_of_another_namespace_moves_without_being_named(void **state)
{
    (void)state;
    a_parent_relies_on_an_empty_node();
    apply((struct command){.type = COMMAND_NAMESPACE_PUT,
                           .command_namespace_put = {.name = "team", .owner = "user2"}});
    DEPLOY("team/kept", .memory = 400, .min = 1, .max = 1);
    set("namespace.team.memory", "400");
    filler_stops();
    parents_call();
    child_runs_after_a_move_of("team/kept");
    user_query(w, 9, "why", "child");
    expect_records(w, "wait for an instance of a function of another namespace to move");
}

static void only_the_minimums_move_that_must(void **state)
{
    (void)state;
    a_parent_relies_on_an_empty_node();
    DEPLOY("a", .memory = 50, .min = 1);
    DEPLOY("b", .memory = 250, .min = 1);
    DEPLOY("c", .memory = 240, .min = 1);
    DEPLOY("d", .memory = 230, .min = 1);
    filler_stops();
    parents_call();
    child_runs_after_a_move_of("b");
    child_runs_after_a_move_of("c");
    assert_string_equal(first("a")->node->name, "n2");
    assert_string_equal(first("d")->node->name, "n2");
}

static void nothing_moves_unless_all_fit_elsewhere(void **state)
{
    (void)state;
    a_parent_relies_on_an_empty_node();
    DEPLOY("kept", .memory = 400, .min = 2);
    filler_stops();
    forget_lines(w);
    parents_call();
    assert_true(said("deadlock"));
    assert_false(said("start "));
}

static void a_higher_priority_does_not_move(void **state)
{
    (void)state;
    a_parent_relies_on_an_empty_node();
    DEPLOY("kept", .memory = 400, .min = 1, .priority = HIGH);
    filler_stops();
    parents_call();
    assert_true(said("deadlock"));
    assert_string_equal(first("kept")->node->name, "n2");
}

static void a_smaller_minimum_moves_where_the_larger_ones_do_not_fit(void **state)
{
    (void)state;
    a_parent_relies_on_an_empty_node();
    DEPLOY("large", .memory = 300, .min = 2);
    DEPLOY("small", .memory = 150, .min = 1);
    filler_stops();
    parents_call();
    child_runs_after_a_move_of("small");
}

static void a_surplus_on_the_same_node_moves_too(void **state)
{
    (void)state;
    a_parent_relies_on_an_empty_node();
    DEPLOY("high", .memory = 250, .min = 1, .priority = HIGH);
    DEPLOY("kept", .memory = 100, .min = 1, .max = 7);
    scale_out("kept", 7);
    filler_stops();
    parents_call();
    child_runs_after_a_move_of("kept");
}

static void a_surplus_on_the_same_node_hides_no_deadlock(void **state)
{
    (void)state;
    a_parent_relies_on_an_empty_node();
    DEPLOY("kept", .memory = 400, .min = 1);
    scale_out("kept", 2);
    filler_stops();
    start_on(1);
    DEPLOY("high", .memory = 200, .min = 1, .priority = HIGH);
    start_on(0);
    parents_call();
    assert_true(said("deadlock"));
}

/* Four parents leave 400 free on n1, so the leaf needs n2. */
static void a_minimum_takes_the_place_of_a_leaf(uint32_t memory, uint32_t leaf_memory)
{
    w->spec.queue_max = 100;
    DEPLOY("leaf", .memory = 1);
    DEPLOY("child", .memory = 200, .calls = {{"leaf"}});
    DEPLOY("parent", .memory = 150, .max = 4, .calls = {{"child"}});
    for (int k = 0; k < 4; k++) {
        user_calls("parent", NULL);
    }
    assert_int_equal(instances("parent"), 4);
    node_add(2);
    DEPLOY("leaf", 2, .memory = leaf_memory);
    start_on(2);
    DEPLOY("kept", .memory = memory, .min = 1);
    start_on(0);
}

static void a_middle_waits_for_the_move_that_its_leaf_needs(void **state)
{
    (void)state;
    a_minimum_takes_the_place_of_a_leaf(300, 750);
    parents_call();
    child_runs_after_a_move_of("kept");
    calls(running("child"), "leaf");
    assert_non_null(running("leaf"));
}

static void a_middle_that_is_held_back_for_its_leaf_hides_no_deadlock(void **state)
{
    (void)state;
    a_minimum_takes_the_place_of_a_leaf(450, 600);
    parents_call();
    assert_int_equal(instances("child"), 1);
    calls(running("child"), "leaf");
    assert_true(said("deadlock"));
}

static void a_move_passes_a_reservation_that_waits_for_the_parent(void **state)
{
    (void)state;
    a_parent_relies_on_an_empty_node();
    DEPLOY("kept", .memory = 400, .min = 1);
    filler_stops();
    DEPLOY("large", .memory = 900);
    user_calls("large", NULL);
    assert_non_null(first("parent")->node->scope.holder);
    parents_call();
    assert_string_equal(first("kept")->node->name, "n1");
}

static void a_middle_starts_at_once_if_nothing_can_move(void **state)
{
    (void)state;
    DEPLOY("kept", .memory = 400, .min = 1);
    settle();
    DEPLOY("leaf", .memory = 500);
    DEPLOY("child", .memory = 100, .calls = {{"leaf"}});
    DEPLOY("parent", .memory = 200, .calls = {{"child"}});
    user_calls("parent", NULL);
    call_send(running("parent"), "child");
    world_run(w, 2 * STEP_MS);
    assert_int_equal(instances("child"), 1);
}

static void a_leaf_that_is_not_called_causes_no_deadlock(void **state)
{
    (void)state;
    DEPLOY("leaf", .memory = 700);
    DEPLOY("child", .memory = 200, .calls = {{"leaf"}});
    DEPLOY("parent", .memory = 400, .calls = {{"child"}});
    slow = 2;
    DEPLOY("other", slow, .memory = 550);
    user_calls("parent", NULL);
    user_calls("other", NULL);
    parents_call();
    assert_false(said("deadlock"));
}

static void a_minimum_stays_if_its_node_disconnects(void **state)
{
    (void)state;
    a_move_waits_for_a_call_on_n1();
    agent_close(w, 2);
    world_run(w, 2000);
    assert_int_equal(first("kept")->holding, HOLDING_STAYING);
}

static void a_deploy_takes_over_from_a_move(void **state)
{
    (void)state;
    a_move_waits_for_a_call_on_n1();
    slow = 2;
    DEPLOY("kept", slow, .memory = 400, .min = 1);
    settle();
    assert_int_equal(leaving_reason(first("kept")), LEAVE_REVISION);
    assert_true(instance_usable(first("kept")));
}

/* The sibling runs on the CPU that the parent lends. */
static void a_minimum_stays_if_its_quota_admits_no_replacement(void **state)
{
    (void)state;
    DEPLOY("filler", .memory = 500, .min = 1);
    DEPLOY("child");
    DEPLOY("sibling", .cpu = 200);
    DEPLOY("parent", .memory = 500, .cpu = 300, .calls = {{"child"}, {"sibling"}});
    user_calls("parent", NULL);
    node_add(2);
    DEPLOY("child", 2, .memory = 700, .idle_ms = 1);
    DEPLOY("kept", .memory = 200, .cpu = 100, .min = 2);
    filler_stops();
    set("namespace.default.cpu", "500m");
    calls(running("parent"), "sibling");
    parents_call();
    assert_int_equal(function_staying(first("kept")->function), 2);
}

static void a_function_does_not_refill_the_node_that_it_leaves(void **state)
{
    (void)state;
    scale_in_leaves_the_minimum_on_n2();
    user_calls("kept", NULL);
    parents_call();
    assert_false(instance_usable(first("kept")));
    user_calls("kept", NULL);
    user_calls("kept", NULL);
    assert_int_equal(instances("kept"), 2);
    DEPLOY("child", 2, .memory = 10);
    settle();
    assert_int_equal(instances("kept"), 3);
}

static void a_child_waits_for_its_share_of_the_minimum_of_another_namespace(void **state)
{
    (void)state;
    apply((struct command){.type = COMMAND_NAMESPACE_PUT,
                           .command_namespace_put = {.name = "team", .owner = "user2"}});
    DEPLOY("child", .memory = 600);
    DEPLOY("parent", .memory = 300, .calls = {{"child"}});
    user_calls("parent", NULL);
    DEPLOY("team/kept", .memory = 300, .min = 1);
    scale_out("team/kept", 2);
    parents_call();
    pass_a_minute();
    assert_non_null(running("child"));
}

static void a_move_evicts_no_minimum_of_another_namespace(void **state)
{
    (void)state;
    a_parent_relies_on_an_empty_node();
    apply((struct command){.type = COMMAND_NAMESPACE_PUT,
                           .command_namespace_put = {.name = "team", .owner = "user2"}});
    DEPLOY("kept", .memory = 200, .min = 1);
    DEPLOY("high", .memory = 200, .min = 1, .priority = HIGH);
    filler_stops();
    start_on(1);
    DEPLOY("team/model", .memory = 200, .min = 1);
    DEPLOY("other", .memory = 200);
    user_calls("other", NULL);
    start_on(0);
    forget_lines(w);
    parents_call();
    pass_a_minute();
    assert_false(said("evicted"));
    finish(running("other"));
    child_runs_after_a_move_of("kept");
}

static void a_minimum_stays_if_the_node_of_its_replacement_is_lost(void **state)
{
    (void)state;
    scale_in_leaves_the_minimum_on_n2();
    const struct id128 old = first("kept")->id;
    slow = KEPT;
    parents_call();
    assert_int_equal(instances("kept"), 2);
    agent_close(w, 1);
    pass_a_minute();
    assert_memory_equal(&first("kept")->id, &old, sizeof old);
    assert_false(instance_is_leaving(first("kept")));
}

/* Starts of 10 s give `kept` a time slice of over a minute. A kill puts it back on n2. */
static void a_function_moves_once_per_time_slice(void **state)
{
    (void)state;
    scale_in_leaves_the_minimum_on_n2();
    struct function_state *kept = first("kept")->function;
    calls(running("parent"), "child");
    child_runs_after_a_move_of("kept");
    finish(running("child"));
    start_on(2);
    instance_kill(w->core, w->now, function_state_find(w->core, "child")->instances, "a test");
    instance_kill(w->core, w->now, kept->instances, "a test");
    start_on(0);
    kept->times.start_us = 10000000;
    parents_call();
    assert_string_equal(first("kept")->node->name, "n2");
    pass_minutes(2);
    forget_lines(w);
    parents_call();
    child_runs_after_a_move_of("kept");
}

static void nothing_moves_while_a_pool_can_add_a_machine(void **state)
{
    (void)state;
    scale_in_leaves_the_minimum_on_n2();
    struct pair size[] = {{.key = "max", .value = "1"},
                          {.key = "cpu", .value = "1"},
                          {.key = "memory", .value = "1000"}};
    receive(1, (struct message){
                   .type = MESSAGE_ADMIN,
                   .request = ++requests,
                   .admin = {.action = "pool.set", .name = "pool", .args = size, .args_count = 3}});
    receive(1,
            (struct message){
                .type = MESSAGE_QUERY,
                .request = ++requests,
                .query = {.what = "pool_orders", .name = "pool", .state = "runner", .limit = 1}});
    parents_call();
    assert_false(said("deadlock"));
    assert_string_equal(first("kept")->node->name, "n2");
    assert_false(instance_is_leaving(first("kept")));
}

static void a_minimum_serves_if_its_quota_fills_during_the_move(void **state)
{
    (void)state;
    a_move_waits_for_a_call_on_n1();
    const struct id128 old = first("kept")->id;
    set("namespace.default.memory", "1550");
    pass_a_minute();
    assert_memory_equal(&first("kept")->id, &old, sizeof old);
    assert_true(instance_usable(first("kept")));
    finish(running("other"));
    settle();
    assert_int_equal(function_serving(first("kept")->function), 1);
    assert_true(said("deadlock")); /* The quota has no space for the child. */
}

static void a_namespace_searches_for_moves_within_its_own_budget(void **state)
{
    (void)state;
    scale_in_leaves_the_minimum_on_n2();
    struct namespace_state *space = first("kept")->function->space;
    const uint64_t paid_us = space->moves_paid_us = w->now.mono_us + 5000000;
    call_send(running("parent"), "child");
    world_run(w, 900);
    assert_false(instance_is_moving(first("kept")));
    settle();
    child_runs_after_a_move_of("kept");
    assert_true(space->moves_paid_us > paid_us);
}

static void namespace_owes_seconds(uint64_t seconds)
{
    first("kept")->function->space->moves_paid_us = w->now.mono_us + seconds * 1000000;
}

static void a_search_that_waits_for_its_namespace_causes_no_deadlock(void **state)
{
    (void)state;
    scale_in_leaves_the_minimum_on_n2();
    namespace_owes_seconds(15);
    parents_call();
    pass_a_minute();
    child_runs_after_a_move_of("kept");
}

static void a_search_that_waits_for_the_leader_causes_no_deadlock(void **state)
{
    (void)state;
    scale_in_leaves_the_minimum_on_n2();
    call_send(running("parent"), "child");
    world_run(w, 2 * STEP_MS);
    effort_spend(&w->core->effort, (uint64_t)15000 * EFFORT_STEPS_A_MS);
    parents_call();
    pass_a_minute();
    child_runs_after_a_move_of("kept");
}

static void an_earlier_search_in_vain_causes_no_deadlock(void **state)
{
    (void)state;
    scale_in_leaves_the_minimum_on_n2();
    start_on(2);
    calls(running("parent"), "child");
    assert_false(instance_is_moving(first("kept")));
    namespace_owes_seconds(15);
    start_on(0);
    parents_call();
    pass_a_minute();
    child_runs_after_a_move_of("kept");
}

/* The debt stands for other children's searches. 3 s is between AHEAD_US and FIRST_AHEAD_US. */
static void the_search_for_a_stuck_parent_passes_repeated_searches(void **state)
{
    (void)state;
    scale_in_leaves_the_minimum_on_n2();
    start_on(2);
    calls(running("parent"), "child");
    namespace_owes_seconds(15);
    start_on(0);
    parents_call();
    assert_false(instance_is_moving(first("kept")));
    for (int second = 0; second < 5; second++) {
        namespace_owes_seconds(3);
        world_run(w, 1000);
    }
    assert_true(instance_is_moving(first("kept")));
}

static void a_middle_waits_for_a_delayed_search(void **state)
{
    (void)state;
    a_minimum_takes_the_place_of_a_leaf(300, 750);
    namespace_owes_seconds(15);
    parents_call();
    pass_a_minute();
    child_runs_after_a_move_of("kept");
}

static void a_search_that_never_runs_hides_no_deadlock(void **state)
{
    (void)state;
    scale_in_leaves_the_minimum_on_n2();
    namespace_owes_seconds(3600);
    parents_call();
    world_run(w, 24000);
    assert_false(said("deadlock"));
    settle();
    assert_true(said("deadlock"));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_minimum_moves_after_scale_in),
        TEST(a_minimum_moves_back_to_where_it_was_evicted),
        TEST(a_move_evicts_what_the_child_could_evict),
        TEST(a_moving_instance_serves_until_it_is_replaced),
        TEST(a_busy_minimum_moves_too),
        TEST(a_minimum_stays_if_its_replacement_fails),
        TEST(a_minimum_stays_if_the_child_no_longer_waits),
        TEST(a_minimum_stays_if_its_destination_is_lost),
        TEST(a_minimum_of_another_namespace_moves_without_being_named),
        TEST(only_the_minimums_move_that_must),
        TEST(nothing_moves_unless_all_fit_elsewhere),
        TEST(a_higher_priority_does_not_move),
        TEST(a_smaller_minimum_moves_where_the_larger_ones_do_not_fit),
        TEST(a_surplus_on_the_same_node_moves_too),
        TEST(a_surplus_on_the_same_node_hides_no_deadlock),
        TEST(a_middle_waits_for_the_move_that_its_leaf_needs),
        TEST(a_middle_that_is_held_back_for_its_leaf_hides_no_deadlock),
        TEST(a_move_passes_a_reservation_that_waits_for_the_parent),
        TEST(a_middle_starts_at_once_if_nothing_can_move),
        TEST(a_leaf_that_is_not_called_causes_no_deadlock),
        TEST(a_minimum_stays_if_its_node_disconnects),
        TEST(a_deploy_takes_over_from_a_move),
        TEST(a_minimum_stays_if_its_quota_admits_no_replacement),
        TEST(a_function_does_not_refill_the_node_that_it_leaves),
        TEST(a_child_waits_for_its_share_of_the_minimum_of_another_namespace),
        TEST(a_move_evicts_no_minimum_of_another_namespace),
        TEST(a_minimum_stays_if_the_node_of_its_replacement_is_lost),
        TEST(a_function_moves_once_per_time_slice),
        TEST(nothing_moves_while_a_pool_can_add_a_machine),
        TEST(a_minimum_serves_if_its_quota_fills_during_the_move),
        TEST(a_namespace_searches_for_moves_within_its_own_budget),
        TEST(a_search_that_waits_for_its_namespace_causes_no_deadlock),
        TEST(a_search_that_waits_for_the_leader_causes_no_deadlock),
        TEST(an_earlier_search_in_vain_causes_no_deadlock),
        TEST(the_search_for_a_stuck_parent_passes_repeated_searches),
        TEST(a_middle_waits_for_a_delayed_search),
        TEST(a_search_that_never_runs_hides_no_deadlock),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
