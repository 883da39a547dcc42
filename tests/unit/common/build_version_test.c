#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/build_version.h"

#include <string.h>

static void a_claimed_version_ends_at_the_first_foreign_byte(void **)
{
    char out[BUILD_VERSION_BYTES];
    build_version_copy(out, "0.1.0+20260131.142830.6e4ee0c2");
    assert_string_equal(out, "0.1.0+20260131.142830.6e4ee0c2");
    build_version_copy(out, "0.1,w2=9");
    assert_string_equal(out, "0.1");
    build_version_copy(out, "\xc3\xa9");
    assert_string_equal(out, "");
}

static void a_long_version_is_cut(void **)
{
    char out[BUILD_VERSION_BYTES], claimed[BUILD_VERSION_BYTES + 1] = "";
    memset(claimed, '1', BUILD_VERSION_BYTES);
    build_version_copy(out, claimed);
    assert_string_equal(out, claimed + 1);
}

static void the_release_is_the_part_before_the_commit(void **)
{
    char out[BUILD_VERSION_BYTES];
    build_version_release(out, "0.1.0+20260131.142830.6e4ee0c2");
    assert_string_equal(out, "0.1.0");
    build_version_release(out, "0.2");
    assert_string_equal(out, "0.2");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_claimed_version_ends_at_the_first_foreign_byte),
        cmocka_unit_test(a_long_version_is_cut),
        cmocka_unit_test(the_release_is_the_part_before_the_commit),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
