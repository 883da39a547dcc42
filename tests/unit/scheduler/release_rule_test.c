#include "scheduler/core/scaling/release_rule.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define COUNTS(n, k, m, e)                                                                         \
    {                                                                                              \
        {n, k},                                                                                    \
        {                                                                                          \
            m, e                                                                                   \
        }                                                                                          \
    }
#define BOTH(n, k, m, e) .step = COUNTS(n, k, m, e), .total = COUNTS(n, k, m, e)
#define FIRST .shifting = true, .first_step = true, .ready = 1
#define LAST .shifting = true, .last_step = true, .ready = 1

static void each_view_has_its_verdict(void **state)
{
    (void)state;
    static const struct {
        struct release_view view;
        enum release_verdict verdict;
    } rows[] = {
        {{.starting = 1}, RELEASE_WAIT_INSTANCE},
        {{.ready = 1}, RELEASE_GO_STEP},
        {{.ready = 1, .hold = true}, RELEASE_GO_STEP},
        {{.failed_starts = 2}, RELEASE_WAIT_INSTANCE},
        {{.failed_starts = 3}, RELEASE_BACK_STARTS},
        {{.lacking_ms = 119999}, RELEASE_WAIT_INSTANCE},
        {{.lacking_ms = 120000}, RELEASE_BACK_CAPACITY},
        {{.lacking_ms = 9999, .never_fits = true}, RELEASE_WAIT_INSTANCE},
        {{.lacking_ms = 10000, .never_fits = true}, RELEASE_BACK_CAPACITY},
        {{.lacking_ms = 600000, .unready_ms = 600000, .boot_ms = 1}, RELEASE_WAIT_INSTANCE},
        {{.lacking_ms = 600001, .unready_ms = 600001, .boot_ms = 1}, RELEASE_BACK_UNREADY},
        {{.unready_ms = 600999, .timeout_ms = 1000}, RELEASE_WAIT_INSTANCE},
        {{.unready_ms = 601000, .timeout_ms = 1000}, RELEASE_BACK_UNREADY},
        {{.unready_ms = 900000, .starting = 1}, RELEASE_WAIT_INSTANCE},
        {{.shifting = true, .last_step = true, .step_ms = 500000}, RELEASE_WAIT_INSTANCE},

        {{FIRST, BOTH(49, 0, 441, 0), .step_ms = 59999}, RELEASE_WAIT_RESULTS},
        {{FIRST, BOTH(50, 0, 450, 0), .step_ms = 4999}, RELEASE_WAIT_TIME},
        {{FIRST, BOTH(50, 0, 450, 0), .step_ms = 5000}, RELEASE_GO_STEP},
        {{FIRST, .step_ms = 60000}, RELEASE_GO_STEP},
        {{LAST, BOTH(199, 0, 199, 0), .step_ms = 119999}, RELEASE_WAIT_RESULTS},
        {{LAST, BOTH(200, 0, 200, 0), .step_ms = 5000}, RELEASE_GO_DONE},
        {{LAST, .step_ms = 120000}, RELEASE_GO_DONE},
        {{LAST, BOTH(900, 0, 900, 0), .step_ms = 900000, .hold = true}, RELEASE_WAIT_USER},

        {{FIRST, BOTH(2, 2, 18, 0)}, RELEASE_WAIT_RESULTS},
        {{FIRST, BOTH(3, 3, 27, 0)}, RELEASE_BACK_FAILURES},
        {{FIRST, BOTH(3, 3, 27, 0), .hold = true}, RELEASE_BACK_FAILURES},
        {{FIRST, BOTH(7, 7, 63, 30)}, RELEASE_WAIT_RESULTS},
        {{FIRST, BOTH(8, 8, 72, 30)}, RELEASE_BACK_FAILURES},
        {{FIRST, BOTH(8, 8, 0, 0)}, RELEASE_BACK_FAILURES},
        /* An outage hits both sides. */
        {{FIRST, BOTH(50, 50, 450, 450), .step_ms = 5000}, RELEASE_GO_STEP},
        {{LAST, .step = COUNTS(150, 50, 150, 50), .total = COUNTS(650, 50, 4650, 50)},
         RELEASE_WAIT_RESULTS},
        /* A difference that is certain, but small. */
        {{FIRST, BOTH(1000000, 11000, 9000000, 90000)}, RELEASE_WAIT_TIME},

        /* Little traffic. */
        {{FIRST, .running = 1, .step_ms = 60000}, RELEASE_WAIT_PROOF},
        {{FIRST, .running = 1, .step_ms = 660000}, RELEASE_GO_STEP},
        {{FIRST, BOTH(1, 1, 5, 0), .step_ms = 659999}, RELEASE_WAIT_PROOF},
        {{FIRST, BOTH(1, 1, 5, 0), .step_ms = 660000}, RELEASE_BACK_FAILURES},
        {{FIRST, BOTH(1, 1, 5, 5), .step_ms = 60000}, RELEASE_GO_STEP},
        {{FIRST, BOTH(2, 1, 15, 0), .step_ms = 60000}, RELEASE_GO_STEP},
    };
    for (size_t k = 0; k < sizeof rows / sizeof rows[0]; k++) {
        if (release_rule_next(&rows[k].view) != rows[k].verdict) {
            fail_msg("row %zu: %d, not %d", k, release_rule_next(&rows[k].view), rows[k].verdict);
        }
    }
}

static void the_window_grows_with_successes_and_shrinks_with_failures(void **state)
{
    (void)state;
    assert_int_equal(release_rule_window(&(struct release_count){0, 0}), 8);
    assert_int_equal(release_rule_window(&(struct release_count){5, 0}), 13);
    assert_int_equal(release_rule_window(&(struct release_count){5, 5}), 3);
    assert_int_equal(release_rule_window(&(struct release_count){50, 50}), 1);
}

/* ---- Simulated releases with the default steps ---- */

enum { RELEASES = 1000 };

struct traffic {
    uint32_t per_second;
    uint32_t old_fails, canary_fails; /* of a thousand */
};

static bool chance(uint64_t *seed, uint32_t permille)
{
    *seed = *seed * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (*seed >> 33) % 1000 < permille;
}

/* Returns whether it is rolled back. *cost: the invocations that failed on the canary. */
static bool release_simulate(struct traffic t, uint64_t *seed, uint64_t *cost)
{
    struct release_view v = {FIRST};
    for (uint64_t calls = 1;; calls++) {
        const bool canary = chance(seed, v.first_step ? 100 : 500);
        const bool failed = chance(seed, canary ? t.canary_fails : t.old_fails);
        struct release_counts *const both[] = {&v.step, &v.total};
        for (size_t k = 0; k < 2; k++) {
            struct release_count *count = canary ? &both[k]->canary : &both[k]->old;
            count->results++;
            count->failures += failed;
        }
        v.step_ms = calls * 1000 / t.per_second;
        const enum release_verdict verdict = release_rule_next(&v);
        if (verdict == RELEASE_GO_STEP) {
            v = (struct release_view){LAST, .total = v.total};
            calls = 0;
        } else if (verdict >= RELEASE_GO_DONE) {
            *cost = v.total.canary.failures;
            return verdict != RELEASE_GO_DONE;
        }
    }
}

/* Returns how many are rolled back. *cost_max: of any. */
static uint32_t releases_simulate(struct traffic t, uint64_t *cost_max)
{
    uint64_t seed = t.per_second + t.old_fails, cost;
    uint32_t back = 0;
    *cost_max = 0;
    for (uint32_t n = 0; n < RELEASES; n++) {
        back += release_simulate(t, &seed, &cost);
        *cost_max = cost > *cost_max ? cost : *cost_max;
    }
    print_message("%u/s, %u and %u of 1000 fail: %u rolled back, at most %u failures\n",
                  t.per_second, t.old_fails, t.canary_fails, back, (unsigned)*cost_max);
    return back;
}

static const uint32_t error_rates[] = {0, 10, 50, 200}, call_rates[] = {1, 20, 300};

static void at_most_one_percent_of_equal_revisions_are_rolled_back(void **state)
{
    (void)state;
    uint64_t cost;
    for (size_t e = 0; e < sizeof error_rates / sizeof error_rates[0]; e++) {
        for (size_t r = 0; r < sizeof call_rates / sizeof call_rates[0]; r++) {
            const struct traffic t = {call_rates[r], error_rates[e], error_rates[e]};
            assert_in_range(releases_simulate(t, &cost), 0, RELEASES / 100);
        }
    }
}

static void a_revision_that_always_fails_costs_at_most_ten_calls(void **state)
{
    (void)state;
    uint64_t cost;
    for (size_t e = 0; e < sizeof error_rates / sizeof error_rates[0]; e++) {
        assert_int_equal(releases_simulate((struct traffic){20, error_rates[e], 1000}, &cost),
                         RELEASES);
        assert_in_range(cost, 3, 10);
    }
}

static void a_clearly_worse_revision_is_rolled_back(void **state)
{
    (void)state;
    uint64_t cost;
    assert_in_range(releases_simulate((struct traffic){20, 0, 50}, &cost), 500, RELEASES);
    assert_in_range(releases_simulate((struct traffic){20, 0, 200}, &cost), 990, RELEASES);
    assert_in_range(releases_simulate((struct traffic){20, 50, 250}, &cost), 950, RELEASES);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_view_has_its_verdict),
        cmocka_unit_test(the_window_grows_with_successes_and_shrinks_with_failures),
        cmocka_unit_test(at_most_one_percent_of_equal_revisions_are_rolled_back),
        cmocka_unit_test(a_revision_that_always_fails_costs_at_most_ten_calls),
        cmocka_unit_test(a_clearly_worse_revision_is_rolled_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
