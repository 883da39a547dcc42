/* The rules that decide whether an instance may be evicted, and the estimates that they use. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/placement/preemption_policy.h"
#include "scheduler/placement/run_times.h"

#define S INT64_C(1000000)
#define VERDICT(rule_, grace_, ...)                                                                \
    do {                                                                                           \
        const struct preemption_verdict v =                                                        \
            preemption_policy_decide(&(struct preemption_view){__VA_ARGS__});                      \
        assert_int_equal(v.rule, rule_);                                                           \
        assert_int_equal(v.grace_us, grace_);                                                      \
    } while (0)
#define KEPT(rule_, ...) VERDICT(rule_, PREEMPTION_NEVER, __VA_ARGS__)

static void a_stopping_instance_is_available_to_any_priority(void **)
{
    VERDICT(PREEMPT_STOPPING, 0, .stopping = true, .priority_order = -1);
}

static void a_long_idle_instance_above_the_minimum_is_available_to_any_priority(void **)
{
    VERDICT(PREEMPT_SPARE, 0, .priority_order = -1, .siblings = 1, .idle_us = 5 * S);
    KEPT(KEEP_HIGHER_PRIORITY, .priority_order = -1, .siblings = 1, .idle_us = 5 * S - 1);
    VERDICT(PREEMPT_SPARE, 0, .tries = true, .idle_us = S);
    KEPT(KEEP_IN_USE, .tries = true, .only_tries = true, .priority_order = 1, .idle_us = S - 1);
    KEPT(KEEP_HIGHER_PRIORITY, .tries = true, .only_tries = true, .priority_order = -1,
         .idle_us = S);
    VERDICT(PREEMPT_SPARE, 0, .priority_order = -1, .idle_us = 30 * S);
    KEPT(KEEP_HIGHER_PRIORITY, .priority_order = -1, .idle_us = 30 * S - 1);
    KEPT(KEEP_HIGHER_PRIORITY, .priority_order = -1, .idle_us = 99 * S, .start_us = 10 * S);
    KEPT(KEEP_HIGHER_PRIORITY, .priority_order = -1, .idle_us = 999 * S, .scale_min = 1);
}

static void a_lower_priority_has_no_protection(void **)
{
    VERDICT(PREEMPT_LOWER_PRIORITY, 0, .priority_order = 1, .scale_min = 1, .starting = true);
}

static void equals_keep_what_does_not_rank_later(void **)
{
    VERDICT(PREEMPT_OVER_SHARE, 0, .rank_order = 1, .siblings = 1);
    KEPT(KEEP_WITHIN_SHARE, .rank_order = 0, .siblings = 1, .waited_us = 999 * S);
    KEPT(KEEP_WITHIN_SHARE, .rank_order = -1, .siblings = 1, .waited_us = 999 * S);
}

static void the_only_instance_keeps_its_time_slice(void **)
{
    VERDICT(PREEMPT_TIME_SLICE, 15 * S, .rank_order = 1, .start_us = 2 * S, .age_us = 5 * S);
    VERDICT(PREEMPT_TIME_SLICE, 0, .rank_order = 1, .start_us = 2 * S, .idle_us = 2 * S);
    KEPT(KEEP_STARTING, .rank_order = 1, .starting = true, .age_us = 999 * S);
    assert_int_equal(preemption_time_slice_us(0), S);
    assert_int_equal(preemption_time_slice_us(31 * S), 300 * S);
}

static void a_function_without_an_instance_waits_one_slice_for_an_equal(void **)
{
    VERDICT(PREEMPT_TIME_SLICE, 17 * S, .starved = true, .start_us = 2 * S, .age_us = 999 * S,
            .waited_us = 3 * S);
    KEPT(KEEP_MINIMUM, .starved = true, .same_namespace = true, .scale_min = 1);
    VERDICT(PREEMPT_TIME_SLICE, 0, .starved = true, .scale_min = 2, .siblings = 1);
}

static void a_namespace_with_its_share_starts_a_starved_function_once_a_minute(void **)
{
    VERDICT(PREEMPT_STARVATION, 50 * S, .starved = true, .rank_order = -1, .siblings = 1,
            .waited_us = 10 * S);
    VERDICT(PREEMPT_STARVATION, 7 * S, .starved = true, .rank_order = -1, .siblings = 1,
            .waited_us = 99 * S, .starvation_wait_us = 7 * S);
}

static void a_function_evicts_only_what_it_replaces_and_others_first(void **)
{
    KEPT(KEEP_OWN, .same_function = true, .idle_us = 999 * S);
    VERDICT(PREEMPT_REPLACED, 0, .same_function = true, .replaceable = true);
    VERDICT(PREEMPT_REPLACED, 2 * S, .same_function = true, .replaceable = true,
            .prefers_others = true, .siblings = 1);
    VERDICT(PREEMPT_REPLACED, 9 * S, .same_function = true, .replaceable = true,
            .prefers_others = true, .waited_us = S);
}

static void only_a_higher_priority_without_other_victims_takes_the_last_of_a_minimum(void **)
{
    KEPT(KEEP_LAST_MINIMUM, .last_minimum = true, .rank_order = 1, .starved = true,
         .idle_us = 999 * S, .waited_us = 999 * S);
    KEPT(KEEP_HIGHER_PRIORITY, .last_minimum = true, .priority_order = -1, .idle_us = 999 * S);
    KEPT(KEEP_LAST_MINIMUM, .last_minimum = true, .priority_order = 1, .spares_minimum = true);
    VERDICT(PREEMPT_LAST_MINIMUM, 0, .last_minimum = true, .priority_order = 1);
}

static void a_further_instance_of_a_minimum_is_relocated_once_per_time_slice(void **state)
{
    (void)state;
#define FURTHER .starved = true, .same_namespace = true, .siblings = 1, .scale_min = 2
    KEPT(KEEP_MINIMUM, FURTHER);
    VERDICT(PREEMPT_RELOCATED, 15 * S, FURTHER, .relocatable = true, .start_us = 2 * S,
            .age_us = 5 * S);
    KEPT(KEEP_HIGHER_PRIORITY, FURTHER, .priority_order = -1, .idle_us = 999 * S);
    VERDICT(PREEMPT_RELOCATED, 0, FURTHER, .relocatable = true, .priority_order = -1, .age_us = S);
}

static void an_equal_waits_for_the_start_that_takes_over(void **)
{
    VERDICT(PREEMPT_TAKEOVER, 9 * S, .rank_order = 1, .siblings = 1, .takeover_us = 9 * S);
    VERDICT(PREEMPT_OVER_SHARE, 0, .rank_order = 1, .siblings = 1, .takeover_us = 9 * S,
            .starved = true, .waited_us = 300 * S);
    VERDICT(PREEMPT_LOWER_PRIORITY, 0, .priority_order = 1, .siblings = 1, .takeover_us = 9 * S);
}

static void an_instance_that_would_not_become_idle_is_no_victim(void **)
{
    KEPT(KEEP_PARENT, .awaits_claimant = true, .stopping = true);
    KEPT(KEEP_STOP_HANGS, .stopping = true, .stop_hangs = true);
    KEPT(KEEP_LONG_WORK, .rank_order = 1, .pause_blocks = true);
}

static void an_attempt_that_outlives_the_mean_is_expected_to_run_long(void **)
{
    struct run_times t = {};
    run_times_note_attempt(&t, 10 * S);
    assert_int_equal(run_times_remaining_us(&t, 2 * S), 8 * S);
    assert_int_equal(run_times_remaining_us(&t, 100 * S), 50 * S + 1);
}

static void one_long_attempt_rules_out_backfill(void **)
{
    struct run_times t = {};
    assert_false(run_times_fit(&t, 0, 999 * S));
    for (int k = 0; k < 50; k++) {
        run_times_note_attempt(&t, S);
    }
    assert_true(run_times_fit(&t, S, 5 * S));
    assert_false(run_times_fit(&t, 2 * S, 5 * S));
    run_times_note_attempt(&t, 60 * S);
    assert_false(run_times_fit(&t, 0, 30 * S));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stopping_instance_is_available_to_any_priority),
        cmocka_unit_test(a_long_idle_instance_above_the_minimum_is_available_to_any_priority),
        cmocka_unit_test(a_lower_priority_has_no_protection),
        cmocka_unit_test(equals_keep_what_does_not_rank_later),
        cmocka_unit_test(the_only_instance_keeps_its_time_slice),
        cmocka_unit_test(a_function_without_an_instance_waits_one_slice_for_an_equal),
        cmocka_unit_test(a_namespace_with_its_share_starts_a_starved_function_once_a_minute),
        cmocka_unit_test(a_function_evicts_only_what_it_replaces_and_others_first),
        cmocka_unit_test(only_a_higher_priority_without_other_victims_takes_the_last_of_a_minimum),
        cmocka_unit_test(a_further_instance_of_a_minimum_is_relocated_once_per_time_slice),
        cmocka_unit_test(an_equal_waits_for_the_start_that_takes_over),
        cmocka_unit_test(an_instance_that_would_not_become_idle_is_no_victim),
        cmocka_unit_test(an_attempt_that_outlives_the_mean_is_expected_to_run_long),
        cmocka_unit_test(one_long_attempt_rules_out_backfill),
    };
    return cmocka_run_group_tests_name("preemption_policy", tests, nullptr, nullptr);
}
