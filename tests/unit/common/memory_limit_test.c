/* Which memory counts as this process's, in folders that look like /proc and /sys/fs/cgroup. */
#include "common/memory_limit.h"
#include "tests/unit/config/folder.h"

static int setup(void **state)
{
    struct folder *f = calloc(1, sizeof *f);
    assert_non_null(f);
    folder_open(f);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    folder_close(*state);
    free(*state);
    return 0;
}

/* Makes the folders on the way, too. */
static void put(const struct folder *f, const char *name, const char *text)
{
    char path[PATH_BYTES];
    folder_path(f, name, path);
    for (char *at = strchr(path + strlen(f->path) + 1, '/'); at != nullptr;
         at = strchr(at + 1, '/')) {
        *at = '\0';
        (void)mkdir(path, 0700);
        *at = '/';
    }
    text_put(f, name, text);
}

static uint64_t limit(const struct folder *f)
{
    char proc[PATH_BYTES], groups[PATH_BYTES];
    return memory_limit_at(folder_path(f, "proc", proc), folder_path(f, "groups", groups));
}

static void without_a_limit_it_is_the_machine_s(void **state)
{
    const struct folder *f = *state;
    assert_true(limit(f) == UINT64_MAX);
    put(f, "proc/meminfo", "MemTotal:        4000 kB\nMemFree:          10 kB\n");
    assert_int_equal(limit(f), 4000 << 10);
    put(f, "proc/self/cgroup", "0::/system.slice/skep-scheduler.service\n");
    put(f, "groups/system.slice/skep-scheduler.service/memory.max", "max\n");
    assert_int_equal(limit(f), 4000 << 10);
}

static void the_lowest_limit_above_the_process_counts(void **state)
{
    const struct folder *f = *state;
    put(f, "proc/meminfo", "MemTotal: 4000 kB\n");
    put(f, "proc/self/cgroup", "0::/system.slice/skep-scheduler.service\n");
    put(f, "groups/system.slice/skep-scheduler.service/memory.max", "300000\n");
    assert_int_equal(limit(f), 300000);
    put(f, "groups/system.slice/memory.max", "200000\n");
    assert_int_equal(limit(f), 200000);
    put(f, "groups/system.slice/other.service/memory.max", "100\n");
    assert_int_equal(limit(f), 200000);
}

static void version_1_has_its_own_folder_and_file(void **state)
{
    const struct folder *f = *state;
    put(f, "proc/meminfo", "MemTotal: 4000 kB\n");
    put(f, "proc/self/cgroup", "5:cpu,cpuacct:/a\n4:hugetlb,memory:/a/b\n0::/\n");
    put(f, "groups/cpu/a/memory.limit_in_bytes", "1\n");
    put(f, "groups/memory/a/b/memory.limit_in_bytes", "9223372036854771712\n");
    assert_int_equal(limit(f), 4000 << 10);
    put(f, "groups/memory/a/memory.limit_in_bytes", "500000\n");
    assert_int_equal(limit(f), 500000);
}

/* The path is the host's, and what is mounted is the container's own group. */
static void in_a_container_the_top_is_its_own_group(void **state)
{
    const struct folder *f = *state;
    put(f, "proc/meminfo", "MemTotal: 4000 kB\n");
    put(f, "proc/self/cgroup", "0::/docker/0123\n");
    put(f, "groups/memory.max", "600000\n");
    assert_int_equal(limit(f), 600000);
    put(f, "proc/self/cgroup", "0::/../../elsewhere\n");
    assert_int_equal(limit(f), 600000);
}

#define IN_FOLDER(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        IN_FOLDER(without_a_limit_it_is_the_machine_s),
        IN_FOLDER(the_lowest_limit_above_the_process_counts),
        IN_FOLDER(version_1_has_its_own_folder_and_file),
        IN_FOLDER(in_a_container_the_top_is_its_own_group),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
