/* The vault: how the host's encryption is found, and what the agent's own filesystem leaves on the
 * disk. The tests that mount need root, and run in a mount namespace with a /run of their own. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/artifact/disk_encryption.h"
#include "agent/artifact/ephemeral_fs.h"
#include "agent/artifact/vault.h"
#include "common/cleanup.h"
#include "common/folders.h"
#include "common/function/package.h"
#include "common/mem.h"

#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

enum { DISK_BYTES = 32 << 20 };

static char folder[64];
static bool may_mount;
static struct errmsg msg;

static int setup(void **)
{
    (void)snprintf(folder, sizeof folder, "/var/tmp/skep-vault-XXXXXX");
    return mkdtemp(folder) == nullptr || chdir(folder) != 0;
}

static int teardown(void **)
{
    (void)umount2("disk", MNT_DETACH);
    return !status_is_ok(vault_discard(folder, nullptr)) || chdir("/") != 0 ||
           !status_is_ok(package_remove(folder, nullptr));
}

static void put(int at, const char *path, const char *text)
{
    AUTO_CLOSE int fd = openat(at, path, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    assert_int_equal(write(fd, text, strlen(text)), strlen(text));
    assert_int_equal(syncfs(fd), 0);
}

/* A block device as sysfs shows it. uuid: of the device mapper, or NULL. */
static void device(const char *name, const char *uuid, const char *const *slaves)
{
    char path[128], target[64];
    (void)snprintf(path, sizeof path, "%s/slaves", name);
    assert_int_equal(folders_make(path, &msg).code, STATUS_OK);
    for (; slaves != nullptr && *slaves != nullptr; slaves++) {
        (void)snprintf(path, sizeof path, "%s/slaves/%s", name, *slaves);
        (void)snprintf(target, sizeof target, "../../%s", *slaves);
        assert_int_equal(symlink(target, path), 0);
    }
    if (uuid != nullptr) {
        (void)snprintf(path, sizeof path, "%s/dm", name);
        assert_int_equal(mkdir(path, 0700), 0);
        (void)snprintf(path, sizeof path, "%s/dm/uuid", name);
        put(AT_FDCWD, path, uuid);
    }
}

#define ON(...) ((const char *const[]){__VA_ARGS__, nullptr})

static void every_path_to_a_disk_must_pass_dm_crypt(void **)
{
    device("sda", nullptr, nullptr);
    device("luks", "CRYPT-LUKS2-0f3c-root\n", ON("sda"));
    device("plain", "CRYPT-PLAIN-scratch\n", ON("sda"));
    device("verity", "CRYPT-VERITY-0f3c-usr\n", ON("sda"));
    device("raid", nullptr, ON("luks", "plain"));
    device("raid/p1", nullptr, nullptr);
    put(AT_FDCWD, "raid/p1/partition", "1\n");
    device("lvm", "LVM-abc\n", ON("raid"));
    device("half", "LVM-def\n", ON("luks", "sda"));
    device("cycle", nullptr, ON("cycle"));
    for (const char *const *name = ON("luks", "plain", "raid", "raid/p1", "lvm"); *name; name++) {
        assert_true(disk_encryption_below(*name));
    }
    for (const char *const *name = ON("sda", "verity", "half", "cycle", "none"); *name; name++) {
        assert_false(disk_encryption_below(*name));
    }
}

static void small_disk(void)
{
    if (!may_mount) {
        skip();
    }
    assert_int_equal(mkdir("disk", 0700), 0);
    assert_int_equal(mount("tmpfs", "disk", "tmpfs", 0, "size=32m"), 0);
}

static void the_disk_gets_neither_content_nor_names(void **)
{
    AUTO_CLOSE int fs = -1;
    struct stat st;
    char path[32];
    small_disk();
    assert_int_equal(ephemeral_fs_make("disk", &fs, &msg).code, STATUS_OK);
    put(fs, EPHEMERAL_FS_DIRECTORY "/hidden-name", "hidden-content");
    put(fs, "visible-name", "visible-content");
    assert_int_equal(fstat(fs, &st), 0);
    (void)snprintf(path, sizeof path, "/dev/loop%u", minor(st.st_dev));
    AUTO_CLOSE int loop = open(path, O_RDONLY | O_CLOEXEC);
    uint8_t *raw = mem_must(mem_alloc(DISK_BYTES));
    assert_int_equal(read(loop, raw, DISK_BYTES), DISK_BYTES);
    assert_non_null(memmem(raw, DISK_BYTES, "visible-name", 12));
    assert_non_null(memmem(raw, DISK_BYTES, "visible-content", 15));
    assert_null(memmem(raw, DISK_BYTES, "hidden-", 7));
    mem_free(raw);
}

static void the_space_is_that_of_the_disk(void **)
{
    small_disk();
    assert_int_equal(ephemeral_fs_room("disk", 1, &msg).code, STATUS_LIMIT);
    assert_int_equal(mount(nullptr, "disk", nullptr, MS_REMOUNT, "size=128m"), 0);
    assert_int_equal(ephemeral_fs_room("disk", 64 << 20, &msg).code, STATUS_OK);
    assert_int_equal(ephemeral_fs_room("disk", (64 << 20) + 1, &msg).code, STATUS_LIMIT);
}

static void the_mount_outlives_the_agent_until_it_is_discarded(void **)
{
    struct vault v, inner;
    if (!may_mount || disk_encryption_of(folder) != nullptr) {
        skip();
    }
    vault_init(&v, folder, false);
    assert_string_equal(v.why.text, "");
    assert_string_equal(vault_directory(&v), folder);
    vault_mount(&v);
    vault_close(&v);
    vault_init(&v, folder, false);
    assert_true(v.mounted);
    vault_init(&inner, vault_directory(&v), false);
    assert_string_equal(inner.host_method, "fscrypt");
    assert_int_equal(vault_discard(folder, &msg).code, STATUS_OK);
    assert_int_equal(access(v.path, F_OK), -1);
    vault_init(&v, folder, true);
    vault_mount(&v);
    assert_string_equal(v.host_method, "stated");
    assert_string_equal(vault_directory(&v), folder);
}

static void a_failure_leaves_the_data_directory_and_a_reason(void **)
{
    struct vault v;
    vault_init(&v, "missing", false);
    vault_mount(&v);
    assert_string_equal(vault_directory(&v), "missing");
    assert_string_not_equal(v.why.text, "");
}

int main(void)
{
    may_mount = geteuid() == 0 && access("/dev/loop-control", W_OK) == 0 &&
                unshare(CLONE_NEWNS) == 0 &&
                mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) == 0 &&
                mount("tmpfs", "/run", "tmpfs", 0, nullptr) == 0;
#define T(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
    const struct CMUnitTest tests[] = {
        T(every_path_to_a_disk_must_pass_dm_crypt),
        T(the_disk_gets_neither_content_nor_names),
        T(the_space_is_that_of_the_disk),
        T(the_mount_outlives_the_agent_until_it_is_discarded),
        T(a_failure_leaves_the_data_directory_and_a_reason),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
