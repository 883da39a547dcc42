/* Seeds in which a scheduler has violated an invariant of a healthy cluster. */
#include "common/log.h"
#include "simulations/feature.h"
#include "simulations/simulation.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <fcntl.h>
#include <cmocka.h>

#define F(name) FEATURE_BIT(name)
#define GPU_SERVERS (F(BUSY_SERVERS) | F(OPEN_STREAMS) | F(GPUS))
#define LONG_CALLS (F(LONG_HANDLERS) | F(OPEN_STREAMS) | F(GPUS) | F(CHANGES))
#define TREES (F(NESTED) | F(QUOTAS) | F(BAD_CALLEE) | F(CHANGES))

static struct simulation_result expect_to_hold(uint64_t features, uint64_t seed)
{
    const struct simulation_options options = {
        .seed = seed, .with = features, .without = UINT64_MAX};
    struct simulation_result r;
    if (!status_is_ok(simulation_run(&options, &r))) {
        fail_msg("seed %llu: %s", (unsigned long long)seed, r.failure);
    }
    return r;
}

static void instances_share_the_calls(void **)
{
    expect_to_hold(F(BUSY_SERVERS), 1);
}

static void an_instance_on_an_overbooked_node_serves_until_it_is_replaced(void **)
{
    expect_to_hold(F(BUSY_SERVERS), 15);
    expect_to_hold(F(BUSY_SERVERS), 36);
}

static void an_instance_stays_once_its_node_is_no_longer_overbooked(void **)
{
    expect_to_hold(LONG_CALLS, 413);
}

static void an_instance_on_an_overbooked_node_is_not_replaced_in_place(void **)
{
    expect_to_hold(F(LONG_HANDLERS) | F(LATECOMER), 5284);
}

static void a_stream_does_not_keep_an_instance_closed(void **)
{
    expect_to_hold(GPU_SERVERS, 1);
}

static void a_busy_server_is_replaced(void **)
{
    expect_to_hold(GPU_SERVERS | F(CHANGES), 17);
}

static void streams_yield_to_a_higher_priority(void **)
{
    expect_to_hold(GPU_SERVERS | F(LATECOMER), 45);
}

static void long_calls_do_not_pass_a_higher_priority(void **)
{
    expect_to_hold(LONG_CALLS, 61);
}

static void parents_leave_memory_for_their_children(void **)
{
    assert_int_equal(expect_to_hold(F(NESTED), 2).tight_deadlocks, 0);
    assert_int_equal(expect_to_hold(TREES | F(MANIFESTS), 1162).tight_deadlocks, 0);
}

static void parents_leave_quota_and_running_attempts_for_their_children(void **)
{
    assert_int_equal(expect_to_hold(TREES, 25).tight_deadlocks, 0);
    assert_int_equal(expect_to_hold(TREES, 12).tight_deadlocks, 0);
}

static void an_awaited_child_passes_drains_and_holds(void **)
{
    expect_to_hold(F(NESTED) | F(GPUS) | F(CHANGES), 2);
    expect_to_hold(TREES, 34);
}

static void a_child_has_the_priority_of_its_root(void **)
{
    expect_to_hold(F(NESTED), 15);
}

static void a_manifest_is_released_as_a_whole(void **)
{
    expect_to_hold(F(MANIFESTS), 11);
}

static void a_dead_child_yields_to_a_redrive_and_to_another_input(void **)
{
    expect_to_hold(F(MANIFESTS), 17);
    expect_to_hold(F(MANIFESTS), 31);
}

static void a_release_on_a_full_cluster_lets_the_old_trees_finish(void **)
{
    assert_int_equal(expect_to_hold(F(MANIFESTS), 2).tight_deadlocks, 0);
    assert_int_equal(expect_to_hold(F(MANIFESTS), 49).tight_deadlocks, 0);
    assert_int_equal(expect_to_hold(TREES | F(MANIFESTS), 1179).tight_deadlocks, 0);
}

static void lent_quota_is_not_taken_back_from_a_minimum(void **)
{
    expect_to_hold(TREES, 110);
}

static void trees_of_two_priorities_do_not_block_each_other(void **)
{
    expect_to_hold(TREES, 308); /* Its two roots can start together, and then fill the quota. */
    assert_int_equal(expect_to_hold(TREES, 403).tight_deadlocks, 0);
    assert_int_equal(expect_to_hold(TREES, 413).tight_deadlocks, 0);
}

static void large_outputs_finish_one_after_another(void **)
{
    expect_to_hold(F(PARTS), 3);
}

static void deadlock_errors_are_counted_by_the_fit_of_their_tree(void **)
{
    const struct simulation_result too_large = expect_to_hold(F(NESTED) | F(QUOTAS), 10058);
    assert_true(too_large.deadlocks > too_large.tight_deadlocks);
    assert_true(expect_to_hold(F(NESTED) | F(QUOTAS), 10078).tight_deadlocks > 0);
}

static void tight_fits_may_deadlock_in_two_percent_of_the_hardest_seeds(void **)
{
    struct simulation_options hardest = {};
    assert_true(status_is_ok(feature_parse("nested,quotas", &hardest.with, nullptr)));
    assert_true(status_is_ok(feature_parse("faults", &hardest.without, nullptr)));
    assert_false(simulation_deadlocks_exceed(&hardest, 350, 7));
    assert_true(simulation_deadlocks_exceed(&hardest, 350, 8));
    assert_true(simulation_deadlocks_exceed(&hardest, SIMULATION_TIGHT_SEEDS_MIN, 5));
    assert_false(simulation_deadlocks_exceed(&hardest, SIMULATION_TIGHT_SEEDS_MIN - 1, 5));
    assert_false(simulation_deadlocks_exceed(&(struct simulation_options){}, 350, 8));
}

int main(void)
{
    log_open("test", LOG_LEVEL_ERROR, LOG_FORMAT_KV, open("/dev/null", O_WRONLY | O_CLOEXEC));
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(instances_share_the_calls),
        cmocka_unit_test(an_instance_on_an_overbooked_node_serves_until_it_is_replaced),
        cmocka_unit_test(an_instance_stays_once_its_node_is_no_longer_overbooked),
        cmocka_unit_test(an_instance_on_an_overbooked_node_is_not_replaced_in_place),
        cmocka_unit_test(a_stream_does_not_keep_an_instance_closed),
        cmocka_unit_test(a_busy_server_is_replaced),
        cmocka_unit_test(streams_yield_to_a_higher_priority),
        cmocka_unit_test(long_calls_do_not_pass_a_higher_priority),
        cmocka_unit_test(parents_leave_memory_for_their_children),
        cmocka_unit_test(parents_leave_quota_and_running_attempts_for_their_children),
        cmocka_unit_test(an_awaited_child_passes_drains_and_holds),
        cmocka_unit_test(a_child_has_the_priority_of_its_root),
        cmocka_unit_test(a_manifest_is_released_as_a_whole),
        cmocka_unit_test(a_dead_child_yields_to_a_redrive_and_to_another_input),
        cmocka_unit_test(a_release_on_a_full_cluster_lets_the_old_trees_finish),
        cmocka_unit_test(lent_quota_is_not_taken_back_from_a_minimum),
        cmocka_unit_test(trees_of_two_priorities_do_not_block_each_other),
        cmocka_unit_test(large_outputs_finish_one_after_another),
        cmocka_unit_test(deadlock_errors_are_counted_by_the_fit_of_their_tree),
        cmocka_unit_test(tight_fits_may_deadlock_in_two_percent_of_the_hardest_seeds),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
