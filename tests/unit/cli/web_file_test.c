/* web.json as people save it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/common/api_token.h"

#include <string.h>
#include <uchar.h>

static void expect_read(const void *data, size_t size)
{
    struct web_file f;
    assert_true(status_is_ok(web_file_parse(bytes_of(data, size), &f, nullptr)));
    assert_string_equal(f.url, "https://a");
    assert_string_equal(f.ca, "\u00e9\U0001F600");
}

static void each_encoding_gives_the_same_fields(void **)
{
    static const char narrow[] =
        "\ufeff{\"url\": \" https://a \", \"ca\": \"\u00e9\U0001F600\"}\r\n";
    static const char16_t wide[] =
        u"\ufeff{\"url\": \"https://a\", \"ca\": \"\u00e9\U0001F600\"}\r\n";
    expect_read(narrow, sizeof narrow - 1);
    for (size_t high = 0; high < 2; high++) {
        uint8_t data[sizeof wide - 2];
        for (size_t at = 0; at < sizeof data; at += 2) {
            data[at + high] = (uint8_t)(wide[at / 2] >> 8);
            data[at + 1 - high] = (uint8_t)wide[at / 2];
        }
        expect_read(data, sizeof data);
        expect_read(data + 2, sizeof data - 2);
    }
}

static void a_refusal_names_its_cause_but_not_the_token(void **)
{
    static const char *const rows[][2] = {{"", "the file is empty"},
                                          {"\xff\xfe", "the file is empty"},
                                          {"7", "not a JSON object"},
                                          {"{\"token\":\nskep}", "not valid JSON: line 2 column 4"},
                                          {"{\xe9}", "not valid UTF-8: line 1 column 1"}};
    for (size_t i = 0; i < countof(rows); i++) {
        struct web_file f;
        struct errmsg msg = {.text = ""};
        struct status s = web_file_parse(bytes_of(rows[i][0], strlen(rows[i][0])), &f, &msg);
        assert_int_equal(s.code, STATUS_INVALID);
        assert_string_equal(msg.text, rows[i][1]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_encoding_gives_the_same_fields),
        cmocka_unit_test(a_refusal_names_its_cause_but_not_the_token),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
