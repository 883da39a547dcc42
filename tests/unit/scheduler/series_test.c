/* Steps that grow with their age, and their encoding. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "scheduler/core/stats/series.h"

#include <stdlib.h>
#include <string.h>

enum { FIRST = 170000640, WEEK_STEPS = 7 * 24 * 360 }; /* FIRST begins a step of every tier. */

struct seen {
    struct series_step steps[SERIES_STEPS_MAX];
    size_t count;
};

static void on_step(void *data, const struct series_step *step)
{
    struct seen *seen = data;
    assert_true(seen->count < SERIES_STEPS_MAX);
    assert_true(seen->count == 0 || step->number > seen->steps[seen->count - 1].number);
    seen->steps[seen->count++] = *step;
}

/* The whole span of the tier, up to that step of tier 0. */
static const struct seen *read_tier(const struct series *s, unsigned tier, uint64_t now)
{
    static struct seen seen;
    const uint64_t last = now * SERIES_STEP_MS / series_tiers[tier].step_ms;
    seen.count = 0;
    series_read(s, &(struct series_reader){.tier = tier,
                                           .first = last + 1 - series_tiers[tier].steps,
                                           .last = last,
                                           .visit = on_step,
                                           .data = &seen});
    return &seen;
}

static void put_calls(struct series *s, uint64_t number, uint64_t calls, uint64_t us)
{
    struct series_step step = {.number = number, .values = {[SERIES_CALLS] = calls}};
    usage_spread_add(&step.durations[SERIES_OF_CALLS], us, calls);
    series_put(s, &step);
}

static uint64_t percentile_of(const struct series_step *step, unsigned percent)
{
    return usage_spread_percentile(&step->durations[SERIES_OF_CALLS], percent);
}

static size_t bytes_held(const struct series *s)
{
    size_t bytes = 0;
    for (unsigned k = 0; k < SERIES_TIERS; k++) {
        bytes += s->tiers[k].size;
    }
    return bytes;
}

static void a_busy_week_adds_up_in_every_tier_within_12_kib(void **)
{
    struct series s = {};
    struct series_step step = {.values = {[SERIES_CALLS] = 500,
                                          [SERIES_FAILURES] = 1,
                                          [SERIES_CPU_USED] = 350 * SERIES_STEP_MS,
                                          [SERIES_CPU_RESERVED] = 1000 * SERIES_STEP_MS,
                                          [SERIES_MEMORY_USED] = 3000 * SERIES_STEP_MS,
                                          [SERIES_MEMORY_RESERVED] = 8192 * SERIES_STEP_MS}};
    usage_spread_add_estimate(&step.durations[SERIES_OF_CALLS], 500, 4352, 102400);
    const uint64_t last = FIRST + WEEK_STEPS + 1440 - 1;
    for (step.number = FIRST; step.number <= last; step.number++) {
        step.values[SERIES_INSTANCES] = 1 + step.number % 3;
        series_put(&s, &step);
    }
    assert_in_range(bytes_held(&s), 1, 12 << 10);
    for (unsigned tier = 0; tier < SERIES_TIERS; tier++) {
        const struct seen *seen = read_tier(&s, tier, last);
        const uint64_t step_ms = series_tiers[tier].step_ms;
        assert_int_equal(seen->count, series_tiers[tier].steps);
        for (size_t k = 0; k < seen->count; k++) {
            const uint64_t *values = seen->steps[k].values;
            assert_int_equal(values[SERIES_CALLS], 500 * step_ms / SERIES_STEP_MS);
            assert_int_equal(values[SERIES_CPU_USED], 350 * step_ms);
            assert_int_equal(percentile_of(&seen->steps[k], 50), 4352);
            assert_true(tier == 0 || values[SERIES_INSTANCES] == 3);
        }
    }
    series_close(&s);
}

static void rare_steps_are_counted_once_however_far_apart(void **)
{
    struct series s = {};
    uint64_t number = FIRST, all = 0;
    for (uint64_t gap = 1; number + gap < FIRST + WEEK_STEPS; gap += gap / 2 + 1) {
        number += gap;
        put_calls(&s, number, gap, 1);
        all += gap;
        const struct seen *seen = read_tier(&s, SERIES_TIERS - 1, number);
        uint64_t sum = 0;
        for (size_t k = 0; k < seen->count; k++) {
            sum += seen->steps[k].values[SERIES_CALLS];
        }
        assert_int_equal(sum, all);
    }
    assert_int_equal(read_tier(&s, SERIES_TIERS - 1, number + WEEK_STEPS)->count, 0);
    series_close(&s);
}

static void a_longer_step_has_the_median_of_most_calls(void **)
{
    struct series s = {};
    put_calls(&s, FIRST, 1, 2000000);
    put_calls(&s, FIRST + 1, 50, 5);
    assert_int_equal(percentile_of(&read_tier(&s, 1, FIRST + 1)->steps[0], 50), 5);
    series_close(&s);
}

static int by_size(const void *a, const void *b)
{
    const uint64_t *x = a, *y = b;
    return (*x > *y) - (*x < *y);
}

/* One call in each step, from 1 ms to 19 hours, so that each is the p99 of its step. */
static void the_percentiles_of_every_tier_are_those_of_its_calls(void **)
{
    static uint64_t all_us[WEEK_STEPS];
    struct series s = {};
    uint64_t random = 1;
    for (size_t k = 0; k < WEEK_STEPS; k++) {
        random = random * UINT64_C(6364136223846793005) + 1;
        all_us[k] = (1024 + (random >> 54)) << (k % 200 == 0 ? 25 : k % 7);
        put_calls(&s, FIRST + k, 1, all_us[k]);
    }
    for (unsigned tier = 0; tier < SERIES_TIERS; tier++) {
        const struct seen *seen = read_tier(&s, tier, FIRST + WEEK_STEPS - 1);
        struct series_step sum = {.number = 0};
        for (size_t k = 0; k < seen->count; k++) {
            series_step_add(&sum, &seen->steps[k], true);
        }
        const size_t count = sum.values[SERIES_CALLS];
        uint64_t *newest = all_us + WEEK_STEPS - count;
        qsort(newest, count, sizeof *newest, by_size);
        for (unsigned percent = 1; percent <= 100; percent++) {
            const uint64_t us = newest[(count * percent + 99) / 100 - 1];
            assert_in_range(percentile_of(&sum, percent), us - us / 16, us + us / 16);
        }
    }
    series_close(&s);
}

static void a_step_of_version_20_keeps_its_percentiles_and_its_bytes(void **)
{
    /* 7 calls, with a median of 4352 us and a p99 of 102400 us. */
    const struct bytes stored = bytes_of("\x01\x81\x03\x07\x80\x22\x80\xa0\x06", 9);
    struct series_step step;
    uint8_t encoded[SERIES_STEP_BYTES_MAX];
    assert_true(series_step_decode(stored, &step));
    assert_int_equal(percentile_of(&step, 50), 4352);
    assert_int_equal(percentile_of(&step, 99), 102400);
    assert_int_equal(series_step_encode(&step, SERIES_WITH_PERCENTILES, encoded), stored.size);
    assert_memory_equal(encoded, stored.data, stored.size);
}

static void buckets_keep_their_bytes_and_their_bounds(void **)
{
    struct series_step step = {.number = 1};
    uint8_t encoded[SERIES_STEP_BYTES_MAX];
    usage_spread_add(&step.durations[SERIES_OF_CALLS], 5, 2);
    usage_spread_add(&step.durations[SERIES_OF_CALLS], 6, 1);
    assert_int_equal(series_step_encode(&step, SERIES_WITH_BUCKETS, encoded), 8);
    assert_memory_equal(encoded, "\x01\x80\x80\x80\x01\x0a\x05\x05", 8);
    assert_true(series_step_decode(bytes_of(encoded, 8), &step));
    assert_false(series_step_decode(bytes_of(encoded, 7), &step));
    const char last_bucket[] = "\x01\x80\x80\x80\x01\x07\xaf\x02";
    const char beyond_it[] = "\x01\x80\x80\x80\x01\x07\xb0\x02";
    assert_true(series_step_decode(bytes_of(last_bucket, 8), &step));
    assert_false(series_step_decode(bytes_of(beyond_it, 8), &step));
}

static void the_parts_of_a_step_add_up(void **)
{
    struct series s = {};
    for (uint64_t number = FIRST; number < FIRST + 12; number++) {
        put_calls(&s, number, 1, 5);
        put_calls(&s, number, 300, 5);
        assert_int_equal(read_tier(&s, 0, number)->count, number - FIRST + 1);
        assert_int_equal(read_tier(&s, 0, number)->steps[number - FIRST].values[SERIES_CALLS], 301);
    }
    assert_int_equal(read_tier(&s, 1, FIRST + 11)->steps[0].values[SERIES_CALLS], 6 * 301);
    series_close(&s);
}

static void an_old_step_is_ignored_unless_the_clock_was_wrong(void **)
{
    struct series s = {};
    put_calls(&s, FIRST, 1, 0);
    put_calls(&s, FIRST - 1, 2, 0);
    put_calls(&s, FIRST - SERIES_STEPS_MAX + 1, 3, 0);
    assert_int_equal(read_tier(&s, 0, FIRST)->count, 1);
    assert_int_equal(read_tier(&s, 0, FIRST)->steps[0].values[SERIES_CALLS], 1);
    put_calls(&s, FIRST - SERIES_STEPS_MAX, 4, 0);
    assert_int_equal(read_tier(&s, 0, FIRST)->count, 0);
    assert_int_equal(read_tier(&s, 0, FIRST - SERIES_STEPS_MAX)->count, 1);
    series_close(&s);
}

static void a_step_keeps_its_bytes_and_skips_unknown_values(void **)
{
    struct series_step step = {.number = 300,
                               .values = {[SERIES_CALLS] = 7, [SERIES_SEEN] = 10000000}};
    uint8_t encoded[SERIES_STEP_BYTES_MAX];
    assert_int_equal(series_step_encode(&step, SERIES_WITH_BUCKETS, encoded), 8);
    assert_memory_equal(encoded, "\xac\x02\x81\x80\x40\x07\x90\x4e", 8);
    assert_true(series_step_decode(bytes_of("\x01\x81\x80\x80\x40\x07\x09", 7), &step));
    assert_int_equal(step.values[SERIES_CALLS], 7);
    assert_false(series_step_decode(bytes_of(encoded, 7), &step));
}

static void a_failed_copy_leaves_the_series_unchanged(void **)
{
    struct series from = {}, to = {};
    struct buffer encoded = {};
    put_calls(&from, FIRST, 1, 0);
    put_calls(&from, FIRST + 6, 2, 0);
    put_calls(&to, FIRST + 7, 9, 0);
    assert_int_equal(series_encode(&from, SERIES_WITH_BUCKETS, &encoded).code, STATUS_OK);
    for (size_t size = 0; size < encoded.size; size++) {
        assert_int_equal(series_decode(&to, bytes_of(encoded.data, size)).code, STATUS_INVALID);
    }
    for (unsigned delay = 0; delay < 2; delay++) {
        mem_fault(delay, 1);
        assert_int_equal(series_decode(&to, bytes_of(encoded.data, encoded.size)).code,
                         STATUS_NOMEM);
        assert_int_equal(mem_fault_clear(), 1);
    }
    assert_int_equal(read_tier(&to, 1, FIRST + 7)->steps[0].values[SERIES_CALLS], 9);
    assert_int_equal(series_decode(&to, bytes_of(encoded.data, encoded.size)).code, STATUS_OK);
    assert_int_equal(read_tier(&to, 1, FIRST + 7)->count, 2);
    buffer_close(&encoded);
    series_close(&from);
    series_close(&to);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_busy_week_adds_up_in_every_tier_within_12_kib),
        cmocka_unit_test(rare_steps_are_counted_once_however_far_apart),
        cmocka_unit_test(a_longer_step_has_the_median_of_most_calls),
        cmocka_unit_test(the_percentiles_of_every_tier_are_those_of_its_calls),
        cmocka_unit_test(a_step_of_version_20_keeps_its_percentiles_and_its_bytes),
        cmocka_unit_test(buckets_keep_their_bytes_and_their_bounds),
        cmocka_unit_test(the_parts_of_a_step_add_up),
        cmocka_unit_test(an_old_step_is_ignored_unless_the_clock_was_wrong),
        cmocka_unit_test(a_step_keeps_its_bytes_and_skips_unknown_values),
        cmocka_unit_test(a_failed_copy_leaves_the_series_unchanged),
    };
    return cmocka_run_group_tests_name("series", tests, nullptr, nullptr);
}
