#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include "common/folders.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

static char top[] = "/tmp/folders-test-XXXXXX";
static char above[sizeof top + 8], below[sizeof top + 16];

static int setup(void **)
{
    if (mkdtemp(top) == nullptr) {
        return -1;
    }
    (void)snprintf(above, sizeof above, "%s/a", top);
    (void)snprintf(below, sizeof below, "%s/a/b", top);
    return 0;
}

static int empty(void **)
{
    (void)rmdir(below);
    (void)rmdir(above);
    return 0;
}

static int teardown(void **)
{
    return rmdir(top);
}

static unsigned mode_of(const char *path)
{
    struct stat st;
    assert_int_equal(stat(path, &st), 0);
    return st.st_mode & 07777;
}

/* A service's user must get to its folder, and nobody else into it. */
static void what_is_above_is_made_for_everybody(void **)
{
    mode_t before = umask(0077);
    assert_int_equal(folders_make(below, nullptr).code, STATUS_OK);
    umask(before);
    assert_int_equal(mode_of(above), 0755);
    assert_int_equal(mode_of(below), 0700);
}

static void one_that_is_there_stays_as_it_is(void **)
{
    assert_int_equal(mkdir(above, 0711), 0);
    assert_int_equal(chmod(above, 0711), 0);
    assert_int_equal(folders_make(above, nullptr).code, STATUS_OK);
    assert_int_equal(folders_make(below, nullptr).code, STATUS_OK);
    assert_int_equal(mode_of(above), 0711);
}

static void a_slash_at_the_end_changes_nothing(void **)
{
    char path[sizeof below + 2];
    (void)snprintf(path, sizeof path, "%s//", below);
    assert_int_equal(folders_make(path, nullptr).code, STATUS_OK);
    assert_int_equal(mode_of(below), 0700);
}

static void the_folder_that_cannot_be_made_is_named(void **)
{
    struct errmsg msg = {""};
    int fd = open(above, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    assert_true(fd >= 0);
    (void)close(fd);
    assert_false(status_is_ok(folders_make(below, &msg)));
    assert_non_null(strstr(msg.text, below));
    assert_int_equal(unlink(above), 0);
    assert_int_equal(folders_make("", &msg).code, STATUS_NOT_FOUND);
}

static void a_path_too_long_is_refused(void **)
{
    char path[PATH_MAX + 1];
    memset(path, 'a', sizeof path);
    path[PATH_MAX] = '\0';
    assert_int_equal(folders_make(path, nullptr).code, STATUS_LIMIT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(what_is_above_is_made_for_everybody, empty),
        cmocka_unit_test_teardown(one_that_is_there_stays_as_it_is, empty),
        cmocka_unit_test_teardown(a_slash_at_the_end_changes_nothing, empty),
        cmocka_unit_test_teardown(the_folder_that_cannot_be_made_is_named, empty),
        cmocka_unit_test(a_path_too_long_is_refused),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
