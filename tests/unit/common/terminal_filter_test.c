/* What reaches a terminal of other people's bytes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/terminal_filter.h"

#include <string.h>

static void controls_are_replaced_wherever_a_text_is_divided(void **)
{
    static const char *const rows[][2] = {{"a\033[31m\a\b\177", "a?[31m???"},
                                          {"a\tb\r\nc\rd\r\r\n\r", "a\tb\nc?d?\n?"},
                                          {"\xc2\xa0\xc3\x9f\xe2\x80\x9b\xf0\x9f\x98\x80",
                                           "\xc2\xa0\xc3\x9f\xe2\x80\x9b\xf0\x9f\x98\x80"},
                                          {"\x9b \xc3\xa4\x9b \xff\x9b", "? \xc3\xa4? \xff?"},
                                          {"\xc2\x9b \xe2\xc2\xc2\x9b \xc2", "\xc2? \xe2?\xc2? ?"}};
    for (size_t i = 0; i < countof(rows); i++) {
        for (size_t cut = 0; cut <= strlen(rows[i][0]); cut++) {
            struct terminal_filter f = {};
            char out[2 * TERMINAL_FILTER_BYTES];
            struct bytes head = bytes_of(rows[i][0], cut);
            struct bytes tail = bytes_of(rows[i][0] + cut, strlen(rows[i][0]) - cut);
            size_t size = terminal_filter_take(&f, &head, out);
            assert_true(size == 0 || out[size - 1] != '\xc2');
            size += terminal_filter_take(&f, &tail, out + size);
            (void)snprintf(out + size, 2, "%s", terminal_filter_end(&f));
            assert_string_equal(out, rows[i][1]);
        }
    }
}

static void a_long_text_comes_in_whole_pieces(void **)
{
    char text[3 * TERMINAL_FILTER_BYTES + 1], out[TERMINAL_FILTER_BYTES];
    struct terminal_filter f = {};
    size_t done = 0;
    for (size_t i = 0; i < sizeof text; i++) {
        text[i] = i % 2 == 1 ? '\xc2' : '\xa0';
    }
    for (struct bytes rest = bytes_of(text, sizeof text); rest.size > 0;) {
        const size_t size = terminal_filter_take(&f, &rest, out);
        assert_in_range(size, 1, sizeof out);
        assert_memory_equal(out, text + done, size);
        done += size;
    }
    assert_int_equal(done, sizeof text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(controls_are_replaced_wherever_a_text_is_divided),
        cmocka_unit_test(a_long_text_comes_in_whole_pieces),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
