/* The order of the table of skep why. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/common/cli.h"

static void the_present_cause_comes_before_details_and_past_decisions(void **)
{
    struct pair fields[] = {{.key = "times", .value = "2"},
                            {.key = "times", .value = "1"},
                            {.key = "kind", .value = "share"},
                            {.key = "kind", .value = "placement"},
                            {.key = "kind", .value = "nodes"}};
    static const size_t expected[] = {3, 4, 2, 0, 1};
    enum { COUNT = countof(expected) };
    struct record rows[COUNT];
    for (size_t i = 0; i < COUNT; i++) {
        rows[i] = (struct record){.fields = &fields[i], .fields_count = 1};
    }
    struct arena a = {};
    struct records r = {.rows = rows, .rows_count = COUNT};
    cells_order_decisions(&r, &a);
    for (size_t i = 0; i < COUNT; i++) {
        assert_ptr_equal(r.rows[i].fields, &fields[expected[i]]);
    }
    arena_close(&a);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_present_cause_comes_before_details_and_past_decisions),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
