#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/percent.h"

static void escapes_of_either_case_and_plus_are_decoded_once(void **)
{
    char text[] = "a+%2b%2F%2541%00%ff";
    static const char plain[] = "a +/%41\0\xff";
    size_t size = 0;
    assert_true(percent_decode(text, &size));
    assert_int_equal(size, sizeof plain - 1);
    assert_memory_equal(text, plain, sizeof plain);
}

static void an_escape_needs_two_digits(void **)
{
    char texts[][8] = {"%", "%4", "%4g", "%g4", "%+4", "%%41"};
    for (size_t i = 0; i < countof(texts); i++) {
        size_t size;
        assert_int_equal(percent_escape_read(texts[i]), -1);
        assert_false(percent_decode(texts[i], &size));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(escapes_of_either_case_and_plus_are_decoded_once),
        cmocka_unit_test(an_escape_needs_two_digits),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
