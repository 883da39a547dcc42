/* When an instance's load counts as a surge. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/core/surge.h"

static void each_doubling_is_a_surge(void **)
{
    struct surge s = {};
    for (uint32_t running = 1; running <= 32; running++) {
        const bool is_power = running > 1 && (running & (running - 1)) == 0;
        assert_int_equal(surge_note(&s, running, 1), is_power);
    }
}

static void a_steady_load_is_no_surge_until_it_has_paused(void **)
{
    struct surge s = {};
    uint64_t now_us = 1;
    assert_true(surge_note(&s, 8, now_us));
    for (uint32_t k = 0; k < 100; k++) {
        assert_false(surge_note(&s, 1 + k % 15, now_us += SURGE_MEMORY_US / 10));
    }
    assert_false(surge_note(&s, 1, now_us += SURGE_MEMORY_US));
    assert_true(surge_note(&s, 2, now_us));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_doubling_is_a_surge),
        cmocka_unit_test(a_steady_load_is_no_surge_until_it_has_paused),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
