/* The plan of a cell: which steps, and above all in which order. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/plan.h"
#include "common/mem.h"

#include <stdio.h>
#include <string.h>
#include <sys/resource.h>

static struct cell_spec spec;
static struct cell_mount mounts[CELL_MOUNTS_MAX];
static struct root_entry entries[] = {
    {ENTRY_DIR, false, (char *)(uintptr_t)"/usr", (char *)(uintptr_t)"/usr", nullptr, false},
    {ENTRY_LINK, false, (char *)(uintptr_t)"/lib", (char *)(uintptr_t)"usr/lib", nullptr, false},
    {ENTRY_FILE, true, (char *)(uintptr_t)"/etc/ld.so.cache", (char *)(uintptr_t)"/etc/ld.so.cache",
     nullptr, false},
    {ENTRY_MADE_DIR, false, (char *)(uintptr_t)"/opt", nullptr, nullptr, false},
};
static struct plan_facts facts;
static struct plan plan;
static char *args[] = {(char *)(uintptr_t)"/opt/skep/run", nullptr};

static int setup(void **)
{
    memset(&spec, 0, sizeof spec);
    memset(&facts, 0, sizeof facts);
    memset(mounts, 0, sizeof mounts);
    spec.args = args;
    spec.args_count = 1;
    spec.mounts = mounts;
    spec.mounts_count = 2;
    (void)snprintf(mounts[0].source, sizeof mounts[0].source, "/srv/code");
    (void)snprintf(mounts[0].target, sizeof mounts[0].target, "/app");
    (void)snprintf(mounts[1].source, sizeof mounts[1].source, "/srv/runner");
    (void)snprintf(mounts[1].target, sizeof mounts[1].target, "/opt/skep");
    spec.memory_bytes = 64 << 20;
    spec.cpu_millis = 100;
    spec.pids_max = 10;
    spec.tmp_bytes = 1 << 20;
    facts.entries = entries;
    facts.entries_count = countof(entries);
    (void)snprintf(spec.cgroup, sizeof spec.cgroup, "skep/1");
    facts.has_netns = false;
    return 0;
}

static int teardown(void **)
{
    plan_close(&plan);
    plan_close(&plan);
    return 0;
}

static void build(void)
{
    struct errmsg msg = {""};
    struct status s = plan_build(&spec, &facts, &plan, &msg);
    if (!status_is_ok(s)) {
        fail_msg("%s", msg.text);
    }
}

/* Where the first step of a kind (and path, when given) stands; fails the test when there is none.
 * */
static size_t at(enum step_kind kind, const char *path)
{
    for (size_t i = 0; i < plan.count; i++) {
        const struct plan_step *s = &plan.steps[i];
        if (s->kind == kind &&
            (path == nullptr || (s->path != nullptr && strcmp(s->path, path) == 0))) {
            return i;
        }
    }
    fail_msg("no step %s %s", step_name(kind), path != nullptr ? path : "");
    return 0;
}

static const struct plan_step *step(enum step_kind kind, const char *path)
{
    return &plan.steps[at(kind, path)];
}

static void privileges_fall_in_order_after_the_last_mount(void **)
{
    build();
    static const enum step_kind order[] = {
        STEP_UNSHARE_CGROUP,
        STEP_PRIVATE_MOUNTS,
        STEP_LOOPBACK,
        STEP_OPEN_TREE,
        STEP_IDENTITY,
        STEP_OPEN_PROC,
        STEP_NEW_ROOT,
        STEP_PIVOT,
        STEP_DROP_OLD_ROOT,
        STEP_ATTACH,
        STEP_HOSTS,
        STEP_PROC,
        STEP_ROOT_READONLY,
        STEP_STDIO,
        STEP_SECUREBITS,
        STEP_BOUNDING,
        STEP_PROC_FINISH,
        STEP_CAPABILITIES,
        STEP_NO_NEW_PRIVILEGES,
        STEP_PARENT_DEATH,
        STEP_LANDLOCK,
        STEP_RLIMIT,
        STEP_FILTER,
        STEP_EXEC,
    };
    for (size_t i = 1; i < countof(order); i++) {
        if (at(order[i - 1], nullptr) >= at(order[i], nullptr)) {
            fail_msg("%s is not before %s", step_name(order[i - 1]), step_name(order[i]));
        }
    }
    assert_true(at(STEP_DROP_OLD_ROOT, nullptr) < at(STEP_DIR, nullptr));
    for (size_t i = at(STEP_PROC, nullptr); i < plan.count; i++) {
        assert_int_not_equal(plan.steps[i].kind, STEP_DIR);
        assert_int_not_equal(plan.steps[i].kind, STEP_ATTACH);
        assert_int_not_equal(plan.steps[i].kind, STEP_TMPFS);
        assert_int_not_equal(plan.steps[i].kind, STEP_OPEN_TREE);
    }
    assert_int_equal(at(STEP_LANDLOCK, nullptr) + 1, at(STEP_RLIMIT, nullptr));
    for (size_t i = at(STEP_RLIMIT, nullptr); i < plan.count - 2; i++) {
        assert_int_equal(plan.steps[i].kind, STEP_RLIMIT);
    }
    assert_int_equal(at(STEP_FILTER, nullptr), plan.count - 2);
    assert_int_equal(at(STEP_EXEC, nullptr), plan.count - 1);
}

static bool has(enum step_kind kind)
{
    for (size_t i = 0; i < plan.count; i++) {
        if (plan.steps[i].kind == kind) {
            return true;
        }
    }
    return false;
}

static void walls_that_are_not_needed_are_left_out(void **)
{
    build();
    assert_true(has(STEP_LANDLOCK) && has(STEP_UNSHARE_CGROUP));
    plan_close(&plan);
    spec.walls_not_needed = WALL_BIT(LANDLOCK);
    build();
    assert_false(has(STEP_LANDLOCK));
    assert_true(has(STEP_UNSHARE_CGROUP));
    plan_close(&plan);
    spec.walls_not_needed = WALL_BIT(CGROUP_NAMESPACE);
    build();
    assert_true(has(STEP_LANDLOCK));
    assert_false(has(STEP_UNSHARE_CGROUP));
}

static void what_no_group_limits_a_process_limits(void **)
{
    spec.walls_not_needed = WALL_BIT(CGROUP_PIDS) | WALL_BIT(CGROUP_MEMORY);
    build();
    assert_int_equal(step(STEP_RLIMIT, "nproc")->value, 10);
    assert_int_equal(step(STEP_RLIMIT, "data")->value, 64 << 20);
    assert_int_equal(step(STEP_RLIMIT, "fsize")->value, 1 << 20);
}

/* Runtimes reserve far more room in a memory file than there is memory. */
static void where_a_group_counts_files_have_no_limit(void **)
{
    build();
    for (size_t i = 0; i < plan.count; i++) {
        assert_false(plan.steps[i].kind == STEP_RLIMIT && plan.steps[i].resource == RLIMIT_FSIZE);
    }
}

static void shared_memory_is_half_of_the_memory_or_64_mib(void **)
{
    static const uint64_t rows[][3] = {
        {1024, 64, 512}, {1024, 2, 512}, {64, 64, 64}, {64, 8, 32}, {128, 512, 64},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        const struct cell_spec s = {.memory_bytes = rows[i][0] << 20,
                                    .tmp_bytes = rows[i][1] << 20};
        assert_int_equal(cell_shm_bytes(&s), rows[i][2] << 20);
    }
}

/* The sentry tells the program of them. */
static void the_filter_comes_with_the_limits(void **)
{
    build();
    assert_int_equal(step(STEP_FILTER, nullptr)->value, 64 << 20);
    assert_int_equal(step(STEP_FILTER, nullptr)->cpu_millis, 100);
}

static void sources_are_opened_before_the_user_changes(void **)
{
    build();
    for (size_t i = at(STEP_IDENTITY, nullptr); i < plan.count; i++) {
        assert_int_not_equal(plan.steps[i].kind, STEP_OPEN_TREE);
    }
}

static void every_tree_is_attached_once(void **)
{
    build();
    unsigned opened[PLAN_TREES_MAX] = {};
    unsigned attached[PLAN_TREES_MAX] = {};
    for (size_t i = 0; i < plan.count; i++) {
        const struct plan_step *s = &plan.steps[i];
        if (s->kind == STEP_OPEN_TREE) {
            opened[s->tree]++;
        } else if (s->kind == STEP_ATTACH) {
            assert_int_equal(opened[s->tree], 1);
            attached[s->tree]++;
        }
    }
    assert_int_equal(plan.trees_count, 2 + 2 + 6);
    for (size_t i = 0; i < plan.trees_count; i++) {
        assert_int_equal(opened[i], 1);
        assert_int_equal(attached[i], 1);
    }
}

static void devices_hold_no_programs_and_folders_no_devices(void **)
{
    build();
    for (size_t i = 0; i < plan.count; i++) {
        const struct plan_step *s = &plan.steps[i];
        if (s->kind != STEP_OPEN_TREE) {
            continue;
        }
        bool is_device = strncmp(s->path, "/dev/", 5) == 0;
        assert_int_equal((s->flags & STEP_ALLOW_DEVICE) != 0, is_device);
        assert_int_equal((s->flags & STEP_ALLOW_EXEC) != 0, !is_device);
    }
}

static void parents_are_made_before_what_is_mounted_in_them(void **)
{
    build();
    assert_true(at(STEP_DIR, "/etc") < at(STEP_ATTACH, "/etc/ld.so.cache"));
    assert_true(at(STEP_DIR, "/opt") < at(STEP_ATTACH, "/opt/skep"));
    assert_true(at(STEP_ATTACH, "/usr") < at(STEP_ATTACH, "/app"));
}

static void only_optional_entries_may_be_missing(void **)
{
    build();
    assert_int_equal(step(STEP_OPEN_TREE, "/etc/ld.so.cache")->flags & STEP_OPTIONAL,
                     STEP_OPTIONAL);
    assert_int_equal(step(STEP_ATTACH, "/etc/ld.so.cache")->flags,
                     STEP_OPTIONAL | STEP_TARGET_FILE);
    assert_int_equal(step(STEP_OPEN_TREE, "/usr")->flags & STEP_OPTIONAL, 0);
    assert_int_equal(step(STEP_OPEN_TREE, "/srv/code")->flags & STEP_OPTIONAL, 0);
}

static void a_file_mount_gets_a_file_as_its_place(void **)
{
    facts.mount_is_file[0] = true;
    build();
    assert_int_equal(step(STEP_ATTACH, "/app")->flags & STEP_TARGET_FILE, STEP_TARGET_FILE);
    assert_int_equal(step(STEP_ATTACH, "/opt/skep")->flags & STEP_TARGET_FILE, 0);
}

static void volumes_are_attached_behind_the_old_root_and_written_on_request(void **)
{
    mounts[2] = (struct cell_mount){
        .source = "/srv/cache", .target = "/models", .volume = CELL_VOLUME | CELL_VOLUME_WRITE};
    mounts[3] = (struct cell_mount){.source = "/srv/share",
                                    .target = "/data",
                                    .volume = CELL_VOLUME | CELL_VOLUME_EXEC |
                                              CELL_VOLUME_DIRECTORY | CELL_VOLUME_SUBDIRECTORY};
    spec.mounts_count = 4;
    build();
    assert_int_equal(step(STEP_OPEN_TREE, "/srv/cache")->flags, STEP_ALLOW_WRITE);
    assert_int_equal(step(STEP_OPEN_TREE, "/srv/share")->flags, STEP_ALLOW_EXEC | STEP_NO_LINKS);
    assert_true(at(STEP_DROP_OLD_ROOT, nullptr) < at(STEP_ATTACH, "/models"));
    assert_int_equal(step(STEP_ATTACH, "/models")->flags, STEP_NO_LINKS);
    assert_true(at(STEP_ATTACH, "/data") < at(STEP_PROC, nullptr));
    assert_true(at(STEP_ATTACH, "/data") < at(STEP_ROOT_READONLY, nullptr));
    const size_t allowed = at(STEP_LANDLOCK_WRITE, "/models");
    assert_int_equal(allowed, at(STEP_LANDLOCK_RULES, nullptr) + 1);
    assert_int_not_equal(plan.steps[allowed + 1].kind, STEP_LANDLOCK_WRITE);
}

static void devices_are_bound_where_devices_work(void **)
{
    static struct cell_mount nodes[] = {
        {.source = "/dev/null", .target = "/dev/nvidia0"},
        {.source = "/srv/cap", .target = "/dev/nvidia-caps/nvidia-cap1"}};
    spec.devices = nodes;
    spec.devices_count = 2;
    build();
    assert_int_equal(step(STEP_OPEN_TREE, "/srv/cap")->flags, STEP_ALLOW_DEVICE);
    assert_int_equal(step(STEP_ATTACH, "/dev/nvidia0")->flags, STEP_TARGET_FILE);
    assert_true(at(STEP_DIR, "/dev/nvidia-caps") < at(STEP_ATTACH, "/dev/nvidia-caps/nvidia-cap1"));
    assert_true(at(STEP_OPEN_TREE, "/srv/cap") < at(STEP_IDENTITY, nullptr));
    spec.devices = nullptr;
    spec.devices_count = 0;
}

static void tmp_has_the_size_of_the_spec(void **)
{
    build();
    assert_string_equal(step(STEP_TMPFS, "/tmp")->text, "size=1048576,nr_inodes=1024,mode=1777");
    spec.tmp_bytes = 1ULL << 40;
    plan_close(&plan);
    build();
    assert_string_equal(step(STEP_TMPFS, "/tmp")->text,
                        "size=1099511627776,nr_inodes=268435456,mode=1777");
    assert_string_equal(step(STEP_TMPFS, "/dev/shm")->text,
                        "size=67108864,nr_inodes=16384,mode=1777");
}

static void limits_come_from_the_spec(void **)
{
    build();
    assert_int_equal(step(STEP_RLIMIT, "core")->value, 1); /* 0 would feed a pipe */
    assert_int_equal(step(STEP_RLIMIT, "nofile")->value, 65536);
    assert_int_equal(step(STEP_RLIMIT, "nofile")->soft, 1024);
    assert_true(step(STEP_RLIMIT, "nproc")->value > 10);
    assert_int_equal(step(STEP_RLIMIT, "stack")->resource, RLIMIT_STACK);
    assert_int_equal(step(STEP_RLIMIT, "sigpending")->resource, RLIMIT_SIGPENDING);
    plan_close(&plan);
    spec.files_max = 77;
    spec.cgroup[0] = '\0';
    build();
    assert_int_equal(step(STEP_RLIMIT, "nofile")->value, 77);
    assert_int_equal(step(STEP_RLIMIT, "nproc")->value, 10);
    assert_int_equal(step(STEP_RLIMIT, "nproc")->resource, RLIMIT_NPROC);
    assert_int_equal(step(STEP_RLIMIT, "data")->value, 64 << 20);
}

static void the_loopback_of_a_namespace_made_ahead_is_left_alone(void **)
{
    facts.has_netns = true;
    build();
    for (size_t i = 0; i < plan.count; i++) {
        assert_int_not_equal(plan.steps[i].kind, STEP_LOOPBACK);
    }
}

static void an_image_brings_its_own_etc(void **)
{
    build();
    (void)at(STEP_FILE, "/etc/passwd");
    plan_close(&plan);
    (void)snprintf(spec.root, sizeof spec.root, "/images/x");
    build();
    for (size_t i = 0; i < plan.count; i++) {
        assert_int_not_equal(plan.steps[i].kind, STEP_FILE);
    }
}

static void too_many_entries_are_refused(void **)
{
    struct errmsg msg = {""};
    facts.entries_count = PLAN_ENTRIES_MAX + 1;
    assert_int_equal(plan_build(&spec, &facts, &plan, &msg).code, STATUS_LIMIT);
    assert_null(plan.steps);
}

static void too_deep_targets_are_refused_and_nothing_is_left(void **)
{
    struct errmsg msg = {""};
    spec.mounts_count = CELL_MOUNTS_MAX;
    for (size_t i = 0; i < CELL_MOUNTS_MAX; i++) {
        (void)snprintf(mounts[i].source, sizeof mounts[i].source, "/srv");
        /* Every target has its own parents. */
        for (size_t k = 0; k + 3 < 600; k += 3) {
            (void)snprintf(mounts[i].target + k, 4, "/%c%c", (char)('a' + i), 'd');
        }
    }
    assert_int_equal(plan_build(&spec, &facts, &plan, &msg).code, STATUS_LIMIT);
    assert_null(plan.steps);
    assert_null(plan.text);
}

static void build_survives_oom(void **)
{
    struct errmsg msg = {""};
    mem_fault(0, 1);
    struct status s = plan_build(&spec, &facts, &plan, &msg);
    assert_int_equal(mem_fault_clear(), 1);
    assert_int_equal(s.code, STATUS_NOMEM);
    assert_null(plan.steps);
}

#define PLAN_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        PLAN_TEST(privileges_fall_in_order_after_the_last_mount),
        PLAN_TEST(walls_that_are_not_needed_are_left_out),
        PLAN_TEST(what_no_group_limits_a_process_limits),
        PLAN_TEST(sources_are_opened_before_the_user_changes),
        PLAN_TEST(every_tree_is_attached_once),
        PLAN_TEST(devices_hold_no_programs_and_folders_no_devices),
        PLAN_TEST(parents_are_made_before_what_is_mounted_in_them),
        PLAN_TEST(only_optional_entries_may_be_missing),
        PLAN_TEST(a_file_mount_gets_a_file_as_its_place),
        PLAN_TEST(volumes_are_attached_behind_the_old_root_and_written_on_request),
        PLAN_TEST(devices_are_bound_where_devices_work),
        PLAN_TEST(tmp_has_the_size_of_the_spec),
        PLAN_TEST(limits_come_from_the_spec),
        PLAN_TEST(where_a_group_counts_files_have_no_limit),
        PLAN_TEST(shared_memory_is_half_of_the_memory_or_64_mib),
        PLAN_TEST(the_filter_comes_with_the_limits),
        PLAN_TEST(the_loopback_of_a_namespace_made_ahead_is_left_alone),
        PLAN_TEST(an_image_brings_its_own_etc),
        PLAN_TEST(too_many_entries_are_refused),
        PLAN_TEST(too_deep_targets_are_refused_and_nothing_is_left),
        PLAN_TEST(build_survives_oom),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
