/* When a workstation under gVisor loses a process, and when the whole sandbox. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/gvisor/memory_watch.h"

enum { MIB = 1 << 20, LIMIT = 256 * MIB, HIGH = LIMIT + 100 * MIB, ANSWER_US = 2 };

static struct memory_watch after_a_kill(void)
{
    struct memory_watch m = {.limit_bytes = LIMIT};
    assert_int_equal(memory_watch_step(&m, LIMIT + 1, 1), MEMORY_KILL_PROCESS);
    m.asked = false;
    assert_int_equal(memory_watch_step(&m, HIGH, ANSWER_US), MEMORY_WAIT);
    return m;
}

static void steps_come_sooner_near_the_limit(void **)
{
    struct memory_watch empty = {.limit_bytes = LIMIT}, full = empty;
    assert_int_equal(memory_watch_step(&empty, 0, 1), MEMORY_WAIT);
    assert_int_equal(memory_watch_step(&full, LIMIT, 1), MEMORY_WAIT);
    assert_in_range(full.next_us, 2, empty.next_us - 1);
}

static void no_process_is_killed_while_the_usage_declines(void **)
{
    struct memory_watch m = after_a_kill();
    for (uint64_t i = 1; i < 5; i++) {
        assert_int_equal(memory_watch_step(&m, HIGH - i * MIB, i * MEMORY_WATCH_SETTLE_US),
                         MEMORY_WAIT);
    }
}

static void further_growth_kills_another_process(void **)
{
    struct memory_watch m = after_a_kill();
    assert_int_equal(memory_watch_step(&m, HIGH + MEMORY_WATCH_GROWTH_BYTES - 1, 3), MEMORY_WAIT);
    assert_int_equal(memory_watch_step(&m, HIGH + MEMORY_WATCH_GROWTH_BYTES, 4),
                     MEMORY_KILL_PROCESS);
}

static void a_kill_that_frees_too_little_is_followed_by_another(void **)
{
    struct memory_watch m = after_a_kill();
    const uint64_t due_us = ANSWER_US + MEMORY_WATCH_SETTLE_US;
    assert_int_equal(memory_watch_step(&m, HIGH, due_us - 1), MEMORY_WAIT);
    assert_int_equal(memory_watch_step(&m, HIGH, due_us), MEMORY_KILL_PROCESS);
}

static void a_sandbox_that_stays_above_the_limit_is_killed(void **)
{
    const uint64_t most_us = MEMORY_WATCH_EXCESS_US_MAX;
    struct memory_watch m = after_a_kill();
    assert_int_equal(memory_watch_step(&m, LIMIT, 3), MEMORY_WAIT);
    assert_int_equal(memory_watch_step(&m, HIGH, 2 * most_us), MEMORY_KILL_PROCESS);
    assert_int_equal(memory_watch_step(&m, HIGH, 3 * most_us - 1), MEMORY_WAIT);
    assert_int_equal(memory_watch_step(&m, HIGH, 3 * most_us), MEMORY_KILL_SANDBOX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(steps_come_sooner_near_the_limit),
        cmocka_unit_test(no_process_is_killed_while_the_usage_declines),
        cmocka_unit_test(further_growth_kills_another_process),
        cmocka_unit_test(a_kill_that_frees_too_little_is_followed_by_another),
        cmocka_unit_test(a_sandbox_that_stays_above_the_limit_is_killed),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
