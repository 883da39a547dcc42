#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/log_search.h"

#include <string.h>

static struct log_search search_for(const char *text)
{
    struct log_search s;
    assert_int_equal(log_search_parse(text, &s, nullptr).code, STATUS_OK);
    return s;
}

static bool matches(const char *wanted, const char *line)
{
    const struct log_search s = search_for(wanted);
    return log_search_matches(&s, bytes_of(line, strlen(line)));
}

static void the_text_is_literal_and_its_case_is_ignored(void **)
{
    assert_true(matches("error", "an ERROR: x"));
    assert_true(matches("ÜBER żółć ΣΦΆΛΜΑ Ошибка", "über ŻÓŁĆ σφάλμα оШИБКА"));
    assert_true(matches("\xff[", "\xc3\xff["));
    assert_true(matches("", ""));
    assert_false(matches("a.*c", "abc"));
    assert_false(matches("[", "{"));
    assert_false(matches("×", "÷"));
    assert_false(matches("ā", "Ă"));
    assert_false(matches("a", ""));
}

static void a_match_is_found_at_any_place(void **)
{
    static char line[9000];
    for (size_t at = 4080; at < 4300; at++) {
        memset(line, 'x', sizeof line - 1);
        memcpy(line + at, "ÄÖÜ", strlen("ÄÖÜ"));
        assert_true(matches("äöü", line));
    }
}

static void only_whole_lines_before_the_first_match_are_skipped(void **)
{
    const struct log_search s = search_for("key"), all = search_for(nullptr);
    assert_int_equal(log_search_skip(&s, bytes_of("a\nb\nc KEY\nd\n", 12)), 4);
    assert_int_equal(log_search_skip(&s, bytes_of("a\nb\nc ke", 8)), 4);
    assert_int_equal(log_search_skip(&s, bytes_of("key\nb\n", 6)), 0);
    assert_int_equal(log_search_skip(&all, bytes_of("a\nb\n", 4)), 0);
}

static void a_text_has_one_line_of_limited_length(void **)
{
    struct log_search s;
    char text[LOG_SEARCH_BYTES_MAX + 2] = "";
    memset(text, 'x', LOG_SEARCH_BYTES_MAX + 1);
    assert_int_equal(log_search_parse(text, &s, nullptr).code, STATUS_INVALID);
    assert_int_equal(log_search_parse("a\nb", &s, nullptr).code, STATUS_INVALID);
    assert_true(matches(text + 1, text));
}

static void the_last_matches_are_kept_within_both_limits(void **)
{
    struct log_matches m = {.count_max = 2, .bytes_max = 30};
    struct bytes taken;
    for (uint32_t k = 0; k < 1000; k++) {
        assert_int_equal(log_matches_add(&m, bytes_of(&k, sizeof k)).code, STATUS_OK);
    }
    assert_true(m.blobs.size < 100 && !m.cut);
    for (uint32_t k = 998; k < 1000; k++) {
        assert_true(log_matches_take(&m, &taken) && bytes_equal(taken, bytes_of(&k, sizeof k)));
    }
    assert_false(log_matches_take(&m, &taken));
    for (unsigned k = 0; k < 2; k++) {
        assert_int_equal(log_matches_add(&m, bytes_of("a long match", 12)).code, STATUS_OK);
    }
    assert_true(m.count == 1 && m.cut);
    buffer_close(&m.blobs);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_text_is_literal_and_its_case_is_ignored),
        cmocka_unit_test(a_match_is_found_at_any_place),
        cmocka_unit_test(only_whole_lines_before_the_first_match_are_skipped),
        cmocka_unit_test(a_text_has_one_line_of_limited_length),
        cmocka_unit_test(the_last_matches_are_kept_within_both_limits),
    };
    return cmocka_run_group_tests_name("log_search", tests, nullptr, nullptr);
}
