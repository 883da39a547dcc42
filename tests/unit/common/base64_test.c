#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/base64.h"

#include <string.h>

static bool decodes_to(const char *text, const char *data)
{
    uint8_t out[32];
    size_t size = 0;
    return base64_decode(bytes_of(text, strlen(text)), out, &size) &&
           bytes_equal(bytes_of(out, size), bytes_of(data, strlen(data)));
}

static void the_vectors_of_the_rfc_go_both_ways(void **)
{
    static const char *const rows[][2] = {
        {"", ""}, {"f", "Zg=="}, {"fo", "Zm8="}, {"foo", "Zm9v"}, {"foobar", "Zm9vYmFy"}};
    for (size_t i = 0; i < countof(rows); i++) {
        struct buffer text = {};
        assert_true(status_is_ok(base64_encode(bytes_of(rows[i][0], strlen(rows[i][0])), &text)));
        assert_true(
            bytes_equal(bytes_of(text.data, text.size), bytes_of(rows[i][1], strlen(rows[i][1]))));
        assert_true(decodes_to(rows[i][1], rows[i][0]));
        buffer_close(&text);
    }
}

static void other_forms_are_read_and_wrong_texts_are_not(void **)
{
    assert_true(decodes_to("-_\r\n8", "\xfb\xff"));
    assert_false(decodes_to("Zm9vY", "foo"));
    assert_false(decodes_to("Zg==Zg", "ff"));
    assert_false(decodes_to("Z g", "f"));
}

static void only_the_strict_decoder_refuses_what_may_be_cut(void **)
{
    static const char *const rows[][2] = {
        {"Zg=", "f"}, {"Zg===", "f"}, {"Zh", "f"}, {"Zm9v=", "foo"}, {"====", ""}};
    uint8_t out[32];
    size_t size;
    for (size_t i = 0; i < countof(rows); i++) {
        const struct bytes text = bytes_of(rows[i][0], strlen(rows[i][0]));
        assert_true(decodes_to(rows[i][0], rows[i][1]));
        assert_int_equal(base64_decode_strict(text, out, &size, nullptr).code, STATUS_INVALID);
    }
    assert_false(base64_decode(bytes_of("Zm9v=Zm9v\n", 10), out, &size));
}

static void the_url_form_has_no_padding(void **)
{
    static const char *const rows[][3] = {{"", "", ""},
                                          {"\xfb", "+w==", "-w"},
                                          {"\xfb\xff", "+/8=", "-_8"},
                                          {"\xfb\xff\xbf", "+/+/", "-_-_"}};
    for (size_t i = 0; i < countof(rows); i++) {
        char text[BASE64_TEXT_BYTES(3)];
        const struct bytes data = bytes_of(rows[i][0], strlen(rows[i][0]));
        assert_int_equal(base64_format(data, BASE64_STANDARD, text), strlen(rows[i][1]));
        assert_string_equal(text, rows[i][1]);
        assert_int_equal(base64_format(data, BASE64_URL, text), strlen(rows[i][2]));
        assert_string_equal(text, rows[i][2]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_vectors_of_the_rfc_go_both_ways),
        cmocka_unit_test(other_forms_are_read_and_wrong_texts_are_not),
        cmocka_unit_test(only_the_strict_decoder_refuses_what_may_be_cut),
        cmocka_unit_test(the_url_form_has_no_padding),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
