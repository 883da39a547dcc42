/* A volume's filesystem on a small disk. Mounting needs root and a private mount namespace. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/volume/volume_fs.h"

#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define MIB (UINT64_C(1) << 20)

static char folder[32];
static bool may_mount;

/* Another volume serves as the node's disk. */
static struct volume_fs disk = {.home = "node", .mount = "node/mnt", .bytes = 48 * MIB};
static struct volume_fs cache = {
    .home = "node/mnt/cache", .mount = "node/mnt/cache/mnt", .bytes = 16 * MIB};

static int setup(void **state)
{
    (void)state;
    (void)snprintf(folder, sizeof folder, "/var/tmp/skep-volume-XXXXXX");
    return mkdtemp(folder) == NULL || chdir(folder) != 0;
}

static int teardown(void **state)
{
    (void)state;
    return !status_is_ok(volume_fs_remove(&cache, NULL)) ||
           !status_is_ok(volume_fs_remove(&disk, NULL)) || chdir("/") != 0 || rmdir(folder) != 0;
}

static void growth_that_does_not_fit_gives_its_blocks_back(void **state)
{
    (void)state;
    struct errmsg msg;
    struct stat file;
    struct statvfs after;
    if (!may_mount) {
        skip();
    }
    assert_int_equal(volume_fs_make(&disk, &msg).code, STATUS_OK);
    assert_int_equal(volume_fs_make(&cache, &msg).code, STATUS_OK);
    cache.bytes = 64 * MIB;
    assert_int_equal(volume_fs_grow(&cache, &msg).code, STATUS_LIMIT);
    assert_int_equal(stat("node/mnt/cache/" VOLUME_DISK, &file), 0);
    assert_int_equal(file.st_size, 16 * MIB);
    assert_int_equal(statvfs(disk.mount, &after), 0);
    assert_true(after.f_bavail * after.f_frsize > 16 * MIB);
}

static void a_small_scratch_disk_has_an_inode_for_each_block(void **state)
{
    (void)state;
    struct volume_fs scratch = disk;
    struct statvfs made;
    if (!may_mount) {
        skip();
    }
    scratch.scratch = true;
    assert_int_equal(volume_fs_make(&scratch, NULL).code, STATUS_OK);
    assert_int_equal(statvfs(scratch.mount, &made), 0);
    assert_true(made.f_favail >= made.f_bavail);
}

/* Each level has no permissions, and the name "0", which removal also gives to what it moves. */
static bool locked_tree_make(const char *path, unsigned levels)
{
    int fd = open(path, O_RDONLY | O_DIRECTORY);
    for (unsigned i = 0; i < levels && fd >= 0; i++) {
        const int below = mkdirat(fd, "0", 0700) == 0 ? openat(fd, "0", O_RDONLY) : -1;
        if (fchmod(fd, 0) != 0 || close(fd) != 0) {
            return false;
        }
        fd = below;
    }
    return fd >= 0 && close(fd) == 0;
}

static void a_rootless_agent_removes_deep_and_locked_trees(void **state)
{
    (void)state;
    const struct volume_fs plain = {.home = "plain", .mount = "plain/mnt"};
    const uid_t self = geteuid(), user = self == 0 ? VOLUME_OWNER : self;
    struct errmsg msg = {""};
    assert_int_equal(chown(".", user, (gid_t)-1), 0);
    assert_int_equal(seteuid(user), 0);
    const bool made = status_is_ok(volume_fs_make(&plain, &msg)) &&
                      locked_tree_make("plain/mnt/" VOLUME_FILES, 1500);
    const struct status removed = volume_fs_remove(&plain, &msg);
    assert_int_equal(seteuid(self), 0);
    assert_string_equal(msg.text, "");
    assert_true(made && status_is_ok(removed));
    assert_int_equal(access(plain.home, F_OK), -1);
}

int main(void)
{
    may_mount = geteuid() == 0 && status_is_ok(volume_fs_able(NULL)) && unshare(CLONE_NEWNS) == 0 &&
                mount(NULL, "/", NULL, MS_REC | MS_SLAVE, NULL) == 0;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(growth_that_does_not_fit_gives_its_blocks_back, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_small_scratch_disk_has_an_inode_for_each_block, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_rootless_agent_removes_deep_and_locked_trees, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
