/* The load that a pool prepares for, and how long it keeps machines. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/placement/pool_bursts.h"
#include "scheduler/placement/pool_forecast.h"

enum { BOOT_MS = 60000, KEEP_MS = 120000, SECOND_US = 1000000 };

static void hold(struct pool_forecast *f, double load, uint32_t seconds)
{
    for (uint32_t k = 0; k < seconds; k++) {
        pool_forecast_note(f, load, false, BOOT_MS);
    }
}

static void steps(struct pool_forecast *f, double low, double high, uint32_t count)
{
    for (uint32_t k = 0; k < count; k++) {
        hold(f, low, 300);
        hold(f, high, 300);
    }
}

static double prepared(const struct pool_forecast *f, uint32_t spare_milli)
{
    return pool_forecast_load(f, pool_forecast_growth(f, spare_milli, BOOT_MS));
}

static void a_constant_load_gets_no_spare_capacity(void **)
{
    struct pool_forecast f = {};
    assert_float_equal(prepared(&f, 950), 0, 0);
    hold(&f, 4, 7300);
    assert_float_equal(prepared(&f, 1000), 4, 0);
}

static void the_dips_of_a_steady_load_are_no_growth(void **)
{
    struct pool_forecast f = {};
    for (uint32_t k = 0; k < 200; k++) {
        hold(&f, 2.75, 11);
        hold(&f, 3, 10);
    }
    assert_float_equal(prepared(&f, 950), 3, 0);
}

static void one_step_counts_only_for_a_high_spare(void **)
{
    struct pool_forecast f = {};
    steps(&f, 10, 20, 1);
    hold(&f, 10, 10);
    assert_float_equal(prepared(&f, 950), 10, 0);
    assert_float_equal(prepared(&f, 990), 20, 0.01);
}

static void repeated_steps_are_prepared_for_until_they_end(void **)
{
    struct pool_forecast f = {};
    steps(&f, 10, 20, 6);
    hold(&f, 10, 10);
    assert_float_equal(prepared(&f, 950), 20, 0.01);
    assert_float_equal(prepared(&f, 800), 10, 0);
    hold(&f, 10, 2 * 3600);
    assert_float_equal(prepared(&f, 950), 10, 0);
}

static void the_top_of_a_step_is_not_multiplied_again(void **)
{
    struct pool_forecast f = {};
    steps(&f, 2, 20, 6);
    assert_true(pool_forecast_growth(&f, 950, BOOT_MS) > 8);
    assert_float_equal(prepared(&f, 950), 30, 0.01);
    hold(&f, 0, 10);
    assert_float_equal(prepared(&f, 950), 0, 0);
}

static void bursts_from_nothing_are_no_growth(void **)
{
    struct pool_forecast f = {};
    steps(&f, 0, 20, 6);
    assert_float_equal(prepared(&f, 950), 20, 0);
}

static void catching_up_with_a_backlog_is_no_growth(void **)
{
    struct pool_forecast f = {};
    for (uint32_t k = 1; k <= 400; k++) {
        pool_forecast_note(&f, k / 20.0, true, BOOT_MS);
    }
    hold(&f, 20, 100);
    assert_float_equal(prepared(&f, 950), 20, 0);
}

static void a_boot_longer_than_the_ring_reads_within_it(void **)
{
    struct pool_forecast f = {};
    for (uint32_t k = 0; k < 3 * POOL_FORECAST_SECONDS_MAX; k++) {
        pool_forecast_note(&f, 1 + k, false, 3600000);
    }
    assert_true(f.samples > POOL_FORECAST_SECONDS_MAX);
    assert_float_equal(f.growths[0], 0, 0);
}

static void a_backlog_counts_by_its_run_time(void **)
{
    assert_int_equal(pool_backlog_slots(600, 1000000, BOOT_MS), 10);
    assert_int_equal(pool_backlog_slots(600, 3600000000, BOOT_MS), 600);
    assert_int_equal(pool_backlog_slots(1, 0, BOOT_MS), 1);
    assert_int_equal(pool_backlog_slots(0, 1000000, BOOT_MS), 0);
}

static void keep_is_two_boots_within_bounds(void **)
{
    assert_int_equal(pool_keep_ms(1000), 120000);
    assert_int_equal(pool_keep_ms(180000), 360000);
    assert_int_equal(pool_keep_ms(3600000), 600000);
}

static void note(struct pool_peaks *p, uint32_t machines, uint64_t second)
{
    pool_peaks_note(p, (struct pool_peak){machines, second * SECOND_US}, KEEP_MS);
}

static void a_peak_keeps_machines_but_adds_none(void **)
{
    struct pool_peaks p = {};
    note(&p, 20, 0);
    assert_int_equal(pool_peaks_target(&p, 20, 3), 20);
    note(&p, 4, 119);
    assert_int_equal(pool_peaks_target(&p, 4, 20), 20);
    assert_int_equal(pool_peaks_target(&p, 4, 7), 7);
    note(&p, 4, 120);
    assert_int_equal(pool_peaks_target(&p, 4, 20), 17);
    assert_int_equal(pool_peaks_target(&p, 4, 5), 4);
}

static void too_many_peaks_keep_machines_longer(void **)
{
    struct pool_peaks p = {};
    for (uint32_t k = 0; k < 100; k++) {
        note(&p, 100 - k, k);
    }
    note(&p, 0, 120 + 98);
    assert_int_equal(p.peaks[0].machines, 100 - (POOL_PEAKS_MAX - 1));
    note(&p, 0, 120 + 99);
    assert_int_equal(p.peaks[0].machines, 0);
}

static void the_noisy_tail_of_a_batch_is_no_second_burst(void **)
{
    static struct pool_bursts b;
    static const double loads[] = {100, 24, 24.1, 5, 0, 0.1, 0};
    for (size_t k = 0; k < countof(loads); k++) {
        pool_bursts_note(&b, loads[k], 0);
    }
    assert_false(pool_bursts_recur(&b));
    pool_bursts_note(&b, 30, 0);
    pool_bursts_note(&b, 0, 0);
    assert_true(pool_bursts_recur(&b));
}

static void a_new_leader_keeps_spare_capacity_beside_minimums(void **)
{
    static struct pool_forecast f;
    pool_forecast_note(&f, 0.5, false, 60000);
    assert_int_equal(pool_forecast_held(&f, (struct pool_anchor){9, 0.5, true}, 3, 60000), 4);
    assert_int_equal(pool_forecast_held(&f, (struct pool_anchor){9, 0.5, false}, 3, 60000), 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_new_leader_keeps_spare_capacity_beside_minimums),
        cmocka_unit_test(the_noisy_tail_of_a_batch_is_no_second_burst),
        cmocka_unit_test(a_constant_load_gets_no_spare_capacity),
        cmocka_unit_test(the_dips_of_a_steady_load_are_no_growth),
        cmocka_unit_test(one_step_counts_only_for_a_high_spare),
        cmocka_unit_test(repeated_steps_are_prepared_for_until_they_end),
        cmocka_unit_test(the_top_of_a_step_is_not_multiplied_again),
        cmocka_unit_test(bursts_from_nothing_are_no_growth),
        cmocka_unit_test(catching_up_with_a_backlog_is_no_growth),
        cmocka_unit_test(a_boot_longer_than_the_ring_reads_within_it),
        cmocka_unit_test(a_backlog_counts_by_its_run_time),
        cmocka_unit_test(keep_is_two_boots_within_bounds),
        cmocka_unit_test(a_peak_keeps_machines_but_adds_none),
        cmocka_unit_test(too_many_peaks_keep_machines_longer),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
