/* The small texts of the kernel and of cell.pid: mount tables, flat keyed files, stat lines. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/common/cell_client.h"
#include "agent/cell/common/cell_oom.h"
#include "agent/cell/common/cell_usage.h"
#include "agent/cell/common/cgroup.h"
#include "common/process_stat.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static const char v1_text[] =
    "26 1 254:0 / / rw,relatime - ext4 /dev/vda rw\n"
    "30 22 0:27 / /sys/fs/cgroup rw,relatime - tmpfs tmpfs rw,mode=755\n"
    "31 30 0:28 / /sys/fs/cgroup/cpu,cpuacct rw shared:9 - cgroup cgroup rw,cpu,cpuacct\n"
    "34 30 0:31 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory\n"
    "38 30 0:35 / /sys/fs/cgroup/pids rw,relatime - cgroup cgroup rw,pids\n"
    "39 30 0:36 / /sys/fs/cgroup/systemd rw,relatime - cgroup cgroup rw,name=systemd\n";

static void v1_mounts_are_found(void **)
{
    struct cgroup_mounts m;
    cgroup_mounts_parse(v1_text, &m);
    assert_string_equal(m.of[CGROUP_MEMORY].path, "/sys/fs/cgroup/memory");
    assert_string_equal(m.of[CGROUP_CPU].path, "/sys/fs/cgroup/cpu,cpuacct");
    assert_string_equal(m.of[CGROUP_CPUACCT].path, "/sys/fs/cgroup/cpu,cpuacct");
    assert_string_equal(m.of[CGROUP_PIDS].path, "/sys/fs/cgroup/pids");
    assert_string_equal(m.v2, "");
    assert_false(m.of[CGROUP_MEMORY].v2);
}

static void v2_has_what_its_root_names(void **)
{
    struct cgroup_mounts m;
    cgroup_mounts_parse("31 22 0:28 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw,nsdelegate\n", &m);
    assert_string_equal(m.v2, "/sys/fs/cgroup");
    assert_string_equal(m.of[CGROUP_MEMORY].path, "");
    cgroup_mounts_add_v2(&m, "cpuset cpu io memory pids\n");
    assert_string_equal(m.of[CGROUP_MEMORY].path, "/sys/fs/cgroup");
    assert_true(m.of[CGROUP_MEMORY].v2);
    assert_true(m.of[CGROUP_CPU].v2);
    assert_true(m.of[CGROUP_PIDS].v2);
    assert_string_equal(m.of[CGROUP_CPUACCT].path, "");
}

static void in_a_hybrid_v1_comes_first(void **)
{
    char text[2048];
    struct cgroup_mounts m;
    (void)snprintf(text, sizeof text, "%s40 30 0:37 / /sys/fs/cgroup/unified rw - cgroup2 x rw\n",
                   v1_text);
    cgroup_mounts_parse(text, &m);
    cgroup_mounts_add_v2(&m, "memory hugetlb\n");
    assert_string_equal(m.of[CGROUP_MEMORY].path, "/sys/fs/cgroup/memory");
    assert_false(m.of[CGROUP_MEMORY].v2);
    assert_string_equal(m.v2, "/sys/fs/cgroup/unified");
}

static void the_own_group_is_the_one_above_init(void **)
{
    char out[CGROUP_MOUNT_BYTES_MAX];
    assert_true(cgroup_own_parse("0::/user.slice/run-1.scope\n", "/sys/fs/cgroup", out));
    assert_string_equal(out, "/sys/fs/cgroup/user.slice/run-1.scope");
    assert_true(cgroup_own_parse("4:memory:/x\n0::/run-1.scope/init\n", "/c", out));
    assert_string_equal(out, "/c/run-1.scope");
    assert_true(cgroup_own_parse("0::/init", "/c", out));
    assert_string_equal(out, "/c");
    assert_true(cgroup_own_parse("0::/my-init\n", "/c", out));
    assert_string_equal(out, "/c/my-init");
}

static void an_own_group_that_is_not_told_or_too_long_is_none(void **)
{
    char out[CGROUP_MOUNT_BYTES_MAX];
    char text[CGROUP_MOUNT_BYTES_MAX + 8];
    assert_false(cgroup_own_parse("", "/c", out));
    assert_false(cgroup_own_parse("10::/x\n4:memory:/x\n", "/c", out));
    (void)snprintf(text, sizeof text, "0::/%0*d", CGROUP_MOUNT_BYTES_MAX - 4, 0);
    assert_true(cgroup_own_parse(text, "/c", out));
    (void)snprintf(text, sizeof text, "0::/%0*d", CGROUP_MOUNT_BYTES_MAX - 3, 0);
    assert_false(cgroup_own_parse(text, "/c", out));
}

static void functions_go_to_the_sibling_only_if_the_unit_asks(void **)
{
    static const char *const names[] = {"skep-agent.service", "skep-instances.service",
                                        "skep-agent.service/instances-apart"};
    char top[] = "/tmp/skep-cgroup.XXXXXX", paths[3][CGROUP_MOUNT_BYTES_MAX];
    char group[CGROUP_MOUNT_BYTES_MAX];
    assert_non_null(mkdtemp(top));
    for (size_t i = 0; i < 3; i++) {
        (void)snprintf(paths[i], sizeof paths[i], "%s/%s", top, names[i]);
        assert_int_equal(mkdir(paths[i], 0700), 0);
        memcpy(group, paths[0], sizeof group);
        cgroup_follow_apart(group);
        assert_string_equal(group, paths[i == 2 ? 1 : 0]);
    }
    for (size_t i = 3; i-- > 0;) {
        assert_int_equal(rmdir(paths[i]), 0);
    }
    assert_int_equal(rmdir(top), 0);
}

static void escaped_mount_points_are_read(void **)
{
    struct cgroup_mounts m;
    cgroup_mounts_parse("1 2 0:1 / /a\\040b\\134c rw - cgroup cgroup rw,pids\n", &m);
    assert_string_equal(m.of[CGROUP_PIDS].path, "/a b\\c");
}

static void odd_mount_lines_are_skipped(void **)
{
    struct cgroup_mounts m;
    cgroup_mounts_parse("\n - \nx - cgroup\n1 2 - cgroup cgroup rw,memory\n"
                        "1 2 0:1 / /m rw - cgroup cgroup rw,memory2,xpids\nno newline",
                        &m);
    for (size_t i = 0; i < CGROUP_CONTROLLERS_COUNT_; i++) {
        assert_string_equal(m.of[i].path, "");
    }
}

static void keyed_values_are_found_by_whole_key(void **)
{
    uint64_t value = 7;
    const char *text = "low 0\nhigh 0\nmax 12\noom 2\noom_kill 18446744073709551615\nbad x\n";
    assert_true(cell_usage_find(text, "max", &value));
    assert_int_equal(value, 12);
    assert_true(cell_usage_find(text, "oom_kill", &value));
    assert_true(value == UINT64_MAX);
    assert_false(cell_usage_find(text, "oo", &value));
    assert_false(cell_usage_find(text, "bad", &value));
    assert_false(cell_usage_find("", "max", &value));
    assert_true(cell_usage_find("max 3", "max", &value));
    assert_int_equal(value, 3);
}

static void write_file(const char *folder, const char *file, const char *text)
{
    char path[256];
    (void)snprintf(path, sizeof path, "%s/%s", folder, file);
    FILE *f = fopen(path, "we");
    assert_non_null(f);
    assert_true(fputs(text, f) >= 0);
    assert_int_equal(fclose(f), 0);
}

static void usage_is_read_from_v2_files(void **)
{
    char folder[] = "/tmp/skep-usage-XXXXXX";
    assert_non_null(mkdtemp(folder));
    struct cgroup_mounts m = {};
    (void)snprintf(m.v2, sizeof m.v2, "/tmp");
    cgroup_mounts_add_v2(&m, "cpu memory pids");
    const char *path = folder + strlen("/tmp/");
    struct cell_usage usage;
    struct errmsg msg = {""};
    write_file(folder, "memory.current", "1048576\n");
    write_file(folder, "cpu.stat", "usage_usec 777\nuser_usec 700\nthrottled_usec 55\n");
    write_file(folder, "memory.stat", "anon 300\nfile 5000\nshmem 20\n");
    write_file(folder, "pids.current", "3\n");
    assert_true(status_is_ok(cell_usage_read(&m, path, &usage, &msg)));
    assert_int_equal(usage.memory_bytes, 1048576);
    assert_int_equal(usage.memory_peak_bytes, 0);
    assert_int_equal(usage.cpu_usage_us, 777);
    assert_int_equal(usage.throttled_us, 55);
    assert_int_equal(cell_usage_own_memory(&m, path, 0), 320);
    assert_true(cell_usage_own_memory(&m, "", getpid()) > 0);
    assert_int_equal(usage.pids, 2);
    write_file(folder, "memory.peak", "2097152\n");
    assert_true(status_is_ok(cell_usage_read(&m, path, &usage, &msg)));
    assert_int_equal(usage.memory_peak_bytes, 2097152);
    size_t reads_left = 5;
    write_file(folder, "cgroup.threads", ".\nended\n.\n");
    write_file(folder, "schedstat", "9000 4000 7\n");
    assert_int_equal(cell_usage_cpu_wait_us(&m, path, folder, &reads_left), 8);
    assert_int_equal(cell_usage_cpu_wait_us(&m, path, folder, &reads_left), 0);
    static const char *const files[] = {"memory.current", "memory.peak", "cpu.stat",
                                        "pids.current",   "memory.stat", "cgroup.threads",
                                        "schedstat"};
    for (size_t i = 0; i < countof(files); i++) {
        char file[256];
        (void)snprintf(file, sizeof file, "%s/%s", folder, files[i]);
        assert_int_equal(unlink(file), 0);
    }
    assert_int_equal(rmdir(folder), 0);
    assert_int_equal(cell_usage_read(&m, path, &usage, &msg).code, STATUS_NOT_FOUND);
}

static void a_full_page_cache_does_not_explain_a_kill_in_v2(void **)
{
    static struct cell_spec spec = {.memory_bytes = 8 << 20};
    static struct cgroup g = {.count = 1, .limits.memory_bytes = 8 << 20};
    char folder[] = "/tmp/skep-oom-XXXXXX", text[CELL_MESSAGE_BYTES_MAX];
    struct cgroup_counters counters;
    assert_non_null(mkdtemp(folder));
    const int fd = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    g.places[0] = (struct cgroup_place){.fd = fd, .v2 = true, .controllers = 1U << CGROUP_MEMORY};
    write_file(folder, "memory.peak", "8388608\n");
    write_file(folder, "memory.events", "max 90\noom 0\noom_kill 1\n");
    cgroup_count(&g, &counters);
    cell_oom_explain(&spec, &counters, text);
    assert_non_null(strstr(text, CELL_OOM_OF_NODE));
    write_file(folder, "memory.events", "max 90\noom 1\noom_kill 1\n");
    cgroup_count(&g, &counters);
    cell_oom_explain(&spec, &counters, text);
    assert_string_equal(text, "memory limit of 8 MiB reached");
    assert_int_equal(unlinkat(fd, "memory.peak", 0), 0);
    assert_int_equal(unlinkat(fd, "memory.events", 0), 0);
    (void)close(fd);
    assert_int_equal(rmdir(folder), 0);
}

static void a_group_without_its_controllers_is_refused(void **)
{
    static struct cgroup g;
    struct cgroup_mounts m = {};
    struct errmsg msg = {""};
    assert_int_equal(cgroup_open(&g, &m, "x", &msg).code, STATUS_UNSUPPORTED);
    assert_string_equal(msg.text, "cgroup controller memory is not mounted");
    assert_int_equal(g.count, 0);
}

static void a_start_time_is_found_behind_any_name(void **)
{
    uint64_t ticks = 0;
    const char *tail = " S 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 4711 20 21\n";
    char text[256];
    (void)snprintf(text, sizeof text, "5 (a) b) (c%s", "");
    assert_int_equal(process_start_time_parse(text, &ticks).code, STATUS_INVALID);
    (void)snprintf(text, sizeof text, "5 (a) b) (c)%s", tail);
    assert_true(status_is_ok(process_start_time_parse(text, &ticks)));
    assert_int_equal(ticks, 4711);
    (void)snprintf(text, sizeof text, "5 (x) Z%s", tail + 2);
    assert_int_equal(process_start_time_parse(text, &ticks).code, STATUS_NOT_FOUND);
    assert_int_equal(process_start_time_parse("5 (x) S 1 2", &ticks).code, STATUS_INVALID);
    assert_int_equal(process_start_time_parse("", &ticks).code, STATUS_INVALID);
    assert_true(status_is_ok(process_start_time(getpid(), &ticks)));
}

static void cell_pid_texts_are_strict(void **)
{
    static const char *const wrong[] = {"",
                                        "12",
                                        "12 ",
                                        " 12 5",
                                        "-1 5",
                                        "0 5",
                                        "12 5x",
                                        "12 5 6",
                                        "x 5",
                                        "12 -5",
                                        "12 5\n\n",
                                        "99999999999 5",
                                        "12 99999999999999999999"};
    struct cell_pid pid;
    struct errmsg msg = {""};
    for (size_t i = 0; i < countof(wrong); i++) {
        struct bytes text = bytes_of(wrong[i], strlen(wrong[i]));
        if (status_is_ok(cell_pid_decode(text, &pid, &msg))) {
            fail_msg("\"%s\" was taken", wrong[i]);
        }
    }
    assert_true(status_is_ok(cell_pid_decode(bytes_of("12 5\n", 5), &pid, &msg)));
    assert_int_equal(pid.pid, 12);
    assert_int_equal(pid.start_time, 5);
}

static void a_reused_pid_is_not_mistaken(void **)
{
    struct cell_pid me = {.pid = getpid()};
    struct errmsg msg = {""};
    int fd = -1;
    assert_true(status_is_ok(process_start_time(me.pid, &me.start_time)));
    assert_true(cell_pid_is_alive(&me));
    assert_true(status_is_ok(cell_pid_open(&me, &fd, &msg)));
    (void)close(fd);
    me.start_time++;
    assert_false(cell_pid_is_alive(&me));
    assert_int_equal(cell_pid_open(&me, &fd, &msg).code, STATUS_NOT_FOUND);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(v1_mounts_are_found),
        cmocka_unit_test(v2_has_what_its_root_names),
        cmocka_unit_test(in_a_hybrid_v1_comes_first),
        cmocka_unit_test(the_own_group_is_the_one_above_init),
        cmocka_unit_test(an_own_group_that_is_not_told_or_too_long_is_none),
        cmocka_unit_test(functions_go_to_the_sibling_only_if_the_unit_asks),
        cmocka_unit_test(escaped_mount_points_are_read),
        cmocka_unit_test(odd_mount_lines_are_skipped),
        cmocka_unit_test(keyed_values_are_found_by_whole_key),
        cmocka_unit_test(usage_is_read_from_v2_files),
        cmocka_unit_test(a_full_page_cache_does_not_explain_a_kill_in_v2),
        cmocka_unit_test(a_group_without_its_controllers_is_refused),
        cmocka_unit_test(a_start_time_is_found_behind_any_name),
        cmocka_unit_test(cell_pid_texts_are_strict),
        cmocka_unit_test(a_reused_pid_is_not_mistaken),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
