/* What children inherit, and how they meet the claims of other priorities. */
#include "tests/unit/scheduler/tree_kit.h"

#include "scheduler/core/scaling/quotas.h"
#include "scheduler/core/scaling/scale.h"

static void a_child_does_not_interrupt_its_durable_parent(void **)
{
    DEPLOY("child", .memory = 600, .priority = HIGH);
    DEPLOY("parent", .memory = 600, .calls = {{"child"}});
    user_spawns("parent");
    calls(running("parent"), "child");
    assert_false(said("a1 cancel") || said("a1 stop") || said("a1 kill"));
    assert_true(said("deadlock: child cannot start"));
}

static void awaited_children_pass_a_hold_by_priority(void **)
{
    DEPLOY("child", .max = 1);
    DEPLOY("parent", .calls = {{"child"}});
    user_spawns("parent");
    user_calls("child", nullptr);
    set("work.hold", "migration");
    const struct id128 low = awaits(running("parent"), "child", 1);
    const struct id128 high = awaits(running("parent"), "child", 2);
    finish(running("child"));
    assert_int_equal(id_compare(running("child")->id, high), 0);
    finish(running("child"));
    assert_int_equal(id_compare(running("child")->id, low), 0);
}

static void a_minimum_stays_when_lent_quota_is_taken_back(void **)
{
    set("namespace.default.cpu", "300m");
    DEPLOY("child", .cpu = 100, .max = 1);
    DEPLOY("parent", .cpu = 100, .min = 1, .priority = HIGH, .calls = {{"child"}});
    DEPLOY("other", .cpu = 100);
    user_calls("parent", nullptr);
    user_calls("other", nullptr);
    user_calls("other", nullptr);
    calls(running("parent"), "child");
    user_calls("child", nullptr);
    finish(running("child"));
    world_run(w, 1500);
    assert_false(instance_is_leaving(running("parent")->instance));
    assert_int_equal(function_state_find(w->core, "other")->side->leaving, 1);
}

/* "large" has freed its part of the quota, and now waits for the parent to leave the node. */
static void child_passes_a_grant_of_the_quota(void)
{
    set("namespace.default.memory", "1250");
    DEPLOY("child", 7, .memory = 200);
    DEPLOY("parent", .memory = 300, .calls = {{"child"}});
    DEPLOY("idle", .memory = 300);
    DEPLOY("large", .memory = 900, .priority = HIGH);
    user_calls("parent", nullptr);
    user_calls("idle", nullptr);
    finish(running("idle"));
    user_calls("large", nullptr);
    assert_true(running("parent")->function->space->scope.granted);
    calls(running("parent"), "child");
}

static void the_holder_of_a_quota_evicts_no_more_until_it_has_a_node(void **)
{
    slow = 7;
    child_passes_a_grant_of_the_quota();
    assert_int_equal(w->core->stats.instances_stopped, 1);
}

static void the_child_of_a_paused_parent_passes_a_grant_of_the_quota(void **)
{
    child_passes_a_grant_of_the_quota();
    finish(running("child"));
    finish(running("parent"));
    assert_non_null(running("large"));
}

static void the_child_of_a_paused_parent_evicts_despite_a_grant_of_the_quota(void **)
{
    set("namespace.default.cpu", "1");
    DEPLOY("child", .cpu = 900);
    DEPLOY("parent", .cpu = 100, .memory = 300, .calls = {{"child"}});
    DEPLOY("idle", .cpu = 400, .priority = 1);
    DEPLOY("large", .cpu = 400, .memory = 900, .priority = HIGH);
    user_calls("parent", nullptr);
    user_calls("idle", nullptr);
    user_calls("idle", nullptr);
    finish(running("idle"));
    finish(running("idle"));
    user_calls("large", nullptr);
    assert_true(running("parent")->function->space->scope.granted);
    assert_int_equal(instances("idle"), 1);
    calls(running("parent"), "child");
    finish(running("child"));
    finish(running("parent"));
    assert_non_null(running("large"));
}

/* The child does not inherit the priority with which the parent could evict the minimum. */
static void a_minimum_counts_against_a_parent_whose_child_is_in_another_namespace(void **)
{
    apply((struct command){.type = COMMAND_NAMESPACE_PUT,
                           .command_namespace_put = {.name = "shop", .owner = "user2"}});
    DEPLOY("shop/kept", .memory = 300, .min = 1);
    DEPLOY("shop/child", .memory = 300);
    DEPLOY("parent", .memory = 300, .priority = HIGH, .calls = {{"shop/child"}});
    user_calls("parent", nullptr);
    user_calls("parent", nullptr);
    assert_int_equal(instances("parent") + instances("shop/kept"), 2);
}

/* The child keeps its inherited priority for the instance that it has, but not for its minimum. */
static void a_callee_does_not_start_its_minimum_in_the_grant_of_a_higher_priority(void **)
{
    DEPLOY("child", .memory = 200, .priority = 1, .min = 3);
    DEPLOY("parent", .memory = 100, .priority = HIGH, .calls = {{"child"}});
    DEPLOY("large", .memory = 600, .priority = 6);
    user_calls("parent", nullptr);
    calls(running("parent"), "child");
    user_call(w, 1, ++requests, "large", "", LONG_MS);
    for (unsigned k = 0; k < 20; k++) {
        world_run(w, STEP_MS); /* The victims are slow to stop. */
    }
    (void)agents_step();
    world_run(w, STEP_MS);
    settle();
    assert_non_null(running("large"));
    assert_int_equal(w->core->stats.instances_stopped, 2);
}

static void a_callee_with_more_instances_keeps_those_that_its_parents_need(void **)
{
    DEPLOY("child", .memory = 200, .priority = 1, .min = 3);
    DEPLOY("parent", .memory = 100, .priority = HIGH, .calls = {{"child"}});
    DEPLOY("large", .memory = 800, .priority = 6);
    user_calls("parent", nullptr);
    (void)awaits(running("parent"), "child", 0);
    user_calls("large", nullptr);
    assert_int_equal(w->core->stats.instances_stopped, 0);
}

static void the_own_calls_of_a_callee_preempt_a_parent_of_a_lower_priority(void **)
{
    DEPLOY("child", .memory = 600, .priority = 8);
    DEPLOY("parent", .memory = 300, .calls = {{"child"}});
    DEPLOY("busy", .memory = 300, .priority = HIGH);
    user_calls("parent", nullptr);
    user_calls("busy", nullptr);
    calls(running("parent"), "child");
    user_calls("child", nullptr);
    assert_non_null(running("parent")->instance->paused_for);
}

/* large waits for the parent's capacity. The wait is noted by hand as not urgent, which it is if
 * the parent's calls have been so short that the parent is not paused. */
static void child_passes_a_claim_that_has_not_paused_its_parent(void)
{
    DEPLOY("child", .memory = 200);
    DEPLOY("parent", .memory = 300, .calls = {{"child"}});
    DEPLOY("idle", .memory = 300);
    DEPLOY("large", .memory = 900, .priority = HIGH);
    user_calls("parent", nullptr);
    user_calls("idle", nullptr);
    finish(running("idle"));
    user_calls("large", nullptr);
    const struct function_state *parent = function_state_find(w->core, "parent");
    struct function_state *child = function_state_find(w->core, "child");
    child->awaited = (struct awaited){.waits = 1, .until_us = w->now.mono_us + 1};
    awaited_note_parent(child, parent->instances);
    parent->instances->waiting++;
    assert_true(quota_allows(w->core, child));
    assert_false(node_is_reserved(w->core, w->now, parent->instances->node, child));
    parent->instances->waiting--;
    child->awaited = (struct awaited){};
}

static void a_first_child_passes_a_reservation_that_waits_for_its_parent(void **)
{
    child_passes_a_claim_that_has_not_paused_its_parent();
}

static void a_first_child_passes_a_grant_of_the_quota_whose_holder_waits_for_a_node(void **)
{
    set("namespace.default.memory", "1250");
    child_passes_a_claim_that_has_not_paused_its_parent();
}

static void only_a_higher_priority_makes_a_deploy_give_up_a_second_instance(void **)
{
    DEPLOY("deployed");
    DEPLOY("child");
    DEPLOY("urgent", .priority = HIGH);
    struct function_state *f = function_state_find(w->core, "deployed");
    struct capacity_scope *quota = &f->space->scope;
    f->replacing = true;
    claim_grant(f, quota, (struct resources){}, 0);
    claim_grant(function_state_find(w->core, "child"), quota, (struct resources){}, 0);
    assert_true(f->replacing);
    claim_grant(f, quota, (struct resources){}, 0);
    claim_grant(function_state_find(w->core, "urgent"), quota, (struct resources){}, 0);
    assert_false(f->replacing);
    scope_release(quota);
}

static void a_deploy_goes_on_if_woken_instances_take_its_cpu(void **)
{
    DEPLOY("deployed", .cpu = WORLD_CPU);
    DEPLOY("woken", .cpu = 100);
    user_calls("woken", nullptr);
    struct function_state *f = function_state_find(w->core, "deployed");
    f->replacing = true;
    claim_grant(f, &running("woken")->instance->node->scope, (struct resources){}, 0);
    claim_expire(w->now, f);
    assert_false(f->replacing);
}

static void a_child_does_not_borrow_the_quota_that_was_freed_for_another(void **)
{
    set("namespace.default.cpu", "600m");
    DEPLOY("child", .cpu = 100);
    DEPLOY("parent", .cpu = 300, .calls = {{"child"}});
    DEPLOY("urgent", .cpu = 200, .priority = HIGH);
    user_calls("parent", nullptr);
    calls(running("parent"), "child");
    const struct function_state *child = function_state_find(w->core, "child");
    assert_true(quota_allows(w->core, child));
    claim_grant(function_state_find(w->core, "urgent"), &child->space->scope, (struct resources){},
                0);
    assert_false(quota_allows(w->core, child));
    scope_release(&child->space->scope);
}

static void a_function_whose_start_was_evicted_waits_a_second(void **)
{
    slow = 7;
    DEPLOY("low", 7, .memory = 600, .priority = 1, .min = 1);
    DEPLOY("high", .memory = 600);
    settle();
    node_add(2);
    user_admin(w, 9, "node.cordon", "n2", nullptr, nullptr);
    world_commit(w);
    user_call(w, 1, ++requests, "high", "", LONG_MS);
    world_run(w, STEP_MS);
    user_admin(w, 9, "node.uncordon", "n2", nullptr, nullptr);
    world_commit(w);
    const struct function_state *low = function_state_find(w->core, "low");
    assert_int_equal(low->side->starting, 0);
    assert_int_equal(scale_wanted(w->core, w->now, low), 0);
    settle();
    assert_int_equal(low->side->starting, 1);
}

static void a_parent_does_not_evict_the_minimum_that_it_needs_as_its_callee(void **)
{
    apply((struct command){.type = COMMAND_NAMESPACE_PUT,
                           .command_namespace_put = {.name = "shop", .owner = "user2"}});
    DEPLOY("shop/child", .memory = 400, .min = 1);
    DEPLOY("parent", .memory = 400, .priority = HIGH, .min = 2, .calls = {{"shop/child"}});
    settle();
    assert_int_equal(instances("parent"), 1);
    assert_int_equal(w->core->stats.instances_stopped, 0);
}

static void a_child_does_not_interrupt_a_parent_that_does_not_wait_for_it_yet(void **)
{
    DEPLOY("child", .cpu = WORLD_CPU, .priority = HIGH);
    DEPLOY("parent", .cpu = WORLD_CPU, .calls = {{"child"}});
    user_spawns("parent");
    const struct attempt *parent = running("parent");
    struct caller from = {.invocation = parent->id, .instance = parent->instance->id};
    receive(parent->instance->node->peer,
            (struct message){
                .type = MESSAGE_SPAWN,
                .request = NESTED_REQUEST | ++requests,
                .spawn = {.function = "child", .key = "", .caller = &from, .caller_count = 1}});
    settle();
    assert_int_equal(w->core->stats.attempts_preempted, 0);
}

/* urgent waits for a node, and its child needs the part of the quota that small has. */
static void a_minimum_is_evicted_for_a_child_only_once_that_is_called(void **)
{
    apply((struct command){.type = COMMAND_NAMESPACE_PUT,
                           .command_namespace_put = {.name = "shop", .owner = "user2"}});
    set("namespace.default.memory", "1000");
    node_add(2);
    DEPLOY("shop/busy", .memory = 800);
    DEPLOY("shop/other");
    DEPLOY("child", .memory = 600);
    DEPLOY("small", .memory = 150, .min = 1, .calls = {{"shop/other"}});
    DEPLOY("urgent", .memory = 300, .priority = HIGH, .calls = {{"child"}});
    user_calls("shop/busy", nullptr);
    user_calls("shop/busy", nullptr);
    user_calls("urgent", nullptr);
    assert_int_equal(w->core->stats.instances_stopped, 0);
    finish(running("shop/busy"));
    calls(running("urgent"), "child");
    finish(running("shop/busy"));
    assert_non_null(running("child"));
}

/* The root would only run again, and ask for the same leaf. */
static void a_leaf_that_is_not_awaited_yet_spares_the_caller_of_its_parent(void **)
{
    DEPLOY("leaf", .memory = 400, .priority = HIGH);
    DEPLOY("middle", .memory = 400, .calls = {{"leaf"}});
    DEPLOY("root", .memory = 400, .calls = {{"middle"}});
    user_spawns("root");
    calls(running("root"), "middle");
    const struct attempt *middle = running("middle");
    struct caller from = {.invocation = middle->id, .instance = middle->instance->id};
    receive(middle->instance->node->peer,
            (struct message){
                .type = MESSAGE_SPAWN,
                .request = NESTED_REQUEST | ++requests,
                .spawn = {.function = "leaf", .key = "", .caller = &from, .caller_count = 1}});
    settle();
    assert_int_equal(function_state_find(w->core, "leaf")->jobs->waiting, 1);
    assert_false(said("preempted"));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_child_does_not_interrupt_its_durable_parent),
        TEST(awaited_children_pass_a_hold_by_priority),
        TEST(a_minimum_stays_when_lent_quota_is_taken_back),
        TEST(the_child_of_a_paused_parent_passes_a_grant_of_the_quota),
        TEST(a_child_does_not_interrupt_a_parent_that_does_not_wait_for_it_yet),
        TEST(a_first_child_passes_a_reservation_that_waits_for_its_parent),
        TEST(a_first_child_passes_a_grant_of_the_quota_whose_holder_waits_for_a_node),
        TEST(a_function_whose_start_was_evicted_waits_a_second),
        TEST(a_deploy_goes_on_if_woken_instances_take_its_cpu),
        TEST(a_child_does_not_borrow_the_quota_that_was_freed_for_another),
        TEST(only_a_higher_priority_makes_a_deploy_give_up_a_second_instance),
        TEST(a_parent_does_not_evict_the_minimum_that_it_needs_as_its_callee),
        TEST(a_callee_with_more_instances_keeps_those_that_its_parents_need),
        TEST(the_own_calls_of_a_callee_preempt_a_parent_of_a_lower_priority),
        TEST(the_holder_of_a_quota_evicts_no_more_until_it_has_a_node),
        TEST(a_callee_does_not_start_its_minimum_in_the_grant_of_a_higher_priority),
        TEST(the_child_of_a_paused_parent_evicts_despite_a_grant_of_the_quota),
        TEST(a_minimum_counts_against_a_parent_whose_child_is_in_another_namespace),
        TEST(a_minimum_is_evicted_for_a_child_only_once_that_is_called),
        TEST(a_leaf_that_is_not_awaited_yet_spares_the_caller_of_its_parent),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
