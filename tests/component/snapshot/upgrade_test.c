/* Snapshots of a node whose programs and libraries are upgraded under a running agent. */
#include "agent/snapshot/snapshots_internal.h"
#include "tests/component/snapshot/nodes.h"

enum { MEMORY_MIB = 2 };

struct upgrading {
    struct nodes all;
    struct node n;
    int memory_fd;
};

static int setup(void **state)
{
    static struct upgrading u;
    u = (struct upgrading){.memory_fd = kit_memory((uint64_t)MEMORY_MIB * KIT_MIB)};
    kit_noise(u.memory_fd, 0, (size_t)MEMORY_MIB * KIT_MIB, 1);
    nodes_open(&u.all);
    node_open(&u.all, &u.n, "n", 1);
    *state = &u;
    return 0;
}

static int teardown(void **state)
{
    struct upgrading *u = *state;
    (void)close(u->memory_fd);
    node_close(&u->n);
    nodes_close(&u->all);
    return 0;
}

/* Another build of the same size. */
static void upgrade(struct upgrading *u)
{
    char path[PATH_BYTES];
    const struct timespec times[] = {{.tv_sec = 1}, {.tv_sec = 1}};
    (void)folder_path(&u->all.folder, NODES_LIBRARY, path);
    assert_int_equal(utimensat(AT_FDCWD, path, times, 0), 0);
}

static struct digest name_now(const struct upgrading *u)
{
    struct digest name;
    struct errmsg msg;
    assert_true(status_is_ok(snapshots_name(u->n.snapshots, &u->all.start, &name, &msg)));
    return name;
}

/* As if SNAPSHOT_LOOK_MS had gone by. */
static void look_is_due(struct upgrading *u)
{
    u->n.snapshots->look_ms = 0;
}

/* Until the agent has seen the upgrade. */
static void look(struct upgrading *u)
{
    struct digest before = name_now(u);
    struct digest now = before;
    snapshots_look(u->n.snapshots);
    NODES_UNTIL(&u->all, (now = name_now(u), digest_compare(&now, &before) != 0));
}

static const struct snapshot_report *report(const struct upgrading *u)
{
    const struct snapshot_inventory *i = snapshots_inventory(u->n.snapshots, true);
    assert_int_equal(i->snapshots_count, 1);
    return &i->snapshots[0];
}

static void expect_stale(const struct upgrading *u)
{
    assert_int_equal(report(u)->state, SNAPSHOT_STALE);
    assert_non_null(strstr(report(u)->why, "image: it was created in the node's own programs, "));
    assert_true(snapshots_wanted(u->n.snapshots, &u->all.start.revision));
}

/* The next one is as good as any. */
static void expect_another(struct upgrading *u)
{
    node_make(&u->n, u->memory_fd);
    node_expect(&u->n, u->memory_fd, "");
}

static void what_was_made_before_is_stale(void **state)
{
    struct upgrading *u = *state;
    node_make(&u->n, u->memory_fd);
    upgrade(u);
    look_is_due(u);
    look(u);
    expect_stale(u);
    expect_another(u);
}

/* Its process may have begun with the older libraries. */
static void what_is_being_made_is_stale(void **state)
{
    struct upgrading *u = *state;
    assert_true(status_is_ok(snapshots_making(u->n.snapshots, &u->all.start, "")));
    upgrade(u);
    look_is_due(u);
    look(u);
    node_put(&u->n, u->memory_fd);
    expect_stale(u);
    expect_another(u);
}

/* Other nodes get what is on the disk. */
static void what_is_made_before_the_next_look_does_not_get_to_the_disk(void **state)
{
    struct upgrading *u = *state;
    struct snapshot_info info;
    struct digest name = name_now(u);
    upgrade(u);
    snapshots_look(u->n.snapshots); /* too early: the node was looked at when it was opened */
    assert_int_equal(uv_run(&u->all.loop, UV_RUN_DEFAULT), 0);
    assert_true(status_is_ok(snapshots_making(u->n.snapshots, &u->all.start, "")));
    node_put(&u->n, u->memory_fd);
    NODES_UNTIL(&u->all, report(u)->state != SNAPSHOT_OFFERED);
    expect_stale(u);
    assert_int_equal(snapshot_store_find(snapshots_store(u->n.snapshots), &name, &info).code,
                     STATUS_NOT_FOUND);
    look(u);
    expect_another(u);
}

int main(void)
{
#define UPGRADE_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        UPGRADE_TEST(what_was_made_before_is_stale),
        UPGRADE_TEST(what_is_being_made_is_stale),
        UPGRADE_TEST(what_is_made_before_the_next_look_does_not_get_to_the_disk),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
