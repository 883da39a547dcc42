/* Trees of invocations during canary releases. */
#include "scheduler/core/releases/release_groups.h"
#include "tests/unit/scheduler/tree_kit.h"

/* Deploys an application in which front calls leaf. */
static void application_deploy(unsigned front, unsigned leaf, uint32_t memory, bool canary)
{
    DEPLOY("leaf", leaf, .memory = memory, .application = front, .canary = canary);
    DEPLOY("front", front, .memory = memory, .calls = {{"leaf"}}, .application = front,
           .functions = 2, .canary = canary);
    settle();
}

static const struct catalog_function *function_of(const char *name)
{
    return catalog_function_find(core_catalog(w->core), name);
}

static void admin(const char *action, const char *key)
{
    forget_lines(w);
    user_admin(w, 1, action, "front", key, "true");
    assert_true(said("u1 reply 1 OK"));
}

/* An old root runs. Two idle canaries and a higher priority fill the rest of the node. */
static void canaries_fill_the_node(void)
{
    application_deploy(1, 1, 200, false);
    user_calls("front", nullptr);
    application_deploy(2, 2, 200, true);
    DEPLOY("other", .memory = 400, .min = 1, .priority = HIGH);
    settle();
    assert_int_equal(instances("other"), 1);
    assert_int_equal(instances("front"), 2);
    assert_int_equal(function_state_find(w->core, "leaf")->canary->ready, 1);
}

static void an_idle_canary_yields_to_a_child_of_the_old_side(void **)
{
    canaries_fill_the_node();
    calls(running("front"), "leaf");
    assert_non_null(attempt_on("leaf", 1));
}

static void an_idle_canary_yields_also_while_it_is_promoted(void **)
{
    canaries_fill_the_node();
    admin("release.promote", nullptr);
    calls(running("front"), "leaf");
    assert_non_null(attempt_on("leaf", 1));
    finish(running("leaf"));
    finish(running("front"));
    for (int k = 0; k < 5; k++) {
        settle(); /* Now the canary replaces the last old instance. */
    }
    assert_null(function_state_find(w->core, "front")->canary);
}

static void an_awaited_old_side_starts_before_its_canary(void **)
{
    DEPLOY("child", .memory = 300);
    DEPLOY("parent", .memory = 300, .calls = {{"child"}});
    DEPLOY("busy", .memory = 600, .priority = HIGH, .idle_ms = 1);
    user_calls("parent", nullptr);
    user_calls("busy", nullptr);
    DEPLOY("child", 2, .memory = 300, .canary = true);
    calls(running("parent"), "child");
    settle(); /* If the sides took turns, it would now be the canary's. */
    slow = 2;
    finish(running("busy"));
    assert_non_null(attempt_on("child", 1));
    assert_int_equal(function_state_find(w->core, "child")->instances->side->id.v[0], 1);
}

static void a_canary_does_not_count_against_the_quota_of_a_first_child(void **)
{
    set("namespace.default.memory", "60");
    application_deploy(1, 1, 30, false);
    user_calls("front", nullptr);
    application_deploy(2, 1, 30, true);
    user_calls("front", "02");
    assert_non_null(attempt_on("front", 2));
    calls(attempt_on("front", 1), "leaf");
    assert_non_null(running("leaf"));
}

static void a_child_of_the_old_side_evicts_by_its_inherited_priority_beside_a_canary(void **)
{
    DEPLOY("child", .memory = 300);
    DEPLOY("parent", .memory = 300, .priority = HIGH, .calls = {{"child"}});
    DEPLOY("other", .memory = 300, .min = 1);
    user_calls("parent", nullptr);
    DEPLOY("child", 2, .memory = 300, .canary = true);
    user_calls("child", "02");
    assert_int_equal(instances("other"), 1);
    calls(running("parent"), "child");
    assert_non_null(attempt_on("child", 1));
}

/* The canary of leaf has lost its instance to the old side. The old leaf, the canary of front and a
 * higher priority leave too little of the node for another leaf. */
static void a_canary_root_runs_without_its_leaf(void)
{
    DEPLOY("leaf", 1, .memory = 200, .application = 1);
    DEPLOY("front", 1, .calls = {{"leaf"}}, .application = 1, .functions = 2);
    user_calls("front", nullptr);
    DEPLOY("leaf", 2, .memory = 200, .application = 2, .canary = true);
    DEPLOY("front", 2, .memory = 400, .calls = {{"leaf"}}, .application = 2, .functions = 2,
           .canary = true);
    DEPLOY("other", .memory = 300, .min = 1, .priority = HIGH);
    user_calls("front", "02");
    calls(attempt_on("front", 1), "leaf");
    finish(attempt_on("leaf", 1));
    const struct function_state *leaf = function_state_find(w->core, "leaf");
    assert_int_equal(leaf->side->ready, 1);
    assert_int_equal(leaf->canary->instances, 0);
    forget_lines(w);
}

static void a_free_slot_of_the_old_side_does_not_hide_a_deadlock_of_the_canary(void **)
{
    a_canary_root_runs_without_its_leaf();
    calls(attempt_on("front", 2), "leaf");
    assert_true(said("deadlock: leaf cannot start"));
}

static void a_busy_old_side_does_not_hide_a_deadlock_of_a_spawned_canary(void **)
{
    a_canary_root_runs_without_its_leaf();
    user_calls("leaf", "01");
    user_calls("leaf", "01"); /* The sides take turns to ask for an instance. */
    (void)awaits(attempt_on("front", 2), "leaf", 0);
    settle_for(2 * SETTLE_MS);
    assert_true(said("deadlock: leaf cannot start"));
}

/* The parent keeps out the rest of the old side's minimum, but not the smaller canary. */
static void a_canary_child_waits_for_work_that_ends(void **)
{
    DEPLOY("other", .memory = 200, .priority = HIGH, .idle_ms = 1);
    user_calls("other", nullptr);
    DEPLOY("leaf", 1, .memory = 350, .min = 2, .application = 1);
    DEPLOY("front", 1, .memory = 400, .priority = HIGH, .calls = {{"leaf"}}, .application = 1,
           .functions = 2);
    user_calls("front", nullptr);
    DEPLOY("leaf", 2, .memory = 150, .min = 2, .application = 2, .canary = true);
    DEPLOY("front", 1, .memory = 400, .priority = HIGH, .calls = {{"leaf"}}, .application = 2,
           .functions = 2, .canary = true);
    struct attempt *root = attempt_find(w->core, running("front")->id);
    const struct function_state *leaf = function_state_find(w->core, "leaf");
    root->release.tag = (struct release_tag){leaf->release_group->key, true};
    calls(root, "leaf");
    assert_int_equal(leaf->canary->pinned_count, 1);
    settle_for(3 * SETTLE_MS);
    finish(running("other"));
    settle_for(2 * SETTLE_MS);
    assert_false(said("deadlock"));
    assert_non_null(attempt_on("leaf", 2));
}

static void an_idle_old_side_does_not_hide_a_deadlock_at_scaling_max(void **)
{
    DEPLOY("tree", .min = 1, .max = 1, .calls = {{"tree"}});
    settle();
    DEPLOY("tree", 2, .min = 1, .max = 1, .calls = {{"tree"}}, .canary = true);
    user_calls("tree", "02");
    assert_int_equal(instances("tree"), 2);
    calls(attempt_on("tree", 2), "tree");
    assert_true(said("hold all the instances that its scaling.max allows"));
}

/* core_check, in settle, compares each instance's watch with the time that is due. */
static void a_release_ends_beside_an_instance_of_an_unchanged_member(void **)
{
    application_deploy(1, 1, 100, false);
    user_calls("front", nullptr);
    calls(running("front"), "leaf");
    application_deploy(2, 1, 100, true);
    admin("release.promote", nullptr);
    core_check(w->core);
    settle();
    assert_string_equal(release_state_name(&function_of("front")->release->record), "promoting");
    finish(running("leaf"));
    finish(running("front"));
    assert_int_equal(function_of("front")->release->record.state, RELEASE_DONE);
}

static void no_rollback_returns_to_a_deploy_whose_starts_had_failed(void **)
{
    broken = 11;
    application_deploy(1, 11, 100, false);
    user_calls("leaf", nullptr);
    application_deploy(2, 12, 100, false);
    assert_int_equal(function_of("leaf")->current.v[0], 12);
    user_admin(w, 1, "function.rollback", "front", "application", "true");
    assert_true(said("CONFLICT the previous revision of leaf failed to start"));
    assert_int_equal(function_of("front")->current.v[0], 2);
    assert_int_equal(function_of("leaf")->current.v[0], 12);
}

/* A restarted agent reports a former leader's attempt without its side. */
static void an_adopted_root_keeps_the_side_of_its_children(void **)
{
    application_deploy(1, 1, 100, false);
    DEPLOY("leaf", 2, .memory = 100, .application = 2, .canary = true);
    DEPLOY("front", 1, .memory = 100, .calls = {{"leaf"}}, .application = 2, .functions = 2,
           .canary = true);
    user_spawns("front");
    struct attempt *root = attempt_find(w->core, running("front")->id);
    assert_int_not_equal(root->release.tag.release, 0);
    root->release.tag.canary = true;
    (void)awaits(root, "leaf", 0);
    assert_non_null(attempt_on("leaf", 2));
    finish(attempt_on("leaf", 2));
    root->release.tag = (struct release_tag){};
    root->attempt_term--;
    calls(root, "leaf");
    assert_non_null(attempt_on("leaf", 2));
}

static void why_names_scaling_max_for_children_of_the_old_side(void **)
{
    DEPLOY("leaf", .max = 1, .application = 1);
    DEPLOY("front", .calls = {{"leaf"}}, .application = 1, .functions = 2);
    user_calls("front", nullptr);
    DEPLOY("leaf", 2, .max = 1, .application = 2, .canary = true);
    DEPLOY("front", 2, .calls = {{"leaf"}}, .application = 2, .functions = 2, .canary = true);
    calls(attempt_on("front", 1), "leaf");
    calls(attempt_on("front", 1), "leaf");
    user_query(w, 9, "why", "leaf");
    expect_records(w, "scaling.max (1) holds back the work of leaf");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(an_idle_canary_yields_to_a_child_of_the_old_side),
        TEST(an_idle_canary_yields_also_while_it_is_promoted),
        TEST(an_awaited_old_side_starts_before_its_canary),
        TEST(a_canary_does_not_count_against_the_quota_of_a_first_child),
        TEST(a_child_of_the_old_side_evicts_by_its_inherited_priority_beside_a_canary),
        TEST(a_free_slot_of_the_old_side_does_not_hide_a_deadlock_of_the_canary),
        TEST(a_busy_old_side_does_not_hide_a_deadlock_of_a_spawned_canary),
        TEST(a_canary_child_waits_for_work_that_ends),
        TEST(an_idle_old_side_does_not_hide_a_deadlock_at_scaling_max),
        TEST(a_release_ends_beside_an_instance_of_an_unchanged_member),
        TEST(no_rollback_returns_to_a_deploy_whose_starts_had_failed),
        TEST(an_adopted_root_keeps_the_side_of_its_children),
        TEST(why_names_scaling_max_for_children_of_the_old_side),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
