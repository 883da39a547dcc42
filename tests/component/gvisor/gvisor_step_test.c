/* Stacks of images and the root of a build step, in a cell and under gVisor. The images are small
 * directories, and the programs come from the host's /usr. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/common/secret_set.h"
#include "common/config/config.h"
#include "common/runner/step_sandbox.h"
#include "tests/component/cell/harness.h"

#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

#define FAILS "fails() { if (eval \"$1\"); then exit 9; fi; };"
#define LAYER "$(cd disk/*/upper; find . -mindepth 1 -printf '%P:%m\\n' | LC_ALL=C sort | xargs)"

static const char *runsc = "";
static struct harness h;
static struct cell_mount layer, steps[16];
static struct cell_mount mounts[] = {{.source = "/usr", .target = "/usr"},
                                     {.source = GVISOR_RUNNERS}};

static void on_host(const char *script)
{
    char command[4096];
    (void)snprintf(command, sizeof command, "set -e; umask 022; cd %s; %s", h.folder, script);
    FILE *f = popen(command, "we");
    if (f == nullptr || pclose(f) != 0) {
        fail_msg("%s", script);
    }
}

static const char *host_path(const char *name)
{
    static char path[HARNESS_PATH_BYTES + 64];
    (void)snprintf(path, sizeof path, "%s/%s", h.folder, name);
    return path;
}

#define TEXT_SET(to, text) (void)snprintf(to, sizeof(to), "%s", text)

/* The layer deletes /etc/gone, and renames /old to /new. */
static void stack_open(const char *script)
{
    if (geteuid() != 0 || (runsc[0] != '\0' && access(runsc, X_OK) != 0)) {
        skip();
    }
    harness_open(&h, "-exc", script);
    free(h.args[0]);
    h.args[0] = strdup("/bin/sh");
    h.program = runsc[0] != '\0' ? GVISOR_PROGRAM : h.program;
    h.spec.mounts = mounts;
    h.spec.mounts_count = 2;
    h.spec.root_layers = &layer;
    h.spec.root_layers_count = 1;
    TEXT_SET(mounts[1].target, "/opt/skep");
    TEXT_SET(h.spec.runsc, runsc);
    TEXT_SET(h.spec.platform, "ptrace");
    TEXT_SET(h.spec.root, host_path("base"));
    TEXT_SET(layer.source, host_path("layer"));
    on_host("mkdir -p base/etc base/old layer/etc layer/new disk cache; chown 1000:1000 cache;"
            "mknod layer/etc/gone c 0 0; mknod layer/old c 0 0; echo top >layer/etc/motd; cd base;"
            "ln -s usr/bin usr/lib usr/lib64 .; mkdir -m 710 home; ln -s /home link; ln -s / self;"
            "echo base | tee etc/motd etc/gone etc/hostname >old/file");
    assert_int_equal(setxattr(host_path("layer/new"), "trusted.overlay.redirect", "/old", 4, 0), 0);
}

static void step_open(const char *script)
{
    stack_open(script);
    h.spec.writable_root = h.spec.build_step = 1;
    h.spec.id_ranges_first = CONFIG_ID_RANGES_FIRST_DEFAULT;
    h.spec.id_ranges_count = CONFIG_ID_RANGES_COUNT_DEFAULT;
    h.spec.step_mounts = steps;
    TEXT_SET(h.spec.root_disk, host_path("disk"));
    TEXT_SET(mounts[1].target, STEP_RUNNERS_FOLDER);
}

static void mount_add(enum cell_step_kind kind, const char *source, const char *target)
{
    if (kind == CELL_STEP_IMAGE || kind == CELL_STEP_COPY) {
        mount_add(CELL_STEP_LOWER, layer.source, "");
        mount_add(CELL_STEP_LOWER, h.spec.root, "");
    }
    struct cell_mount *m = &steps[h.spec.step_mounts_count++];
    m->step = (struct cell_step){(uint16_t)kind, 0750, 33, 34};
    TEXT_SET(m->source, source);
    TEXT_SET(m->target, target);
}

static void expect_end(const char *message, const char *check)
{
    harness_start(&h);
    harness_wait_ended(&h);
    if (strstr(h.end_event.message, message) == nullptr) {
        (void)fwrite(h.log.data, 1, h.log.size, stderr);
        fail_msg("%s", h.end_event.message);
    }
    on_host(check);
    harness_close(&h);
}

static void a_read_only_root_shows_the_whole_stack(void **)
{
    stack_open(FAILS "grep top /etc/motd; grep base /new/file; test ! -e /etc/gone; test ! -e /old;"
                     "fails ': >/new/file'");
    expect_end("exit code 0", "grep -q base base/etc/motd");
}

static void a_layer_gets_only_what_the_step_wrote(void **)
{
    struct secret_set set = {};
    int secrets;
    step_open(FAILS
              "grep localhost /etc/hosts; grep hive /etc/hostname; echo x >>/etc/hosts;"
              "grep base /src/file; fails ': >/src/new'; grep top /tmp/a/motd; : >/tmp/a/motd;"
              ": >/src/out/a; : >/home/.cache/kept; test $(cat /home/.cache/key) = $KEY;"
              "fails ': >/home/.cache/key'; test ! -e /run; test ! -e /scratch;"
              "test $(stat -c %a:%u:%g /home/.cache /home/.cache/key /src/out | uniq) = 750:33:34;"
              ": >/home/own");
    mount_add(CELL_STEP_FILE, "", "/etc/hosts");
    mount_add(CELL_STEP_FILE, "", "/etc/hostname");
    mount_add(CELL_STEP_CACHE, host_path("cache/pip"), "/link/.cache");
    mount_add(CELL_STEP_SECRET, "key", "/link/.cache/key");
    mount_add(CELL_STEP_SECRET, "key", "KEY");
    mount_add(CELL_STEP_IMAGE, "/../self/new", "/src");
    mount_add(CELL_STEP_DIRECTORY, "", "/src/out");
    mount_add(CELL_STEP_COPY, "etc/motd", "/tmp/a/motd");
    assert_true(status_is_ok(secret_set_add(&set, bytes_of("key", 3), bytes_of("", 0),
                                            bytes_of("hunter2", 7), nullptr)));
    assert_true(status_is_ok(secret_set_memory(&set, &secrets, nullptr)));
    h.secrets_fd = &secrets;
    h.spec.secrets_follow = 1;
    expect_end("exit code 0",
               "test \"" LAYER "\" = 'home/own:644 home:710'; test -e cache/pip/kept;"
               "grep -q top layer/etc/motd; ! grep -r hunter2 disk cache");
    assert_int_equal(close(secrets), 0);
}

static void a_step_locks_its_cache_until_it_ends(void **)
{
    step_open(": >/a/file; test -e /b/file; trap exit TERM; echo ready; sleep 100 & wait");
    mount_add(CELL_STEP_CACHE, host_path("cache/apt"), "/a");
    mount_add(CELL_STEP_CACHE, host_path("cache/apt"), "/b");
    harness_start(&h);
    harness_wait_log(&h, "ready");
    const int lock = open(host_path("cache/.apt"), O_RDWR | O_CLOEXEC);
    const bool was_free = lockf(lock, F_TLOCK, 0) == 0;
    assert_int_equal(kill(h.process.pid, SIGTERM), 0);
    harness_wait_ended(&h);
    harness_close(&h);
    assert_false(was_free);
    assert_int_equal(lockf(lock, F_LOCK, 0), 0);
    assert_int_equal(close(lock), 0);
}

static void a_cache_in_use_is_replaced_by_an_empty_directory(void **)
{
    step_open("test ! -e /a/old; : >/a/new; test $(stat -c %a:%u:%g /a) = 750:33:34");
    mount_add(CELL_STEP_CACHE, host_path("cache/apt"), "/a");
    on_host("mkdir cache/apt; : >cache/apt/old; : >cache/.apt");
    const int lock = open(host_path("cache/.apt"), O_RDWR | O_CLOEXEC);
    assert_int_equal(lockf(lock, F_TLOCK, 0), 0);
    expect_end("exit code 0", "test $(ls cache/apt) = old; test -z \"" LAYER "\"");
    assert_int_equal(close(lock), 0);
}

static void a_step_without_mounts_sees_the_files_of_its_image(void **)
{
    step_open("grep base /etc/hostname; test ! -e /etc/hosts; mkdir /tmp /opt /app");
    expect_end("exit code 0", "test \"" LAYER "\" = 'app:755 opt:755 tmp:755'");
}

static void a_step_may_have_no_image(void **)
{
    step_open("");
    h.spec.root[0] = '\0';
    h.spec.root_layers_count = 0;
    h.spec.args_count = 1;
    free(h.args[0]);
    h.args[0] = strdup(STEP_RUNNERS_FOLDER "/skep-gvisor-launcher");
    expect_end("exit code 0", "test -z \"" LAYER "\"");
}

static void a_mount_that_cannot_work_is_named(void **)
{
    static const char *const rows[][3] = {
        {"/etc/gone", "/a", "mount /a: its source /etc/gone does not exist"},
        {"/etc", "/self", "mount /self: it would cover /"},
        {"/etc", "/self/dev", "mount /self/dev: it would cover /dev"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        step_open("true");
        mount_add(CELL_STEP_IMAGE, rows[i][0], rows[i][1]);
        expect_end(rows[i][2], "true");
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_read_only_root_shows_the_whole_stack),
        cmocka_unit_test(a_layer_gets_only_what_the_step_wrote),
        cmocka_unit_test(a_step_locks_its_cache_until_it_ends),
        cmocka_unit_test(a_step_without_mounts_sees_the_files_of_its_image),
        cmocka_unit_test(a_step_may_have_no_image),
        cmocka_unit_test(a_mount_that_cannot_work_is_named),
    };
    const struct CMUnitTest slow[] = {
        cmocka_unit_test(a_cache_in_use_is_replaced_by_an_empty_directory),
    };
    int failed = cmocka_run_group_tests_name("cell", tests, nullptr, nullptr);
    failed += cmocka_run_group_tests_name("cell only", slow, nullptr, nullptr);
    runsc = "/usr/bin/runsc";
    return failed + cmocka_run_group_tests_name("gvisor", tests, nullptr, nullptr);
}
