#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include "common/nearest.h"

#include <cmocka.h>

#include <string.h>

static const char *of_verbs(const char *text, char out[NEAREST_BYTES_MAX + 1])
{
    static const char *const verbs[] = {"deploy", "call", "cancel", "node", "n12", "ps"};
    struct nearest n = nearest_to(text);
    for (size_t i = 0; i < countof(verbs); i++) {
        nearest_offer(&n, verbs[i]);
    }
    memcpy(out, n.name, sizeof n.name);
    return out;
}

static void one_slip_is_near(void **)
{
    char found[NEAREST_BYTES_MAX + 1];
    assert_string_equal(of_verbs("depoly", found), "deploy"); /* swapped */
    assert_string_equal(of_verbs("deply", found), "deploy");  /* left out */
    assert_string_equal(of_verbs("depploy", found), "deploy");
    assert_string_equal(of_verbs("deplay", found), "deploy");
    assert_string_equal(of_verbs("cal", found), "call");
}

static void other_words_are_not_near(void **)
{
    char found[NEAREST_BYTES_MAX + 1];
    assert_string_equal(of_verbs("fly", found), "");
    assert_string_equal(of_verbs("", found), "");
    assert_string_equal(of_verbs("n11", found), ""); /* another number is another thing */
}

static void long_names_are_near_to_none(void **)
{
    char text[NEAREST_BYTES_MAX + 3], other[NEAREST_BYTES_MAX + 2];
    memset(text, 'x', sizeof text);
    memset(other, 'x', sizeof other);
    text[NEAREST_BYTES_MAX] = '\0';
    other[NEAREST_BYTES_MAX - 1] = '\0';
    struct nearest n = nearest_to(text);
    nearest_offer(&n, other);
    assert_string_equal(n.name, other);
    other[NEAREST_BYTES_MAX - 1] = 'x';
    other[NEAREST_BYTES_MAX + 1] = '\0';
    n = nearest_to(text);
    nearest_offer(&n, other);
    assert_string_equal(n.name, "");
    text[NEAREST_BYTES_MAX] = 'x';
    text[NEAREST_BYTES_MAX + 1] = '\0';
    n = nearest_to(text);
    nearest_offer(&n, "x");
    assert_string_equal(n.name, "");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_slip_is_near),
        cmocka_unit_test(other_words_are_not_near),
        cmocka_unit_test(long_names_are_near_to_none),
    };
    return cmocka_run_group_tests_name("nearest names", tests, nullptr, nullptr);
}
