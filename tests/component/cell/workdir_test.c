/* A workstation's /app as an overlay, on filesystems with and without ID-mapped mounts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/workdir.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <errno.h>
#include <sched.h>
#include <stdio.h>
#include <sys/fsuid.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

enum { USER = 70001, TMP_BYTES = 1 << 20 };

static const uint8_t large[2 * TMP_BYTES];

static void changes_are_private_and_bounded(const char *filesystem)
{
    static struct cell_mount code = {.source = "/tmp/code", .target = "/app"};
    static struct cell_mount layer = {.source = "/tmp/layer", .target = "/app"};
    static const struct cell_spec spec = {.workstation = 1,
                                          .tmp_bytes = TMP_BYTES,
                                          .mounts = &code,
                                          .mounts_count = 1,
                                          .layers = &layer,
                                          .layers_count = 1};
    if (geteuid() != 0) {
        skip();
    }
    assert_int_equal(unshare(CLONE_NEWNS), 0);
    assert_int_equal(mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr), 0);
    assert_int_equal(mount(filesystem, "/tmp", filesystem, 0, nullptr), 0);
    assert_true(mkdir("/tmp/code", 0755) == 0 && mkdir("/tmp/code/lib", 0755) == 0 &&
                mkdir("/tmp/layer", 0755) == 0);
    assert_true(file_write_path(AT_FDCWD, "/tmp/code/lib/data", O_CREAT, 0644, bytes_of("a", 1)));
    assert_true(file_write_path(AT_FDCWD, "/tmp/layer/large", O_CREAT, 0644,
                                bytes_of(large, sizeof large)));

    struct workdir_trees trees;
    assert_int_equal(workdir_open(&spec, USER, USER, &trees), 0);
    AUTO_CLOSE int app = trees.app;
    AUTO_CLOSE int tmp = trees.tmp;
    (void)setfsuid(USER);
    assert_true(file_write_path(app, "lib/data", O_APPEND, 0, bytes_of("b", 1)));
    assert_int_equal(renameat(app, "lib", app, "old"), 0);
    assert_int_equal(renameat(app, "large", app, "old/large"), 0);
    assert_true(file_write_path(tmp, "half", O_CREAT, 0644, bytes_of(large, TMP_BYTES / 2)));
    assert_false(file_write_path(app, "half", O_CREAT, 0644, bytes_of(large, TMP_BYTES / 2)));
    assert_int_equal(errno, ENOSPC);
    (void)setfsuid(0);

    char text[8];
    assert_true(file_read_text(app, "old/data", 0, text, sizeof text));
    assert_string_equal(text, "ab");
    assert_true(file_read_text(AT_FDCWD, "/tmp/code/lib/data", 0, text, sizeof text));
    assert_string_equal(text, "a");
    assert_int_equal(umount2("/tmp", MNT_DETACH), 0);
}

static void the_user_owns_mapped_code(void **)
{
    changes_are_private_and_bounded("tmpfs");
}

static void the_user_owns_code_that_cannot_be_mapped(void **)
{
    changes_are_private_and_bounded("ramfs");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_user_owns_mapped_code),
        cmocka_unit_test(the_user_owns_code_that_cannot_be_mapped),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
