/* Answers that are larger than a message, and their pages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/base/answer_table.h"

#include <stdlib.h>
#include <string.h>

enum { ROWS = 7000, TEXT_BYTES = 1000 };

/* Rows 0 to count - 1, without every gap-th one. */
static void fill(struct table *t, unsigned count, unsigned gap)
{
    char text[TEXT_BYTES] = "";
    memset(text, 'x', sizeof text - 1);
    for (unsigned k = 0; k < count; k++) {
        if (gap == 0 || k % gap != 0) {
            row_begin(t);
            put_number(t, "number", k);
            put(t, "text", VALUE_TEXT, text);
            put_number(t, "again", k);
        }
    }
}

static uint32_t pages_of(unsigned count)
{
    struct table t = {};
    fill(&t, count, 0);
    uint32_t pages = table_pages(&t);
    assert_int_equal(t.full, pages > 0);
    arena_close(&t.arena);
    return pages;
}

static void what_fits_has_no_pages(void **)
{
    assert_int_equal(pages_of(0), 0);
    assert_int_equal(pages_of(ROWS / 2), 0);
}

static void a_row_that_stays_is_on_one_page_while_others_go(void **)
{
    enum { GAP = 7 };
    unsigned seen[ROWS] = {};
    const uint32_t pages = pages_of(ROWS);
    assert_true(pages > 1);
    for (uint32_t page = 0; page < pages; page++) {
        struct table t = {.page = page, .pages = pages};
        fill(&t, ROWS, page == 0 ? 0 : GAP);
        assert_false(t.full);
        for (size_t k = 0; k < t.count; k++) {
            assert_int_equal(t.rows[k].fields_count, 3);
            assert_string_equal(t.rows[k].fields[0].value, t.rows[k].fields[2].value);
            seen[strtoul(t.rows[k].fields[0].value, nullptr, 10)]++;
        }
        arena_close(&t.arena);
    }
    for (unsigned k = 0; k < ROWS; k++) {
        assert_in_range(seen[k], k % GAP != 0, 1);
    }
}

static void a_page_that_is_too_large_has_no_pages(void **)
{
    struct table t = {.pages = 1};
    fill(&t, ROWS, 0);
    assert_true(t.full);
    assert_int_equal(table_pages(&t), 0);
    arena_close(&t.arena);
}

static void a_page_behind_the_last_is_empty(void **)
{
    struct table t = {.page = 2, .pages = 2};
    fill(&t, 100, 0);
    assert_int_equal(t.count, 0);
    arena_close(&t.arena);
}

static void a_row_takes_any_number_of_fields(void **)
{
    static const size_t widths[] = {1, 500, 3, 81, 81, 82};
    enum { COUNT = countof(widths) };
    struct table t = {};
    for (size_t row = 0; row < COUNT; row++) {
        row_begin(&t);
        for (size_t i = 0; i < widths[row]; i++) {
            put_number(&t, "field", row * 1000 + i);
        }
    }
    assert_false(t.full);
    for (size_t row = 0; row < COUNT; row++) {
        assert_int_equal(t.rows[row].fields_count, widths[row]);
        for (size_t i = 0; i < widths[row]; i++) {
            assert_int_equal(strtoul(t.rows[row].fields[i].value, nullptr, 10), row * 1000 + i);
        }
    }
    arena_close(&t.arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_row_takes_any_number_of_fields),
        cmocka_unit_test(what_fits_has_no_pages),
        cmocka_unit_test(a_row_that_stays_is_on_one_page_while_others_go),
        cmocka_unit_test(a_page_that_is_too_large_has_no_pages),
        cmocka_unit_test(a_page_behind_the_last_is_empty),
    };
    return cmocka_run_group_tests_name("answer table", tests, nullptr, nullptr);
}
