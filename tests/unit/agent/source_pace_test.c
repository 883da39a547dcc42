/* When a fetch leaves the agent that it takes its chunks from. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/artifact/source_pace.h"

static const struct source_second slow = {.bytes = 100, .left_bytes = 100000, .was_waiting = true};

/* Returns the number of the first second whose verdict is not SOURCE_KEEP; 0 after a minute. */
static unsigned seconds_until(struct source_pace *p, struct source_second second,
                              enum source_verdict expected)
{
    for (unsigned n = 1; n <= 60; n++) {
        const enum source_verdict verdict = source_pace_review(p, &second);
        if (verdict != SOURCE_KEEP) {
            assert_int_equal(verdict, expected);
            return n;
        }
    }
    return 0;
}

static void a_source_is_left_for_a_much_faster_scheduler(void **)
{
    struct source_pace p = {};
    assert_int_equal(seconds_until(&p, slow, SOURCE_COMPARE), SOURCE_PACE_DOUBT_S);
    assert_int_equal(source_pace_compare(&p, slow.bytes * SOURCE_PACE_FACTOR + 1), SOURCE_LEAVE);
}

static void an_accepted_pace_is_doubted_again_once_it_halves(void **)
{
    struct source_pace p = {};
    assert_int_equal(seconds_until(&p, slow, SOURCE_COMPARE), SOURCE_PACE_DOUBT_S);
    assert_int_equal(source_pace_compare(&p, slow.bytes * SOURCE_PACE_FACTOR), SOURCE_KEEP);
    assert_int_equal(seconds_until(&p, slow, SOURCE_KEEP), 0);
    struct source_second slower = slow;
    slower.bytes = slow.bytes / 2;
    assert_int_equal(seconds_until(&p, slower, SOURCE_COMPARE), SOURCE_PACE_DOUBT_S);
}

static void only_the_first_node_behind_a_slow_node_compares(void **)
{
    struct source_pace p = {};
    struct source_second second = slow;
    second.source_waits = true;
    assert_int_equal(seconds_until(&p, second, SOURCE_KEEP), 0);
}

static void a_node_that_is_slow_itself_keeps_its_source(void **)
{
    struct source_pace p = {};
    struct source_second second = slow;
    second.was_waiting = false;
    assert_int_equal(seconds_until(&p, second, SOURCE_KEEP), 0);
}

static void a_fetch_that_ends_soon_keeps_its_source(void **)
{
    struct source_pace p = {};
    struct source_second second = slow;
    second.left_bytes = slow.bytes * SOURCE_PACE_WORTH_S;
    assert_int_equal(seconds_until(&p, second, SOURCE_KEEP), 0);
}

static void a_source_that_only_says_it_waits_is_left(void **)
{
    struct source_pace p = {};
    struct source_second second = slow;
    second.bytes = 0;
    second.source_waits = true;
    assert_int_equal(seconds_until(&p, second, SOURCE_LEAVE), SOURCE_PACE_STANDSTILL_S);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_source_is_left_for_a_much_faster_scheduler),
        cmocka_unit_test(an_accepted_pace_is_doubted_again_once_it_halves),
        cmocka_unit_test(only_the_first_node_behind_a_slow_node_compares),
        cmocka_unit_test(a_node_that_is_slow_itself_keeps_its_source),
        cmocka_unit_test(a_fetch_that_ends_soon_keeps_its_source),
        cmocka_unit_test(a_source_that_only_says_it_waits_is_left),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
