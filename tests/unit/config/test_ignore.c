/* Rules of .skepignore, as git reads those of .gitignore. */
#include "common/function/ignore.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

static struct ignore rules(const char *text)
{
    struct ignore i;
    assert_true(status_is_ok(ignore_open(&i, nullptr)));
    assert_true(status_is_ok(ignore_parse(&i, "", bytes_of(text, strlen(text)), nullptr)));
    return i;
}

struct row {
    const char *pattern, *path; /* a path that ends with / is a folder */
    bool out;
};

/* What `git check-ignore` says. */
static const struct row git[] = {
    {"data", "data", true},
    {"data", "a/data", true},
    {"data", "data.txt", false},
    {"/data", "a/data", false},
    {"data/", "data", false},
    {"data/", "a/data/", true},
    {"*.csv", "a/b.csv", true},
    {"*.csv", "b.csv.gz", false},
    {"a/*.csv", "a/b.csv", true},
    {"a/*.csv", "a/c/b.csv", false},
    {"a/*.csv", "x/a/b.csv", false},
    {"**/b", "b", true},
    {"**/b", "x/y/b", true},
    {"a/**", "a/x/y", true},
    {"a/**", "a/", false},
    {"a/**/b", "a/b", true},
    {"a/**/b", "a/x/y/b", true},
    {"a/**/b/**/c", "a/b/x/b/y/c", true},
    {"a/**/b", "a/x/bb", false},
    {"a/***/b", "a/x/y/b", true},
    {"a\\\\ ", "a\\", true},
    {"te?t", "test", true},
    {"te?t", "te/t", false},
    {"[a-c]x", "bx", true},
    {"[!a-c]x", "bx", false},
    {"[^a-c]x", "dx", true},
    {"[]x]", "]", true},
    {"v[[:digit:]]", "v7", true},
    {"v[[:digit:]]", "vd]", false},
    {"a/[![:upper:]_]*/b", "a/x1/b", true},
    {"a/[![:upper:]_]*/b", "a/X1/b", false},
    {"*", ".hidden", true},
    {"*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*a*b", "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa",
     false},
    {"*a*a*b", "aaaaaaaaaaaab", true},
    {"*a*a*b", "aaaaaaaaaaaac", false},
    {"\\#a", "#a", true},
    {"\\!a", "!a", true},
    {"# a", "# a", false},
    {"a  ", "a", true},
    {"a\\ ", "a ", true},
    {"a\r\n\r\nb\r", "b", true},
    {"\xef\xbb\xbf"
     "a",
     "a", true},
    {"*.log\n!keep.log", "keep.log", false},
    {"*.log\n!keep.log\nkeep*", "keep.log", true},
    {"/", "a", false},
};

static void patterns_match_as_gits(void **)
{
    for (size_t i = 0; i < countof(git); i++) {
        char path[64] = "";
        struct ignore r = rules(git[i].pattern);
        memcpy(path, git[i].path, strnlen(git[i].path, sizeof path - 1));
        bool folder = path[strlen(path) - 1] == '/';
        path[strlen(path) - folder] = '\0';
        if (ignore_has(&r, path, folder) != git[i].out) {
            fail_msg("%s and %s", git[i].pattern, git[i].path);
        }
        ignore_close(&r);
    }
}

static void what_tools_leave_behind_is_out_unless_taken_back(void **)
{
    struct ignore r = rules("");
    assert_true(ignore_has(&r, ".git", true));
    assert_true(ignore_has(&r, "sub/.venv", true));
    assert_true(ignore_has(&r, "a/b/__pycache__", true));
    assert_true(ignore_has(&r, ".skepignore", false));
    assert_false(ignore_has(&r, "node_modules", true));
    assert_false(ignore_has(&r, "main.py", false));
    assert_true(ignore_has(&r, "keys/.skepignore", false));
    ignore_close(&r);
    r = rules("!.venv/");
    assert_false(ignore_has(&r, ".venv", true));
    assert_true(ignore_has(&r, ".git", true));
    ignore_close(&r);
}

static void what_is_no_list_is_refused(void **)
{
    static char text[IGNORE_BYTES_MAX + 1];
    struct ignore r = rules("");
    struct errmsg msg = {.text = ""};
    memset(text, '\n', sizeof text);
    assert_int_equal(ignore_parse(&r, "", bytes_of(text, sizeof text), &msg).code, STATUS_LIMIT);
    for (size_t i = 0; i < 2 * (IGNORE_RULES_MAX + 1); i += 2) {
        text[i] = 'a';
    }
    assert_int_equal(ignore_parse(&r, "", bytes_of(text, sizeof text - 1), &msg).code,
                     STATUS_LIMIT);
    memset(text, 'a', sizeof text);
    assert_int_equal(ignore_parse(&r, "", bytes_of(text, IGNORE_RULE_BYTES_MAX + 1), &msg).code,
                     STATUS_LIMIT);
    assert_true(status_is_ok(ignore_parse(&r, "", bytes_of(text, IGNORE_RULE_BYTES_MAX), &msg)));
    size_t count = r.count;
    assert_int_equal(ignore_parse(&r, "keys", bytes_of("a\nb\0c", 5), &msg).code, STATUS_INVALID);
    assert_non_null(strstr(msg.text, "keys/.skepignore: "));
    assert_int_equal(r.count, count);
    ignore_close(&r);
}

static void a_line_may_end_with_cr_alone(void **)
{
    struct ignore r = rules("# keys\r*.pem\r\r\rdata/\rIcon[\r]\nThumb\r\r\n");
    assert_true(ignore_has(&r, "a.pem", false));
    assert_true(ignore_has(&r, "data", true));
    assert_true(ignore_has(&r, "Icon\r", false));
    assert_true(ignore_has(&r, "Thumb\r", false));
    assert_false(ignore_has(&r, "Thumb", false));
    ignore_close(&r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(patterns_match_as_gits),
        cmocka_unit_test(what_tools_leave_behind_is_out_unless_taken_back),
        cmocka_unit_test(what_is_no_list_is_refused),
        cmocka_unit_test(a_line_may_end_with_cr_alone),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
