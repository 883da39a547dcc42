/* Moves whose replacement starts slowly or hangs, also across a leader change. */
#include "tests/unit/scheduler/move_kit.h"

/* The parent is durable, and its child fits only on n2. */
static void another_namespace_moves_slowly(uint32_t memory, uint32_t min)
{
    apply((struct command){.type = COMMAND_NAMESPACE_PUT,
                           .command_namespace_put = {.name = "team", .owner = "user2"}});
    DEPLOY("child", .memory = 1);
    DEPLOY("parent", .memory = 500, .calls = {{"child"}});
    user_spawns("parent");
    node_add(2);
    DEPLOY("child", 2, .memory = 700);
    start_on(2);
    DEPLOY("team/kept", KEPT, .memory = memory, .min = min);
    start_on(0);
    slow = KEPT;
    (void)awaits(running("parent"), "child", 0);
    assert_int_equal(instances("team/kept"), min + 1);
}

static void parent_waits_at_a_new_leader(void)
{
    const struct id128 child = invocation_n(w, w->invocations.count);
    leader_change();
    wait_send(running("parent"), child);
    settle();
    assert_false(said("deadlock"));
    assert_false(said("interrupted"));
}

static void kept_serves_until_its_start_ends(void)
{
    pass_minutes(4);
    user_query(w, 9, "why", "child");
    expect_records(w, instance_is_moving(first("team/kept")) ? "to move to other nodes"
                                                             : "for a start to end");
    assert_int_equal(function_serving(first("team/kept")->function), 1);
    slow = 0;
    settle();
    child_runs_after_a_move_of("team/kept");
}

static void a_slow_move_of_another_namespace_is_not_evicted(void **state)
{
    (void)state;
    another_namespace_moves_slowly(400, 1);
    kept_serves_until_its_start_ends();
}

static void a_new_leader_waits_for_a_move_of_equal_rank(void **state)
{
    (void)state;
    another_namespace_moves_slowly(500, 1);
    parent_waits_at_a_new_leader();
    kept_serves_until_its_start_ends();
}

static void a_new_leader_waits_for_a_move_of_an_earlier_rank(void **state)
{
    (void)state;
    another_namespace_moves_slowly(400, 1);
    parent_waits_at_a_new_leader();
    kept_serves_until_its_start_ends();
}

static void a_new_leader_keeps_a_minimum_of_two_during_a_move(void **state)
{
    (void)state;
    another_namespace_moves_slowly(300, 2);
    parent_waits_at_a_new_leader();
    pass_minutes(4);
    assert_int_equal(function_serving(first("team/kept")->function), 2);
    slow = 0;
    settle();
    assert_non_null(running("child"));
    assert_int_equal(function_serving(first("team/kept")->function), 2);
}

static void a_new_leader_waits_for_a_move_off(unsigned node)
{
    node_add(2);
    DEPLOY("child", .memory = 1);
    DEPLOY("parent", .memory = 500, .calls = {{"child"}});
    start_on(3 - node);
    user_spawns("parent");
    DEPLOY("child", 2, .memory = 700);
    start_on(node);
    DEPLOY("kept", KEPT, .memory = 400, .min = 1);
    start_on(0);
    slow = KEPT;
    (void)awaits(running("parent"), "child", 0);
    parent_waits_at_a_new_leader();
    assert_int_equal(function_serving(first("kept")->function), 1);
    slow = 0;
    pass_a_minute();
    assert_false(said("deadlock"));
    assert_non_null(running("child"));
}

static void a_new_leader_adopts_the_moving_instance_first(void **state)
{
    (void)state;
    a_new_leader_waits_for_a_move_off(1);
}

static void a_new_leader_adopts_the_replacement_first(void **state)
{
    (void)state;
    a_new_leader_waits_for_a_move_off(2);
}

static void a_start_after_the_adopted_start_is_no_move(void **state)
{
    (void)state;
    slow = KEPT;
    DEPLOY("kept", KEPT, .memory = 100, .min = 1);
    settle();
    leader_change();
    slow = 0;
    settle();
    slow = KEPT;
    user_spawns("kept");
    user_spawns("kept");
    assert_int_equal(instances("kept"), 2);
    assert_false(moves_may_be_adopted(w->core, first("kept")->function));
}

static void a_hanging_move_of_another_namespace_holds_a_child_for_five_minutes(void **state)
{
    (void)state;
    another_namespace_moves_slowly(400, 1);
    pass_minutes(5);
    assert_non_null(running("child"));
}

static void a_new_leader_waits_five_minutes_for_a_hanging_move(void **state)
{
    (void)state;
    another_namespace_moves_slowly(500, 1);
    parent_waits_at_a_new_leader();
    settle();
    pass_minutes(5);
    assert_non_null(running("child"));
}

static void an_adopted_start_counts_as_a_move_for_five_minutes(void **state)
{
    (void)state;
    DEPLOY("kept", KEPT, .memory = 100, .min = 1);
    user_spawns("kept");
    slow = KEPT;
    user_spawns("kept");
    leader_change();
    const struct function_state *kept = first("kept")->function;
    pass_minutes(4);
    assert_true(moves_may_be_adopted(w->core, kept));
    pass_minutes(2);
    assert_int_equal(kept->side->starting, 1);
    assert_int_equal(instances("kept"), 2);
    assert_false(moves_may_be_adopted(w->core, kept));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_slow_move_of_another_namespace_is_not_evicted),
        TEST(a_new_leader_waits_for_a_move_of_equal_rank),
        TEST(a_new_leader_waits_for_a_move_of_an_earlier_rank),
        TEST(a_new_leader_keeps_a_minimum_of_two_during_a_move),
        TEST(a_new_leader_adopts_the_moving_instance_first),
        TEST(a_new_leader_adopts_the_replacement_first),
        TEST(a_start_after_the_adopted_start_is_no_move),
        TEST(a_hanging_move_of_another_namespace_holds_a_child_for_five_minutes),
        TEST(a_new_leader_waits_five_minutes_for_a_hanging_move),
        TEST(an_adopted_start_counts_as_a_move_for_five_minutes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
