/* The sums for progressive filling, against a plain count. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/placement/share_sums.h"

enum { FUNCTIONS = 200 };

static const struct share_parts none;

static int64_t share_for(int k)
{
    return (int64_t)(k * 7919 % 1000) << k % 24;
}

static void a_level_is_overestimated_by_an_eighth_at_most(void **)
{
    struct share_sums s = {};
    for (int k = 0; k < FUNCTIONS; k++) {
        share_sums_change(&s, none, (struct share_parts){.first = share_for(k)});
    }
    for (int own = 0; own < FUNCTIONS; own++) {
        const int64_t level = share_for(own * 31 % FUNCTIONS) + 1;
        int64_t exact = 0;
        for (int k = 0; k < FUNCTIONS; k++) {
            exact += k == own ? 0 : share_for(k) < level ? share_for(k) : level;
        }
        assert_in_range(share_tree_filled(&s.first, level, share_for(own)), exact,
                        exact + exact / 8);
    }
}

static int64_t count_through(const struct share_parts *all, int64_t level)
{
    int64_t total = 0;
    for (const struct share_parts *p = all; p < all + FUNCTIONS; p++) {
        for (int64_t held = 0; held < p->surplus && held + p->step <= level; held += p->step) {
            total += p->surplus - held < p->step ? p->surplus - held : p->step;
        }
    }
    return total;
}

static void only_surplus_instances_up_to_the_level_count(void **)
{
    struct share_sums s = {};
    struct share_parts all[FUNCTIONS] = {};
    for (int k = 0; k < 10 * FUNCTIONS; k++) {
        const int64_t step = 1 + share_for(k % (3 * FUNCTIONS / 2) % FUNCTIONS);
        const struct share_parts to = {.surplus = step * (k % 23) / 2, .step = step};
        share_sums_change(&s, all[k % FUNCTIONS], to);
        all[k % FUNCTIONS] = to;
        for (int64_t level = 3 * step - 1; level <= 3 * step; level++) {
            assert_int_equal(share_levels_through(&s.surplus, level), count_through(all, level));
        }
    }
    share_sums_close(&s);
}

static void the_largest_share_is_added_and_removed(void **)
{
    struct share_sums s = {};
    const struct share_parts parts = {
        .first = SHARE_MAX, .base = SHARE_MAX, .surplus = SHARE_MAX, .step = SHARE_MAX - 1};
    share_sums_change(&s, none, parts);
    assert_int_equal(share_tree_filled(&s.first, SHARE_MAX, 0), SHARE_MAX);
    assert_int_equal(share_tree_filled(&s.first, SHARE_MAX, SHARE_MAX), 0);
    assert_int_equal(share_levels_through(&s.surplus, 2 * SHARE_MAX), SHARE_MAX);
    share_sums_change(&s, parts, none);
    assert_int_equal(s.base + share_levels_through(&s.surplus, 2 * SHARE_MAX), 0);
    assert_memory_equal(&s.first, &(struct share_tree){}, sizeof s.first);
    const size_t nodes = s.surplus.count;
    share_sums_change(&s, none, (struct share_parts){.surplus = 1, .step = 1});
    assert_int_equal(s.surplus.count, nodes);
    share_sums_close(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_level_is_overestimated_by_an_eighth_at_most),
        cmocka_unit_test(only_surplus_instances_up_to_the_level_count),
        cmocka_unit_test(the_largest_share_is_added_and_removed),
    };
    return cmocka_run_group_tests_name("share_sums", tests, nullptr, nullptr);
}
