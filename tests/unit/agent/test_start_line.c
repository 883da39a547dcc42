/* Who starts now, and who waits. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/core/start_line.h"

enum { PROCESSORS = 2 };

static void as_many_cold_starts_as_processors(void **)
{
    struct start_line line;
    struct start_turn turns[PROCESSORS + 1] = {{.data = nullptr}};
    start_line_init(&line, PROCESSORS);
    for (size_t i = 0; i < PROCESSORS; i++) {
        assert_true(start_line_enter(&line, &turns[i], START_COST_COLD));
    }
    assert_false(start_line_enter(&line, &turns[PROCESSORS], START_COST_COLD));
    assert_null(start_line_next(&line));
    start_line_leave(&line, &turns[0]);
    assert_ptr_equal(start_line_next(&line), &turns[PROCESSORS]);
    assert_null(start_line_next(&line));
}

static void four_times_as_many_restores(void **)
{
    struct start_line line;
    struct start_turn turns[4 * PROCESSORS + 1] = {{.data = nullptr}};
    start_line_init(&line, PROCESSORS);
    for (size_t i = 0; i < 4 * PROCESSORS; i++) {
        assert_true(start_line_enter(&line, &turns[i], START_COST_RESTORE));
    }
    assert_false(start_line_enter(&line, &turns[4 * PROCESSORS], START_COST_RESTORE));
}

/* A restore that would fit does not pass a cold start, which would wait for ever. */
static void the_others_wait_in_their_order(void **)
{
    struct start_line line;
    struct start_turn first = {.data = nullptr}, cold = first, restore = first, gone = first;
    start_line_init(&line, 1);
    assert_true(start_line_enter(&line, &first, START_COST_RESTORE));
    assert_false(start_line_enter(&line, &gone, START_COST_COLD));
    assert_false(start_line_enter(&line, &cold, START_COST_COLD));
    assert_false(start_line_enter(&line, &restore, START_COST_RESTORE));
    start_line_leave(&line, &gone);
    start_line_leave(&line, &first);
    start_line_leave(&line, &first);
    assert_ptr_equal(start_line_next(&line), &cold);
    assert_null(start_line_next(&line));
    start_line_leave(&line, &cold);
    assert_ptr_equal(start_line_next(&line), &restore);
    assert_int_equal(line.taken, START_COST_RESTORE);
}

static void a_first_start_waits_only_for_other_first_starts(void **)
{
    struct start_line line;
    struct start_turn burst[3] = {{.data = nullptr}};
    struct start_turn second = {.revision = {{2}}}, third = {.revision = {{3}}};
    start_line_init(&line, 1);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(start_line_enter(&line, &burst[i], START_COST_COLD), i == 0);
    }
    start_line_leave(&line, &burst[0]);
    assert_ptr_equal(start_line_next(&line), &burst[1]);
    assert_true(start_line_enter(&line, &second, START_COST_COLD));
    assert_false(start_line_enter(&line, &third, START_COST_COLD));
    start_line_leave(&line, &second);
    assert_ptr_equal(start_line_next(&line), &third);
    start_line_leave(&line, &burst[1]);
    assert_null(start_line_next(&line));
    start_line_leave(&line, &third);
    assert_ptr_equal(start_line_next(&line), &burst[2]);
}

static void a_machine_of_unknown_size_starts_one(void **)
{
    struct start_line line;
    struct start_turn one = {.data = nullptr};
    start_line_init(&line, 0);
    assert_true(start_line_enter(&line, &one, START_COST_COLD));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(as_many_cold_starts_as_processors),
        cmocka_unit_test(four_times_as_many_restores),
        cmocka_unit_test(the_others_wait_in_their_order),
        cmocka_unit_test(a_first_start_waits_only_for_other_first_starts),
        cmocka_unit_test(a_machine_of_unknown_size_starts_one),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
