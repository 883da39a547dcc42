/* The rules for minimums, callers and stuck trees, for each resource that can be scarce. */
#include "tests/unit/scheduler/tree_kit.h"

enum { TURNS_MS = 120000 /* longer than any function waits for its turn */ };

static enum quota_resource scarce;
static bool in_quota;

/* Deploys a function that takes so many units. A node has ten. */
static void deploy_sized(uint32_t units, struct function f)
{
    f.cpu = scarce == QUOTA_CPU ? units * WORLD_CPU / 10 : 0;
    f.memory = scarce == QUOTA_MEMORY ? units * WORLD_MEMORY / 10 : 0;
    f.gpus = scarce == QUOTA_GPUS ? units : 0;
    deploy(f);
    settle();
}

#define SIZED(units, ...) deploy_sized(units, (struct function){.name = __VA_ARGS__})

/* Ten units are available: one node, or a quota on three nodes. */
static int setup_scarce(void **state)
{
    (void)setup(state);
    agent_close(w, 1);
    for (unsigned n = 1; n <= (in_quota ? 3 : 1); n++) {
        gpu_node_add(n, 10);
    }
    if (in_quota) {
        set("namespace.default.cpu", "1");
        set("namespace.default.memory", "1000");
        set("namespace.default.gpus", "10");
    }
    namespace_add("lab");
    w->spec.retries_max = 1;
    w->spec.queue_max = w->spec.scale_max = 100;
    return 0;
}

static uint32_t serving(const char *name)
{
    return function_serving(function_state_find(w->core, name));
}

static void spawns(const char *name, int count)
{
    for (int k = 0; k < count; k++) {
        user_spawn(w, 1, ++requests, &(struct spawn){.function = name});
    }
    settle();
}

static void stays_up(const char *name)
{
    for (uint32_t ms = 0; ms < TURNS_MS; ms += STEP_MS) {
        (void)agents_step();
        world_run(w, STEP_MS);
        assert_true(serving(name) > 0);
    }
    core_check(w->core);
}

/* ---- Minimums ---- */

static const char *rival_deploy(uint32_t units)
{
    const char *name = in_quota ? "train" : "lab/train";
    SIZED(units, name);
    return name;
}

static void model_outlasts(void (*start)(const char *name))
{
    start(rival_deploy(6));
    stays_up("model");
    user_calls("model", nullptr);
    assert_non_null(running("model"));
}

static void a_job_does_not_take_the_last_instance_of_a_minimum(void **)
{
    SIZED(5, "model", .min = 1);
    model_outlasts(user_spawns);
}

static void a_sandbox_does_not_take_the_last_instance_of_a_minimum(void **)
{
    SIZED(5, "model", .min = 1);
    model_outlasts(user_opens_sandbox);
}

static void one_job_does_not_take_both_instances_of_a_minimum(void **)
{
    SIZED(5, "model", .min = 2);
    model_outlasts(user_spawns);
}

static void a_minimum_serves_during_a_slow_rolling_update(void **)
{
    SIZED(5, "model", .min = 1);
    slow = 2;
    SIZED(5, "model", 2, .min = 1);
    user_spawns(rival_deploy(5));
    stays_up("model");
}

static void a_minimum_that_is_replaced_in_place_keeps_its_capacity(void **)
{
    SIZED(6, "model", .min = 1);
    model_outlasts(user_spawns);
    finish(running("model"));
    SIZED(6, "model", 2, .min = 1);
    settle_for(TURNS_MS);
    user_calls("model", nullptr);
    assert_non_null(attempt_on("model", 2));
}

static void a_minimum_serves_beside_its_canary(void **)
{
    SIZED(5, "model", .min = 1);
    SIZED(5, "model", 2, .min = 1, .canary = true);
    user_spawns(rival_deploy(5));
    stays_up("model");
}

static void a_minimum_serves_while_its_second_instance_starts(void **)
{
    SIZED(5, "model", 2, .min = 1);
    slow = 2;
    scale_out("model", 2);
    user_spawns(rival_deploy(5));
    stays_up("model");
}

static void a_higher_priority_waits_for_a_short_call_to_spare_a_minimum(void **)
{
    SIZED(5, "model", .min = 1);
    SIZED(5, "web");
    SIZED(5, "urgent", .priority = HIGH);
    user_calls("web", nullptr);
    user_spawns("urgent");
    assert_int_equal(serving("model"), 1);
    finish(running("web"));
    assert_non_null(running("urgent"));
    assert_int_equal(w->core->stats.instances_stopped, 1);
}

static void a_higher_priority_does_not_wait_for_a_long_call(void **)
{
    SIZED(5, "model", .min = 1);
    SIZED(5, "web");
    SIZED(5, "urgent", .priority = HIGH);
    user_calls("web", nullptr);
    user_spawns("urgent");
    settle_for(TURNS_MS / 2);
    assert_non_null(running("urgent"));
}

static void a_large_job_takes_one_of_two_idle_instances_of_a_minimum(void **)
{
    SIZED(3, "model", .min = 1);
    SIZED(4, "web");
    scale_out("model", 2);
    settle_for(TURNS_MS);
    scale_out("web", 1);
    const char *rival = rival_deploy(6);
    user_spawns(rival);
    stays_up("model");
    assert_non_null(running(rival));
}

static void a_higher_priority_prefers_a_job_to_a_minimum(void **)
{
    SIZED(3, "model", .min = 1);
    SIZED(3, "batch");
    SIZED(3, "urgent", .priority = HIGH);
    spawns("batch", 2);
    user_spawns("urgent");
    stays_up("model");
    assert_non_null(running("urgent"));
}

static void a_higher_priority_takes_a_minimum_if_nothing_else_helps(void **)
{
    SIZED(6, "model", .min = 1);
    SIZED(6, "urgent", .priority = HIGH);
    user_spawns("urgent");
    finish(running("urgent"));
    settle_for(TURNS_MS);
    assert_int_equal(serving("model"), 1);
}

static void a_further_instance_of_a_minimum_yields_to_another_namespace(void **)
{
    SIZED(5, "model", .min = 2);
    user_spawns(rival_deploy(5));
    stays_up("model");
    assert_non_null(running("lab/train"));
}

/* One instance of the site is on each of two nodes, and the job needs a node without one. */
static void large_job_meets(uint32_t units, const char *spread)
{
    SIZED(units, "site", .min = 1, .spread = spread);
    gpu_node_add(2, 10);
    start_on(2);
    user_admin(w, ++requests, "function.scale", "site", "min", "2");
    start_on(0);
    assert_int_equal(serving("site"), 2);
    SIZED(8, "large");
    user_spawns("large");
    stays_up("site");
    assert_int_equal(serving("site"), 2);
}

static void a_further_instance_of_a_minimum_starts_elsewhere_for_a_large_job(void **)
{
    large_job_meets(3, nullptr);
    assert_non_null(running("large"));
    assert_int_equal(w->core->stats.instances_stopped, 1);
}

static void a_minimum_that_fits_nowhere_else_stays(void **)
{
    large_job_meets(6, nullptr);
    assert_int_equal(w->core->stats.instances_stopped, 0);
}

static void a_minimum_keeps_its_spread(void **)
{
    large_job_meets(3, "node");
    assert_int_equal(w->core->stats.instances_stopped, 0);
}

/* ---- Callers ---- */

static void expect_split(uint32_t child_max, uint32_t parents, uint32_t children)
{
    SIZED(1, "child", .max = child_max);
    SIZED(1, "parent", .calls = {{"child"}});
    spawns("parent", 12);
    assert_int_equal(instances("parent"), parents);
    each_calls("parent", "child");
    assert_int_equal(function_state_find(w->core, "child")->slots, children);
    assert_false(said("deadlock") || said("interrupted"));
}

static void parents_leave_half_of_the_places(void **)
{
    expect_split(0, 5, 5);
}

static void parents_leave_no_more_than_the_maximum_of_their_callee(void **)
{
    expect_split(2, 8, 2);
}

static void a_long_job_is_no_place_for_a_child(void **)
{
    user_spawns(rival_deploy(4));
    expect_split(0, 3, 3);
}

static void a_sandbox_is_no_place_for_a_child(void **)
{
    user_opens_sandbox(rival_deploy(4));
    expect_split(0, 3, 3);
}

static void a_minimum_is_no_place_for_a_child(void **)
{
    SIZED(4, "model", .min = 1);
    expect_split(0, 3, 3);
}

static void a_callee_without_a_queue_keeps_only_what_it_uses(void **)
{
    SIZED(1, "child");
    SIZED(1, "parent", .calls = {{"child"}});
    spawns("parent", 12);
    calls(running("parent"), "child");
    assert_int_equal(instances("parent"), 9);
    assert_non_null(running("child"));
}

static void a_first_parent_does_not_wait_for_a_long_job(void **)
{
    const char *rival = rival_deploy(6);
    user_spawns(rival);
    SIZED(3, "child");
    SIZED(3, "parent", .calls = {{"child"}});
    spawns("parent", 2);
    calls(running("parent"), "child");
    finish(running(rival));
    settle_for(TURNS_MS);
    assert_non_null(running("child"));
    assert_false(said("deadlock"));
}

static void children_run_on_the_cpu_of_their_parents(void **)
{
    user_spawns(rival_deploy(4));
    SIZED(2, "child");
    SIZED(2, "parent", .calls = {{"child"}});
    spawns("parent", 3);
    each_calls("parent", "child");
    assert_int_equal(function_state_find(w->core, "child")->slots, 3);
}

static void an_update_of_callers_keeps_half_of_them_serving(void **)
{
    SIZED(4, "child");
    SIZED(1, "parent", .min = 6, .calls = {{"child"}});
    DEPLOY("parent", 2, .memory = scarce == QUOTA_MEMORY ? WORLD_MEMORY / 10 : 0,
           .gpus = scarce == QUOTA_GPUS, .min = 6, .calls = {{"child"}});
    for (uint32_t ms = 0; ms < TURNS_MS; ms += STEP_MS) {
        (void)agents_step();
        world_run(w, STEP_MS);
        assert_true(serving("parent") >= 3);
    }
    assert_int_equal(function_state_find(w->core, "parent")->side->ready, 6);
    assert_int_equal(instances("parent"), 6);
}

static void an_update_of_a_caller_leaves_its_callee_a_place(void **)
{
    SIZED(4, "child");
    SIZED(4, "parent", .min = 1, .calls = {{"child"}});
    user_calls("parent", nullptr);
    SIZED(4, "parent", 2, .min = 1, .calls = {{"child"}});
    user_calls("parent", nullptr);
    each_calls("parent", "child");
    assert_false(said("deadlock"));
    assert_non_null(running("child"));
}

static void a_callee_does_not_evict_an_extra_instance_in_vain(void **)
{
    SIZED(6, "child");
    SIZED(3, "parent", .min = 1, .calls = {{"child"}});
    user_calls("parent", nullptr);
    SIZED(2, "job");
    user_calls("job", nullptr);
    SIZED(3, "parent", 2, .min = 1, .calls = {{"child"}});
    calls(attempt_on("parent", 1), "child");
    settle_for(5000);
    assert_int_equal(w->core->stats.instances_stopped, 0);
    finish(running("job"));
    settle_for(5000);
    assert_non_null(running("child"));
}

/* ---- Stuck trees ---- */

/* Returns the older parent. */
static const struct attempt *child_outgrows_two_parents(void)
{
    assert_int_equal(instances("parent"), 2);
    const struct attempt *older = running("parent");
    SIZED(5, "child", 2);
    each_calls("parent", "child");
    return older;
}

static void the_newest_durable_parent_runs_again(void **)
{
    SIZED(1, "child");
    SIZED(4, "parent", .calls = {{"child"}});
    spawns("parent", 2);
    const struct attempt *older = child_outgrows_two_parents();
    assert_ptr_equal(running("parent"), older);
    finish(running("child"));
    finish(older);
    assert_int_equal(running("parent")->attempt, 2);
    assert_int_equal(running("parent")->job->failures, 0);
    assert_false(said("deadlock"));
}

static void the_newest_calling_parent_gets_the_error(void **)
{
    SIZED(1, "child");
    SIZED(4, "parent", .calls = {{"child"}});
    user_calls("parent", nullptr);
    user_calls("parent", nullptr);
    const struct attempt *older = child_outgrows_two_parents();
    assert_true(said("LIMIT deadlock: child cannot start"));
    assert_non_null(nested_parent_find(w->core, older->id, older->instance->id));
    finish(older->instance->next->attempts);
    assert_non_null(running("child"));
}

static void a_root_behind_a_stuck_middle_is_stuck_too(void **)
{
    SIZED(1, "leaf");
    SIZED(1, "middle", .calls = {{"leaf"}});
    SIZED(3, "root", .calls = {{"middle"}});
    user_calls("root", nullptr);
    user_calls("root", nullptr);
    SIZED(4, "leaf", 2);
    each_calls("root", "middle");
    assert_int_equal(instances("middle"), 1);
    calls(running("middle"), "leaf");
    assert_true(said("deadlock"));
}

/* Each middle fits, but would take the last place of the leaf. */
static void two_trees_do_not_wait_for_each_other(void **)
{
    SIZED(1, "leaf");
    SIZED(2, "middle1", .calls = {{"leaf"}});
    SIZED(2, "middle2", .calls = {{"leaf"}});
    SIZED(3, "front1", .calls = {{"middle1"}});
    SIZED(3, "front2", .calls = {{"middle2"}});
    user_calls("front1", nullptr);
    user_calls("front2", nullptr);
    SIZED(4, "leaf", 2);
    calls(running("front1"), "middle1");
    calls(running("front2"), "middle2");
    if (in_quota) { /* The sums prove that no middle could finish. */
        assert_true(said("deadlock: middle"));
    } else {
        settle();
        assert_non_null(running("middle1"));
    }
}

static void parents_leave_a_place_that_a_long_job_holds_now(void **)
{
    SIZED(3, "job");
    SIZED(8, "child");
    user_spawns("job");
    SIZED(2, "parent", .min = 3, .calls = {{"child"}});
    assert_int_equal(instances("parent"), 1);
    finish(running("job"));
    user_calls("parent", nullptr);
    calls(running("parent"), "child");
    assert_non_null(running("child"));
}

static void a_root_gains_no_place_by_evicting_its_middle(void **)
{
    SIZED(4, "leaf");
    SIZED(4, "middle", .min = 1, .calls = {{"leaf"}});
    const struct id128 middle = function_state_find(w->core, "middle")->instances->id;
    SIZED(2, "root", .min = 2, .priority = HIGH, .calls = {{"middle"}});
    assert_non_null(instance_find(w->core, middle));
    assert_int_equal(instances("root"), 1);
}

static void a_durable_tree_that_never_fits_gets_the_error(void **)
{
    SIZED(6, "child");
    SIZED(6, "parent", .calls = {{"child"}});
    user_spawns("parent");
    for (int k = 0; k < 4 && !said("deadlock"); k++) {
        calls(running("parent"), "child");
        if (attempt_on("child", 0) != nullptr) { /* An agent would cancel it with its parent. */
            finish(running("child"));
        }
    }
    assert_true(said("deadlock: child cannot start"));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup_scarce, world_teardown)
    const struct CMUnitTest minimums[] = {
        TEST(a_job_does_not_take_the_last_instance_of_a_minimum),
        TEST(a_sandbox_does_not_take_the_last_instance_of_a_minimum),
        TEST(one_job_does_not_take_both_instances_of_a_minimum),
        TEST(a_minimum_serves_during_a_slow_rolling_update),
        TEST(a_minimum_that_is_replaced_in_place_keeps_its_capacity),
        TEST(a_minimum_serves_beside_its_canary),
        TEST(a_minimum_serves_while_its_second_instance_starts),
        TEST(a_higher_priority_waits_for_a_short_call_to_spare_a_minimum),
        TEST(a_higher_priority_does_not_wait_for_a_long_call),
        TEST(a_large_job_takes_one_of_two_idle_instances_of_a_minimum),
        TEST(a_higher_priority_prefers_a_job_to_a_minimum),
        TEST(a_higher_priority_takes_a_minimum_if_nothing_else_helps),
    };
    const struct CMUnitTest nodes[] = {
        TEST(a_further_instance_of_a_minimum_yields_to_another_namespace),
        TEST(a_further_instance_of_a_minimum_starts_elsewhere_for_a_large_job),
        TEST(a_minimum_that_fits_nowhere_else_stays),
        TEST(a_minimum_keeps_its_spread),
    };
    const struct CMUnitTest trees[] = {
        TEST(parents_leave_half_of_the_places),
        TEST(parents_leave_no_more_than_the_maximum_of_their_callee),
        TEST(a_long_job_is_no_place_for_a_child),
        TEST(a_sandbox_is_no_place_for_a_child),
        TEST(a_minimum_is_no_place_for_a_child),
        TEST(a_callee_without_a_queue_keeps_only_what_it_uses),
        TEST(a_first_parent_does_not_wait_for_a_long_job),
        TEST(an_update_of_callers_keeps_half_of_them_serving),
        TEST(an_update_of_a_caller_leaves_its_callee_a_place),
        TEST(a_callee_does_not_evict_an_extra_instance_in_vain),
        TEST(the_newest_durable_parent_runs_again),
        TEST(the_newest_calling_parent_gets_the_error),
        TEST(a_root_behind_a_stuck_middle_is_stuck_too),
        TEST(two_trees_do_not_wait_for_each_other),
        TEST(parents_leave_a_place_that_a_long_job_holds_now),
        TEST(a_root_gains_no_place_by_evicting_its_middle),
        TEST(a_durable_tree_that_never_fits_gets_the_error),
    };
    const struct CMUnitTest cpu[] = {
        TEST(children_run_on_the_cpu_of_their_parents),
    };
    static const char *const names[] = {
        [QUOTA_CPU] = "CPU", [QUOTA_MEMORY] = "memory", [QUOTA_GPUS] = "GPUs"};
    int failed = 0;
    for (unsigned k = 0; k < 2 * QUOTA_RESOURCES; k++) {
        scarce = (enum quota_resource)(k / 2);
        in_quota = k % 2 == 1;
        print_message("Scarce: %s of the %s\n", names[scarce], in_quota ? "quota" : "nodes");
        /* Waiting parents lend their CPU, and idle instances release it on their nodes. */
        if (scarce == QUOTA_CPU) {
            failed += cmocka_run_group_tests(cpu, nullptr, nullptr);
            failed += in_quota ? cmocka_run_group_tests(minimums, nullptr, nullptr) : 0;
        } else {
            failed += cmocka_run_group_tests(minimums, nullptr, nullptr);
            failed += in_quota ? 0 : cmocka_run_group_tests(nodes, nullptr, nullptr);
            failed += cmocka_run_group_tests(trees, nullptr, nullptr);
        }
    }
    return failed;
}
