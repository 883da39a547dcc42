/* The sums for progressive filling, against a plain count. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/placement/share_sums.h"

enum { FUNCTIONS = 200 };

static int64_t surplus_of(int k)
{
    return (int64_t)(k * 7919 % 1000) << k % 24;
}

static void a_level_is_overestimated_by_an_eighth_at_most(void **state)
{
    (void)state;
    struct share_sums s = {0};
    for (int k = 0; k < FUNCTIONS; k++) {
        share_sums_add(&s, (struct share_parts){.surplus = surplus_of(k)}, 1);
    }
    for (int own = 0; own < FUNCTIONS; own++) {
        const int64_t level = surplus_of(own * 31 % FUNCTIONS) + 1;
        int64_t exact = 0;
        for (int k = 0; k < FUNCTIONS; k++) {
            exact += k == own ? 0 : surplus_of(k) < level ? surplus_of(k) : level;
        }
        assert_in_range(share_tree_filled(&s.surplus, level, surplus_of(own)), exact,
                        exact + exact / 8);
    }
}

static void the_largest_share_is_added_and_removed(void **state)
{
    (void)state;
    struct share_sums s = {0};
    const struct share_parts parts = {.first = 1, .base = 2, .surplus = SHARE_MAX};
    share_sums_add(&s, parts, 1);
    assert_int_equal(share_tree_filled(&s.surplus, SHARE_MAX, 0), SHARE_MAX);
    assert_int_equal(share_tree_filled(&s.surplus, SHARE_MAX, SHARE_MAX), 0);
    share_sums_add(&s, parts, -1);
    assert_memory_equal(&s, &(struct share_sums){0}, sizeof s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_level_is_overestimated_by_an_eighth_at_most),
        cmocka_unit_test(the_largest_share_is_added_and_removed),
    };
    return cmocka_run_group_tests_name("share_sums", tests, NULL, NULL);
}
