/* Cells with a writable root and several users. root_guest.c has their side of each test. */
#include "agent/cell/common/id_range.h"
#include "common/config/config.h"
#include "common/file.h"
#include "common/function/package.h"
#include "common/runner/workstation.h"
#include "tests/component/cell/harness.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include <cmocka.h>

/* The working directory, with the image and the sources of mounts. */
static char top[HARNESS_PATH_BYTES];
static struct harness cell;
static struct cell_mount mounts[2];

static void directory_make(const char *path, mode_t mode, uid_t owner)
{
    assert_true(mkdir(path, mode) == 0 && chown(path, owner, owner) == 0);
}

static void file_make(const char *path, const char *text, uid_t owner)
{
    assert_true(file_write_path(AT_FDCWD, path, O_CREAT, 0644, bytes_of(text, strlen(text))));
    assert_int_equal(chown(path, owner, owner), 0);
}

static struct stat stat_of(const char *path)
{
    struct stat st;
    assert_int_equal(lstat(path, &st), 0);
    return st;
}

static int top_make(void **)
{
    const char *tmp = getenv("TMPDIR");
    (void)snprintf(top, sizeof top, "%s/skep-root-test-XXXXXX", tmp != nullptr ? tmp : "/tmp");
    assert_true(mkdtemp(top) != nullptr && chdir(top) == 0);
    (void)umask(022);
    if (geteuid() == 0) {
        directory_make("image", 0755, 0);
        directory_make("image/etc", 0755, 0);
        file_make("image/etc/motd", "image", 0);
        directory_make("image/home", 0755, 0);
        directory_make("image/home/app", 0700, 33);
        file_make("image/home/app/model", "weights", 33);
        directory_make("source", 0755, CELL_INSIDE_UID);
    }
    return 0;
}

static int top_remove(void **)
{
    return chdir("/") == 0 && status_is_ok(package_remove(top, nullptr)) ? 0 : -1;
}

static void prepare(struct harness *h, const char *action)
{
    HARNESS_NEEDS_ROOT();
    harness_open(h, action, nullptr);
    assert_int_equal(chdir(top), 0);
    mounts[0] = (struct cell_mount){.source = ROOT_GUEST, .target = "/guest"};
    h->spec.mounts = mounts;
    (void)snprintf(h->spec.root, sizeof h->spec.root, "%s/image", top);
    h->spec.writable_root = 1;
    h->spec.terminal = 1;
    h->spec.id_ranges_first = CONFIG_ID_RANGES_FIRST_DEFAULT;
    h->spec.id_ranges_count = CONFIG_ID_RANGES_COUNT_DEFAULT;
}

static void source_mount(const char *target, uint32_t volume)
{
    mounts[1] = (struct cell_mount){.volume = volume};
    (void)snprintf(mounts[1].source, sizeof mounts[1].source, "%s/source", top);
    (void)snprintf(mounts[1].target, sizeof mounts[1].target, "%s", target);
    cell.spec.mounts_count = 2;
}

static void expect_end(enum cell_end end, const char *text)
{
    harness_run(&cell);
    const struct cell_event *e = &cell.end_event;
    if (e->end != end || (end == CELL_END_EXIT && e->detail != 0) ||
        (strstr(e->message, text) == nullptr && !harness_log_has(&cell, text))) {
        fail_msg("%s %d: %s: %.*s", cell_end_name(e->end), e->detail, e->message,
                 (int)cell.log.size, cell.log.size > 0 ? (const char *)cell.log.data : "");
    }
    harness_close(&cell);
}

static void changes_stay_in_the_instance(void **)
{
    for (int i = 0; i < 2; i++) {
        prepare(&cell, "change");
        (void)snprintf(cell.spec.workdir, sizeof cell.spec.workdir, "/srv/new");
        cell.spec.walls_not_needed = i == 0 ? 0 : WALL_BIT(LANDLOCK);
        expect_end(CELL_END_EXIT, "");
    }
    assert_int_equal(stat_of("image/etc/motd").st_size, strlen("image"));
}

static void the_files_with_the_host_name_are_complete_and_writable(void **)
{
    static const char *const rows[][2] = {
        {"/etc/hosts", "access rw\n" CELL_ETC_HOSTS "127.0.0.1 hive\n"},
        {"/etc/hostname", "access rw\nhive\n"},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        prepare(&cell, "reach");
        mounts[0] = cell.mount; /* guest.c */
        cell.args[cell.spec.args_count++] = strdup(rows[i][0]);
        expect_end(CELL_END_EXIT, rows[i][1]);
    }
}

static void a_server_drops_root(void **)
{
    prepare(&cell, "drop");
    expect_end(CELL_END_EXIT, "out\nerr\n");
}

static void a_server_starts_as_its_user(void **)
{
    prepare(&cell, "user");
    cell.spec.user = 33;
    cell.spec.group = 34;
    cell.spec.groups[cell.spec.groups_count++] = 65535;
    expect_end(CELL_END_EXIT, "out\nerr\n");
}

static void the_most_layers_lie_above_the_image(void **)
{
    static struct cell_mount layers[CELL_ROOT_LAYERS_MAX];
    prepare(&cell, "layered");
    for (int i = 0; i < CELL_ROOT_LAYERS_MAX; i++) {
        (void)snprintf(layers[i].source, sizeof layers[i].source, "%s/%d", top, i);
        directory_make(layers[i].source, 0755, 0);
    }
    directory_make("1/etc", 0755, 0);
    file_make("1/etc/motd", "layer", 0);
    directory_make("2/etc", 0755, 0);
    file_make("2/etc/motd", "lower", 0);
    cell.spec.root_layers = layers;
    cell.spec.root_layers_count = CELL_ROOT_LAYERS_MAX;
    expect_end(CELL_END_EXIT, "");
}

static void links_at_mount_points_never_reach_the_host(void **)
{
    static const char *const links[] = {"image/dev", "image/proc",  "image/sys",      "image/tmp",
                                        "image/opt", "image/guest", "image/etc/hosts"};
    char bait[sizeof top + 32];
    prepare(&cell, "mounted");
    directory_make("bait", 0700, 0);
    (void)snprintf(bait, sizeof bait, "/../../..%s/bait", top);
    for (size_t i = 0; i < countof(links); i++) {
        assert_int_equal(symlink(bait, links[i]), 0);
    }
    file_make("source/f", "code", 0);
    source_mount("/opt/code", 0);
    expect_end(CELL_END_EXIT, "");
    prepare(&cell, "nothing");
    source_mount("/opt/data", CELL_VOLUME);
    expect_end(CELL_END_SETUP, "/opt/data: is behind a symbolic link");
    assert_int_equal(stat_of("bait").st_mode, S_IFDIR | 0700);
    assert_int_equal(rmdir("bait"), 0);
}

static void a_gpu_cell_gets_devices_and_package_layers(void **)
{
    static struct cell_mount device = {.source = "/dev/null", .target = "/dev/dri/card0"};
    static struct cell_mount layer = {.target = "/opt/code"};
    prepare(&cell, "gpu");
    directory_make("layer", 0755, 0);
    file_make("layer/f", "code", 0);
    (void)snprintf(layer.source, sizeof layer.source, "%s/layer", top);
    source_mount(layer.target, 0);
    cell.spec.layers = &layer;
    cell.spec.devices = &device;
    cell.spec.layers_count = cell.spec.devices_count = cell.spec.gpu = 1;
    expect_end(CELL_END_EXIT, "");
}

static void the_upper_directory_is_no_working_directory(void **)
{
    char link[32];
    prepare(&cell, "nothing");
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", CELL_UPPER_FD);
    assert_int_equal(symlink(link, "image/start"), 0);
    (void)snprintf(cell.spec.workdir, sizeof cell.spec.workdir, "/start");
    expect_end(CELL_END_SETUP, "working directory /start: No such file");
}

static void the_private_procfs_is_no_working_directory(void **)
{
    char link[32];
    prepare(&cell, "nothing");
    cell.spec.workstation = 1;
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", WORKSTATION_PROC_FD);
    assert_int_equal(symlink(link, "image/start"), 0);
    (void)snprintf(cell.spec.workdir, sizeof cell.spec.workdir, "/start");
    expect_end(CELL_END_SETUP, "working directory /start: Too many levels");
}

static void a_root_in_memory_is_bounded(void **)
{
    prepare(&cell, "fill");
    expect_end(CELL_END_EXIT, "");
    prepare(&cell, "files");
    expect_end(CELL_END_EXIT, "");
    prepare(&cell, "fill");
    cell.spec.memory_bytes = 16 << 20;
    cell.spec.tmp_bytes = 64 << 20;
    expect_end(CELL_END_OOM, "memory limit");
}

static void a_disk_holds_a_new_root_for_each_cell(void **)
{
    for (int i = 0; i < 2; i++) {
        prepare(&cell, "disk");
        (void)snprintf(cell.spec.root_disk, sizeof cell.spec.root_disk, "%s/source", top);
        expect_end(CELL_END_EXIT, "");
    }
}

static void a_volume_keeps_its_owners(void **)
{
    prepare(&cell, "store");
    source_mount("/data", CELL_VOLUME | CELL_VOLUME_WRITE);
    expect_end(CELL_END_EXIT, "");
    assert_int_equal(stat_of("source/own").st_uid, CELL_INSIDE_UID);
    assert_int_equal(stat_of("source/rows").st_uid, ID_RANGE_STORED + 999);
    for (int i = 0; i < 3; i++) {
        prepare(&cell, "load");
        cell.spec.user = cell.spec.group = i == 1 ? 999 : 0;
        cell.spec.writable_root = i != 2; /* The third is the cell of `skep volume`. */
        source_mount("/data", CELL_VOLUME);
        expect_end(CELL_END_EXIT, "");
    }
}

static void set_id_bits_are_refused_only_in_a_directory(void **)
{
    for (uint32_t writable = 0; writable < 2; writable++) {
        prepare(&cell, "set-id");
        cell.spec.writable_root = writable;
        cell.spec.id_ranges_count *= writable;
        source_mount("/data", CELL_VOLUME | CELL_VOLUME_WRITE | CELL_VOLUME_DIRECTORY);
        expect_end(CELL_END_EXIT, "");
        assert_int_equal(stat_of("source/f").st_mode, S_IFREG | 0600);
    }
}

/* Tests that run in parallel get other ranges. */
static void prepare_with_one_range(struct harness *h, const char *action)
{
    prepare(h, action);
    h->spec.id_ranges_first = 0x90000000 + (uint32_t)getpid() % 16384 * CELL_IDS;
    h->spec.id_ranges_count = 1;
    h->spec.cgroup[0] = '\0';
    h->spec.stop_ms = 1;
}

static void a_range_belongs_to_one_cell_until_it_ends(void **)
{
    static struct harness holder;
    prepare_with_one_range(&holder, "stay");
    harness_start(&holder);
    harness_wait_started(&holder);
    harness_wait_log(&holder, "staying");
    const int locks = id_range_locks_open();
    const uint32_t first = holder.spec.id_ranges_first;
    uint32_t id = 0;
    assert_int_equal(id_range_take(locks, first, 1, &id, nullptr).code, STATUS_LIMIT);
    assert_int_equal(id_range_take(locks, first + 1, 1, &id, nullptr).code, STATUS_LIMIT);
    assert_int_equal(kill(holder.process.pid, SIGTERM), 0);
    harness_wait_ended(&holder);
    harness_close(&holder);
    assert_true(status_is_ok(id_range_take(locks, first, 1, &id, nullptr)));
    prepare_with_one_range(&cell, "nothing");
    expect_end(CELL_END_SETUP, ID_RANGES_FULL);
    assert_int_equal(close(locks), 0);
}

/* A timer holds a queued signal, so root is at its limit here. */
static void queued_signals_do_not_count_against_root(void **)
{
    timer_t timer;
    struct rlimit old;
    prepare(&cell, "timer");
    assert_int_equal(timer_create(CLOCK_MONOTONIC, nullptr, &timer), 0);
    assert_int_equal(getrlimit(RLIMIT_SIGPENDING, &old), 0);
    assert_int_equal(setrlimit(RLIMIT_SIGPENDING, &(struct rlimit){1, old.rlim_max}), 0);
    expect_end(CELL_END_EXIT, "");
    assert_true(setrlimit(RLIMIT_SIGPENDING, &old) == 0 && timer_delete(timer) == 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, top_make, top_remove)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(changes_stay_in_the_instance),
        TEST(the_files_with_the_host_name_are_complete_and_writable),
        TEST(a_server_drops_root),
        TEST(a_server_starts_as_its_user),
        TEST(the_most_layers_lie_above_the_image),
        TEST(links_at_mount_points_never_reach_the_host),
        TEST(a_gpu_cell_gets_devices_and_package_layers),
        TEST(the_upper_directory_is_no_working_directory),
        TEST(the_private_procfs_is_no_working_directory),
        TEST(a_root_in_memory_is_bounded),
        TEST(a_disk_holds_a_new_root_for_each_cell),
        TEST(a_volume_keeps_its_owners),
        TEST(set_id_bits_are_refused_only_in_a_directory),
        TEST(a_range_belongs_to_one_cell_until_it_ends),
        TEST(queued_signals_do_not_count_against_root),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
