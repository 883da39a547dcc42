/* A writable root under the machine's runsc, and under a newer one if it is installed. The image is
 * a small directory, and the programs come from the host's /usr. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/component/cell/harness.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <unistd.h>

#define NEWER_RUNSC "/var/cache/skep-runsc/usr/bin/runsc"
#define AS_33 "setpriv --reuid 33 --regid 33 --clear-groups "

static const char *runsc = "/usr/bin/runsc";
static struct cell_mount mounts[3] = {{.source = "/usr", .target = "/usr"},
                                      {.source = GVISOR_RUNNERS, .target = "/opt/skep"}};

/* Runs the script in the instance's directory. */
static void on_host(const struct harness *h, const char *script)
{
    char command[4096];
    (void)snprintf(command, sizeof command, "set -e; umask 022; cd %s; %s", h->folder, script);
    FILE *f = popen(command, "we");
    assert_non_null(f);
    if (pclose(f) != 0) {
        fail_msg("%s", script);
    }
}

static void script_open(struct harness *h, const char *script)
{
    if (geteuid() != 0 || access(runsc, X_OK) != 0) {
        skip();
    }
    harness_open(h, "-exc", script);
    free(h->args[0]);
    h->args[0] = strdup("/bin/sh");
    h->program = GVISOR_PROGRAM;
    h->spec.mounts = mounts;
    h->spec.mounts_count = 2;
    h->spec.writable_root = 1;
    (void)snprintf(h->spec.runsc, sizeof h->spec.runsc, "%s", runsc);
    (void)snprintf(h->spec.platform, sizeof h->spec.platform, "ptrace");
    (void)snprintf(h->spec.root, sizeof h->spec.root, "%s/image", h->folder);
    on_host(h,
            "mkdir image outside; cd image; ln -s usr/bin usr/lib usr/lib64 .; mkdir -m 700 home;"
            "echo old >home/file; chown -R 33:33 home; mknod zero c 1 5; mknod home/zero c 1 5");
}

static void volume_add(struct harness *h)
{
    mounts[2] = (struct cell_mount){
        .target = "/data", .volume = CELL_VOLUME | CELL_VOLUME_WRITE | CELL_VOLUME_DIRECTORY};
    (void)snprintf(mounts[2].source, sizeof mounts[2].source, "%s/outside", h->folder);
    h->spec.mounts_count = 3;
}

static void expect_success(struct harness *h)
{
    harness_wait_ended(h);
    if (strcmp(h->end_event.message, "exit code 0") != 0) {
        (void)fwrite(h->log.data, 1, h->log.size, stderr);
        fail_msg("%s", h->end_event.message);
    }
}

static void script_run(struct harness *h)
{
    harness_start(h);
    expect_success(h);
}

static void an_entry_point_prepares_files_and_drops_root(void **)
{
    struct harness h;
    script_open(&h, "grep 'CapEff:.00000000000000fb' /proc/self/status; test $PWD = /new/start;"
                    "grep localhost /etc/hosts; grep hive /etc/hosts; chown 33 .;" AS_33
                    "sh -ec 'echo new >/home/file; mkfifo pipe; : >/tmp/a; : >/dev/shm/a;"
                    "test ! -w /etc; echo $((6 * 7)) dropped >/dev/stdout';"
                    "test $(stat -c %u /tmp/a) = 33");
    (void)snprintf(h.spec.workdir, sizeof h.spec.workdir, "/new/start");
    script_run(&h);
    assert_true(harness_log_has(&h, "42 dropped"));
    on_host(&h, "grep -q old image/home/file; test ! -e image/new");
    harness_close(&h);
}

static void another_user_has_its_groups_and_no_capabilities(void **)
{
    struct harness h;
    script_open(&h, "test \"$(id -u) $(id -G)\" = '33 34 35'; : >/home/a; : >/data/a; test ! -w /;"
                    "grep 'CapPrm:.0000000000000000' /proc/self/status");
    h.spec.user = 33;
    h.spec.group = 34;
    h.spec.groups[h.spec.groups_count++] = 35;
    volume_add(&h);
    on_host(&h, "chown 4321:4321 outside");
    script_run(&h);
    on_host(&h, "test $(stat -c %u:%g outside/a) = 4321:4321");
    harness_close(&h);
}

static void tmp_and_the_root_share_one_size(void **)
{
    struct harness h;
    script_open(&h,
                "dd if=/dev/zero of=/a bs=1M count=5; ! dd if=/dev/zero of=/tmp/a bs=1M count=5");
    script_run(&h);
    assert_true(harness_log_has(&h, "No space left on device"));
    harness_close(&h);
}

static void user_0_is_not_the_hosts_root_in_a_volume(void **)
{
    struct harness h;
    script_open(&h, "cd /data; : >a; : >b; : >c; chown 33 b; chown 4321 c; chmod 4755 a || :;"
                    "chmod 4750 /home/file; chmod 2750 /home; test -u /home/file; test -g /home;"
                    "! cat private");
    volume_add(&h);
    on_host(&h, "chown 4321:4321 outside; umask 077; : >outside/private");
    script_run(&h);
    on_host(&h, "cd outside; test $(stat -c %u a) = 4321; test ! -u a;"
                "test $(stat -c %u b) -gt 65535; test $(stat -c %u c) -gt 65535");
    harness_close(&h);
}

/* ramfs has no ID-mapped mounts, like NFS. */
static void a_volume_without_id_mapping_selects_user_1000(void **)
{
    struct harness h;
    script_open(&h, ": >/data/a; ! chown 0 /data/a");
    volume_add(&h);
    on_host(&h, "mount -t ramfs -o mode=777 none outside");
    script_run(&h);
    assert_true(harness_log_has(&h, "running as user and group 1000"));
    on_host(&h, "test $(stat -c %u outside/a) = 1000; umount outside");
    harness_close(&h);
}

static void links_and_devices_of_the_image_do_not_reach_the_host(void **)
{
    for (uint32_t park = 0; park < 2; park++) {
        struct harness h;
        script_open(&h, "grep hive /etc/hosts; test $(head -qc 1 /zero /home/zero | wc -c) = 0");
        h.spec.park = park;
        (void)snprintf(h.spec.workdir, sizeof h.spec.workdir, "/project/new");
        on_host(&h, "mkdir -p image$PWD/outside; for n in etc opt tmp work; do ln -s $PWD/outside "
                    "image/$n; done");
        script_run(&h);
        on_host(&h, "rmdir outside");
        harness_close(&h);
    }
}

static void a_snapshot_has_the_files_and_the_user(void **)
{
    static const char script[] =
        "echo kept >/kept; rm /home/file; echo open >/tmp/a; exec 5</tmp/a; rm /tmp/a; exec " AS_33
        "sh -exc 'echo $((6 * 7)) parked; read x <&3; grep kept /kept; grep open <&5;"
        "test ! -e /home/file; : >/home/file; test ! -w /kept'";
    struct harness h;
    char command[HARNESS_PATH_BYTES];
    script_open(&h, script);
    const struct cell_restore files = {.state_fd = memfd_create("state", 0),
                                       .memory_fd = memfd_create("memory", 0)};
    h.spec.park = 1;
    harness_start(&h);
    harness_wait_started(&h);
    harness_wait_log(&h, "42 parked\n+ read x");
    (void)snprintf(command, sizeof command, GVISOR_PROGRAM " checkpoint %u %d %d 512",
                   h.start_event.pid, files.state_fd, files.memory_fd);
    on_host(&h, command);
    harness_wait_ended(&h);
    harness_close(&h);
    for (int i = 0; i < 2; i++) {
        script_open(&h, script);
        h.spec.restore = 1;
        h.restore = &files;
        harness_start(&h);
        harness_wait_started(&h);
        assert_int_equal(send(h.channel_fd, "\n", 1, MSG_NOSIGNAL), 1);
        expect_success(&h);
        assert_true(harness_log_has(&h, "\nopen\n"));
        harness_close(&h);
    }
    (void)close(files.state_fd);
    (void)close(files.memory_fd);
}

static void the_preloaded_library_keeps_other_programs_working(void **)
{
    struct harness h;
    script_open(&h, "ls -l /home; grep -q libm.so /proc/self/maps;"
                    "LD_PRELOAD=${LD_PRELOAD#libm.so.6} ASAN_OPTIONS=detect_leaks=0 /sanitized");
    free(h.env[0]);
    h.env[0] = strdup("LD_PRELOAD=libm.so.6");
    h.spec.memory_bytes = 512 << 20;
    on_host(&h, "echo 'int main(void) {}' | gcc -fsanitize=address -xc - -o image/sanitized");
    script_run(&h);
    harness_close(&h);
}

/* Then lets the script's `read` return. */
static void oom_score_await(const struct harness *h, int score)
{
    char command[128];
    (void)snprintf(
        command, sizeof command,
        "timeout 60 sh -c 'until grep -qsx %d /proc/%u/oom_score_adj; do sleep .1; done'", score,
        h->start_event.pid);
    on_host(h, command);
    assert_int_equal(send(h->channel_fd, "\n", 1, MSG_NOSIGNAL), 1);
}

static void a_workstation_above_its_limit_is_the_first_that_the_node_kills(void **)
{
    struct harness h;
    script_open(&h, "dd if=/dev/zero bs=140M count=1 | sh -c 'read x <&3'; read x <&3");
    h.spec.workstation = 1;
    harness_start(&h);
    harness_wait_started(&h);
    oom_score_await(&h, 1000);
    oom_score_await(&h, 500);
    expect_success(&h);
    harness_close(&h);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_entry_point_prepares_files_and_drops_root),
        cmocka_unit_test(another_user_has_its_groups_and_no_capabilities),
        cmocka_unit_test(tmp_and_the_root_share_one_size),
        cmocka_unit_test(user_0_is_not_the_hosts_root_in_a_volume),
        cmocka_unit_test(a_volume_without_id_mapping_selects_user_1000),
        cmocka_unit_test(links_and_devices_of_the_image_do_not_reach_the_host),
        cmocka_unit_test(a_snapshot_has_the_files_and_the_user),
        cmocka_unit_test(the_preloaded_library_keeps_other_programs_working),
        cmocka_unit_test(a_workstation_above_its_limit_is_the_first_that_the_node_kills),
    };
    int failed = cmocka_run_group_tests_name("machine", tests, nullptr, nullptr);
    if (access(NEWER_RUNSC, X_OK) == 0) {
        runsc = NEWER_RUNSC;
        failed += cmocka_run_group_tests_name("newer", tests, nullptr, nullptr);
    }
    return failed;
}
