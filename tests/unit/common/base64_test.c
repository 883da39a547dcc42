#include <setjmp.h>
#include <stdarg.h>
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

static void the_vectors_of_the_rfc_go_both_ways(void **state)
{
    (void)state;
    static const char *const rows[][2] = {
        {"", ""}, {"f", "Zg=="}, {"fo", "Zm8="}, {"foo", "Zm9v"}, {"foobar", "Zm9vYmFy"}};
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct buffer text = {0};
        assert_true(status_is_ok(base64_encode(bytes_of(rows[i][0], strlen(rows[i][0])), &text)));
        assert_true(
            bytes_equal(bytes_of(text.data, text.size), bytes_of(rows[i][1], strlen(rows[i][1]))));
        assert_true(decodes_to(rows[i][1], rows[i][0]));
        buffer_close(&text);
    }
}

static void other_forms_are_read_and_wrong_texts_are_not(void **state)
{
    (void)state;
    assert_true(decodes_to("-_\r\n8", "\xfb\xff"));
    assert_false(decodes_to("Zm9vY", "foo"));
    assert_false(decodes_to("Zg==Zg", "ff"));
    assert_false(decodes_to("Z g", "f"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_vectors_of_the_rfc_go_both_ways),
        cmocka_unit_test(other_forms_are_read_and_wrong_texts_are_not),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
