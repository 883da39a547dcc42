#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/own_machine.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static const char MOUNTS[] =
    "21 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw\n"
    "30 21 0:40 / /srv/shared rw - autofs systemd-1 rw,fd=5\n"
    "31 30 0:41 / /srv/shared rw shared:9 - nfs4 box:/x rw,clientaddr=10.0.0.2,addr=10.0.0.1\n"
    "32 21 0:42 / /srv/old\\040files rw - nfs nas:/y rw,mountaddr=fd00::8,addr=fd00::9,soft\n"
    "33 21 0:43 / /srv/ceph rw - ceph 10.0.0.7:/ rw,addr=10.0.0.7\n"
    "34 31 8:2 / /srv/shared/disk rw - xfs /dev/sdb rw\n"
    "a damaged line\n"
    "35 21 - \n"
    "36 21 0:44 / /srv/cut\\0";

static void expect_source(const char *path, bool is_local, const char *nfs_server)
{
    const struct directory_source source = own_machine_source_parse(MOUNTS, path);
    assert_int_equal(source.is_local, is_local);
    assert_string_equal(source.nfs_server, nfs_server);
}

static void the_deepest_and_latest_mount_decides(void **)
{
    expect_source("/srv/backups", true, "");
    expect_source("/srv/shared", false, "10.0.0.1");
    expect_source("/srv/shared/backups", false, "10.0.0.1");
    expect_source("/srv/shared/disk/a", true, "");
    expect_source("/srv/shared2", true, "");
    expect_source("/srv/old files/a", false, "fd00::9");
    expect_source("/srv/ceph", false, "");
}

static struct directory_source source_below(const char *folder, const char *name)
{
    char path[256];
    (void)snprintf(path, sizeof path, "%s/%s", folder, name);
    return own_machine_source_follow(MOUNTS, path);
}

static void links_lead_to_the_mount_of_their_target(void **)
{
    static const char *const links[][2] = {
        {"far", "/srv/shared"}, {"near", "./none/../far/"}, {"loop", "loop"}};
    char folder[] = "/tmp/skep-links-XXXXXX";
    assert_non_null(mkdtemp(folder));
    assert_int_equal(chdir(folder), 0);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(symlink(links[i][1], links[i][0]), 0);
    }
    const struct directory_source far = source_below(folder, "far/backups"),
                                  near = source_below(folder, "/near"),
                                  disk = source_below(folder, "near/disk/"),
                                  loop = source_below(folder, "loop");
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(unlink(links[i][0]), 0);
    }
    assert_int_equal(chdir("/"), 0);
    assert_int_equal(rmdir(folder), 0);
    assert_string_equal(far.nfs_server, "10.0.0.1");
    assert_string_equal(near.nfs_server, "10.0.0.1");
    assert_true(disk.is_local);
    assert_false(loop.is_local);
}

static void the_machine_has_a_number(void **)
{
    assert_int_not_equal(own_machine_id(), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_deepest_and_latest_mount_decides),
        cmocka_unit_test(links_lead_to_the_mount_of_their_target),
        cmocka_unit_test(the_machine_has_a_number),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
