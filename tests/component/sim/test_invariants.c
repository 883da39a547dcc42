/* Each invariant that is off by default finds the scheduler's known violations of it. One that is
 * on by default holds under the same features. */
#include "simulations/invariants.h"

#include "common/log.h"
#include "simulations/feature.h"
#include "simulations/simulation.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <fcntl.h>
#include <string.h>
#include <cmocka.h>

#define F(name) FEATURE_BIT(name)

enum { SEEDS_SEARCHED = 200, SEEDS_HELD = 6 };

/* Searches for a violation whose message has that text. Other violations are passed over. */
static void expect_violation(enum invariant which, uint64_t features, const char *text)
{
    const bool holds = invariants_by_default(which);
    for (uint64_t seed = 1; seed <= (holds ? SEEDS_HELD : SEEDS_SEARCHED); seed++) {
        const struct simulation_options options = {
            .seed = seed, .with = features, .without = UINT64_MAX, .invariants = 1U << which};
        struct simulation_result r;
        const bool failed = !status_is_ok(simulation_run(&options, &r));
        if (failed && holds) {
            fail_msg("seed %llu: %s", (unsigned long long)seed, r.failure);
        } else if (failed && strstr(r.failure, text) != NULL) {
            print_message("seed %llu: %s\n", (unsigned long long)seed, r.failure);
            return;
        }
    }
    if (!holds) {
        fail_msg("no seed says \"%s\"; if the scheduler is fixed, turn the invariant on", text);
    }
}

static void causes_finds_calls_that_fail_on_an_overbooked_node(void **state)
{
    (void)state;
    expect_violation(INVARIANT_CAUSES, F(BUSY_SERVERS), "on an overbooked node");
}

static void minimum_finds_an_instance_that_is_closed_for_an_equal(void **state)
{
    (void)state;
    expect_violation(INVARIANT_MINIMUM, F(BUSY_SERVERS) | F(OPEN_STREAMS) | F(GPUS),
                     "leaves free slots unused for");
}

static void minimum_finds_an_eviction_before_the_replacement(void **state)
{
    (void)state;
    expect_violation(INVARIANT_MINIMUM, F(BUSY_SERVERS), "on an overbooked node");
}

static void rollouts_finds_a_busy_server_that_is_never_replaced(void **state)
{
    (void)state;
    expect_violation(INVARIANT_ROLLOUTS, F(BUSY_SERVERS) | F(OPEN_STREAMS) | F(GPUS) | F(CHANGES),
                     "its only, old instance still gets work");
}

static void preemptions_finds_streams_that_hold_off_a_higher_priority(void **state)
{
    (void)state;
    expect_violation(INVARIANT_PREEMPTIONS,
                     F(BUSY_SERVERS) | F(OPEN_STREAMS) | F(GPUS) | F(LATECOMER),
                     "streams of a lower priority");
}

static void balance_finds_one_instance_that_is_filled_first(void **state)
{
    (void)state;
    expect_violation(INVARIANT_BALANCE, F(BUSY_SERVERS), "while another of its scaling.min");
}

static void invariants_are_known_by_name(void **state)
{
    (void)state;
    uint32_t set = 0;
    assert_true(status_is_ok(invariants_parse("all", &set, NULL)));
    assert_int_equal(set, (1U << INVARIANT_COUNT_) - 1);
    assert_true(status_is_ok(invariants_parse("balance,causes", &set, NULL)));
    assert_int_equal(invariants_parse("minimum,", &set, NULL).code, STATUS_NOT_FOUND);
    assert_int_equal(set, 1U << INVARIANT_BALANCE | 1U << INVARIANT_CAUSES);
}

int main(void)
{
    log_open("test", LOG_LEVEL_ERROR, LOG_FORMAT_KV, open("/dev/null", O_WRONLY | O_CLOEXEC));
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(causes_finds_calls_that_fail_on_an_overbooked_node),
        cmocka_unit_test(minimum_finds_an_instance_that_is_closed_for_an_equal),
        cmocka_unit_test(minimum_finds_an_eviction_before_the_replacement),
        cmocka_unit_test(rollouts_finds_a_busy_server_that_is_never_replaced),
        cmocka_unit_test(preemptions_finds_streams_that_hold_off_a_higher_priority),
        cmocka_unit_test(balance_finds_one_instance_that_is_filled_first),
        cmocka_unit_test(invariants_are_known_by_name),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
