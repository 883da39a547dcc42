/* The paths that a RECORD names. */
#include "agent/snapshot/store/pip_record.h"
#include "tests/unit/config/folder.h"

#define SITE "/usr/local/lib/python3.11/dist-packages"

static void expect(const char *lines, const char *const *paths)
{
    struct bytes rest = bytes_of(lines, strlen(lines));
    char path[PATH_BYTES];
    while (pip_record_next(&rest, SITE, path, sizeof path)) {
        assert_non_null(*paths);
        assert_string_equal(path, *paths++);
    }
    assert_null(*paths);
}

static void paths_are_seen_from_the_site(void **)
{
    static const char *const paths[] = {
        SITE "/numpy/__init__.py", "/usr/local/bin/f2py", "/opt/f2py", "/bin/up", "", nullptr};
    expect("numpy/__init__.py,sha256=aGk,17\n"
           "../../../bin/f2py,,\n"
           "/opt/f2py,,\n"
           "../../../../../../../bin/up,,\n"
           ",,\n",
           paths);
}

static void quoted_paths_have_commas_quotes_and_lines(void **)
{
    static const char *const paths[] = {SITE "/a,b", SITE "/a\"b", SITE "/a\nb", SITE "/end",
                                        nullptr};
    expect("\"a,b\",,\n\"a\"\"b\",,\n\"a\nb\",,\nend", paths);
}

static void a_path_without_room_is_empty(void **)
{
    char path[8];
    struct bytes rest = bytes_of("a\nbc\n", 5);
    assert_true(pip_record_next(&rest, "/site", path, sizeof path));
    assert_string_equal(path, "/site/a");
    assert_true(pip_record_next(&rest, "/site", path, sizeof path));
    assert_string_equal(path, "");
    assert_false(pip_record_next(&rest, "/site", path, sizeof path));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(paths_are_seen_from_the_site),
        cmocka_unit_test(quoted_paths_have_commas_quotes_and_lines),
        cmocka_unit_test(a_path_without_room_is_empty),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
