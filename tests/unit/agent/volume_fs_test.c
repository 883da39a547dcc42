/* A volume's filesystem on a small disk. Mounting needs root and a private mount namespace. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/shared_disk.h"
#include "agent/volume/directory_space.h"
#include "agent/volume/volume_fs.h"
#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

constexpr uint64_t MIB = UINT64_C(1) << 20;

static char folder[32], shared[64];
static bool may_mount;

/* Another volume serves as the node's disk. */
static struct volume_fs disk = {.home = "node", .mount = "node/mnt", .bytes = 48 * MIB};
static struct volume_fs cache = {
    .home = "node/mnt/cache", .mount = "node/mnt/cache/mnt", .bytes = 16 * MIB};

static int setup(void **)
{
    (void)snprintf(folder, sizeof folder, "/var/tmp/skep-volume-XXXXXX");
    if (mkdtemp(folder) == nullptr) {
        return 1;
    }
    (void)snprintf(shared, sizeof shared, "%s/node/mnt/shared", folder);
    return chdir(folder) != 0;
}

static int teardown(void **)
{
    return !status_is_ok(shared_disk_unmount(shared, nullptr)) ||
           !status_is_ok(volume_fs_remove(&cache, nullptr)) ||
           !status_is_ok(volume_fs_remove(&disk, nullptr)) || chdir("/") != 0 || rmdir(folder) != 0;
}

static void growth_that_does_not_fit_gives_its_blocks_back(void **)
{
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

static void a_small_scratch_disk_has_an_inode_for_each_block(void **)
{
    struct volume_fs scratch = disk;
    struct statvfs made;
    if (!may_mount) {
        skip();
    }
    scratch.scratch = true;
    assert_int_equal(volume_fs_make(&scratch, nullptr).code, STATUS_OK);
    assert_int_equal(statvfs(scratch.mount, &made), 0);
    assert_true(made.f_favail >= made.f_bavail);
}

static uint64_t free_mib(const char *path)
{
    struct statvfs st;
    assert_int_equal(statvfs(path, &st), 0);
    return st.f_bavail * st.f_frsize / MIB;
}

/* Appends until ENOSPC, and returns the file's size in MiB. No accepted write may be lost. */
static uint64_t fill(const char *path)
{
    static const char block[64 << 10] = "data";
    struct stat st;
    const int fd = open(path, O_WRONLY | O_CREAT | O_APPEND, 0600);
    for (uint64_t n = 0; n < 256 * MIB / sizeof block; n++) {
        if (!file_write(fd, bytes_of(block, sizeof block))) {
            break;
        }
    }
    assert_int_equal(errno, ENOSPC);
    assert_int_equal(fsync(fd), 0);
    assert_int_equal(fstat(fd, &st), 0);
    assert_int_equal(close(fd), 0);
    return (uint64_t)st.st_size / MIB;
}

static void a_sparse_cache_takes_what_it_holds_and_spares_the_disk(void **)
{
    struct volume_fs sparse = cache;
    if (!may_mount) {
        skip();
    }
    sparse.sparse = true;
    sparse.bytes = 1024 * MIB;
    assert_int_equal(volume_fs_make(&disk, nullptr).code, STATUS_OK);
    assert_int_equal(volume_fs_make(&sparse, nullptr).code, STATUS_OK);
    assert_in_range(volume_fs_allocated(&sparse), 1, 2 * MIB);
    volume_fs_limit(&sparse, 16 * MIB);
    assert_in_range(fill("node/mnt/cache/mnt/file"), 24, 32);
    assert_in_range(free_mib(disk.mount), 14, 17);
}

static void a_limit_reaches_neither_the_disk_below_nor_its_last_space(void **)
{
    struct volume_fs sparse = cache;
    if (!may_mount) {
        skip();
    }
    sparse.sparse = true;
    sparse.journal = true;
    sparse.bytes = 256 * MIB;
    assert_int_equal(volume_fs_make(&disk, nullptr).code, STATUS_OK);
    assert_int_equal(volume_fs_make(&sparse, nullptr).code, STATUS_OK);
    const uint64_t before_mib = free_mib(disk.mount);
    assert_int_equal(volume_fs_unmount(&sparse, nullptr).code, STATUS_OK);
    volume_fs_limit(&sparse, 32 * MIB);
    assert_in_range(free_mib(disk.mount), before_mib - 1, before_mib + 1);

    /* The file gets blocks that hold no data, as deleted files leave them without discard. */
    const int file = open("node/mnt/cache/" VOLUME_DISK, O_RDWR);
    assert_int_equal(fallocate(file, 0, 240 * MIB, 12 * MIB), 0);
    assert_int_equal(close(file), 0);
    assert_int_equal(volume_fs_mount(&sparse, nullptr).code, STATUS_OK);
    volume_fs_limit(&sparse, 16 * MIB);
    assert_in_range(free_mib(sparse.mount), 1, free_mib(disk.mount) - 15);
}

static uint64_t shared_keep(const char *cluster, uint64_t mib)
{
    const struct shared_disk_order order = {cluster, mib * MIB, 8 * MIB};
    uint64_t bound_bytes = 1;
    assert_int_equal(shared_disk_keep(shared, &order, &bound_bytes, nullptr).code, STATUS_OK);
    return bound_bytes / MIB;
}

static void shared_request(void)
{
    assert_int_equal(volume_fs_make(&disk, nullptr).code, STATUS_OK);
    assert_int_equal(mkdir(shared, 0755), 0);
    assert_true(file_write_path(AT_FDCWD, "node/mnt/shared/" SHARED_DISK_REQUEST, O_CREAT, 0644,
                                bytes_of("c-1\n", 4)));
}

static void shared_volumes_keep_their_files_and_their_bound(void **)
{
    if (!may_mount) {
        skip();
    }
    shared_request();
    assert_int_equal(shared_keep("c-other", 0), 0);
    assert_int_equal(shared_keep("c-1", 0), 11);
    assert_int_equal(fill("node/mnt/shared/file"), 10);

    /* An instance still has the first mount. */
    const int held = open("node/mnt/shared/file", O_RDONLY);
    struct stat before, after;
    assert_int_equal(shared_disk_unmount(shared, nullptr).code, STATUS_OK);
    assert_int_equal(access("node/mnt/shared/" SHARED_MARKER, F_OK), -1);
    assert_int_equal(shared_keep("c-1", 20), 20);
    assert_int_equal(access("node/mnt/shared/" SHARED_MARKER, F_OK), 0);
    assert_true(fstat(held, &before) == 0 && stat("node/mnt/shared/file", &after) == 0);
    assert_int_equal(before.st_dev, after.st_dev);
    assert_int_equal(close(held), 0);
    assert_int_equal(fill("node/mnt/shared/file"), 19);

    /* No bound lets the volumes fill the disk. */
    (void)shared_keep("c-1", 1000);
    assert_in_range(fill("node/mnt/shared/file"), 30, 39);
    assert_in_range(free_mib(disk.mount), 4, 12);
}

static void a_directory_that_others_can_write_is_never_mounted(void **)
{
    if (!may_mount) {
        skip();
    }
    shared_request();
    assert_int_equal(chmod(shared, 0777), 0);
    assert_int_equal(shared_keep("c-1", 0), 0);
    assert_int_equal(access("node/mnt/shared/" SHARED_DISK, F_OK), -1);
    assert_int_equal(access("node/mnt/shared/" SHARED_MARKER, F_OK), 0);
}

static void files_that_precede_the_filesystem_stay_in_use(void **)
{
    if (!may_mount) {
        skip();
    }
    shared_request();
    assert_int_equal(mkdir("node/mnt/shared/default.0", 0700), 0);
    assert_int_equal(shared_keep("c-1", 0), 0);
    assert_int_equal(access("node/mnt/shared/default.0", F_OK), 0);
    assert_int_equal(access("node/mnt/shared/" SHARED_MARKER, F_OK), 0);
}

static void volumes_beside_the_file_are_not_hidden(void **)
{
    const struct shared_disk_order order = {.cluster = "c-1"};
    uint64_t bound_bytes;
    if (!may_mount) {
        skip();
    }
    shared_request();
    assert_int_equal(shared_keep("c-1", 20), 20);
    assert_int_equal(shared_disk_unmount(shared, nullptr).code, STATUS_OK);
    assert_true(file_write_path(AT_FDCWD, "node/mnt/shared/" SHARED_MARKER, O_CREAT, 0644,
                                bytes_of("c-1\n", 4)));
    assert_int_equal(mkdir("node/mnt/shared/default.0", 0700), 0);
    assert_int_equal(shared_disk_keep(shared, &order, &bound_bytes, nullptr).code, STATUS_CONFLICT);
    assert_int_equal(rmdir("node/mnt/shared/default.0"), 0);
    assert_int_equal(shared_keep("c-1", 20), 20);
}

static void a_shortage_names_what_is_used_up(void **)
{
    const struct cell_directory roomy = {.total_bytes = 4000 * MIB,
                                         .bound_bytes = 1000 * MIB,
                                         .used_bytes = 940 * MIB,
                                         .free_bytes = 60 * MIB,
                                         .files = 1000,
                                         .free_files = 50};
    struct cell_directory d = roomy;
    assert_int_equal(directory_space_shortage(&d, 0), SHORTAGE_NONE);
    d.free_files = 49;
    assert_int_equal(directory_space_shortage(&d, 0), SHORTAGE_FILES);
    d.free_bytes = 49 * MIB;
    assert_int_equal(directory_space_shortage(&d, 0), SHORTAGE_BOUND);
    d.used_bytes = 500 * MIB;
    assert_int_equal(directory_space_shortage(&d, 0), SHORTAGE_DISK);
    d = roomy;
    d.bound_bytes = 0;
    d.free_bytes = 300 * MIB;
    assert_int_equal(directory_space_shortage(&d, 0), SHORTAGE_NONE);
    assert_int_equal(directory_space_shortage(&d, 301 * MIB), SHORTAGE_DISK);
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

static void a_rootless_agent_removes_deep_and_locked_trees(void **)
{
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
    may_mount = geteuid() == 0 && status_is_ok(volume_fs_able(nullptr)) &&
                unshare(CLONE_NEWNS) == 0 &&
                mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) == 0;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(growth_that_does_not_fit_gives_its_blocks_back, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_small_scratch_disk_has_an_inode_for_each_block, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_sparse_cache_takes_what_it_holds_and_spares_the_disk,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(shared_volumes_keep_their_files_and_their_bound, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_directory_that_others_can_write_is_never_mounted, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_limit_reaches_neither_the_disk_below_nor_its_last_space,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(files_that_precede_the_filesystem_stay_in_use, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(volumes_beside_the_file_are_not_hidden, setup, teardown),
        cmocka_unit_test(a_shortage_names_what_is_used_up),
        cmocka_unit_test_setup_teardown(a_rootless_agent_removes_deep_and_locked_trees, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
