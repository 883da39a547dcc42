/* What failures of a function's restore hook, and a restart of the function, do to its snapshot. */
#include "agent/snapshot/snapshots_internal.h"
#include "tests/component/snapshot/nodes.h"

#include <stdcountof.h>

struct fixture {
    struct nodes all;
    struct node n;
    struct secret_value secret;
    int memory_fd;
};

static int setup(void **state)
{
    static struct fixture t;
    t = (struct fixture){.secret = {.name = "db", .env = "", .value = bytes_of("wrong", 5)}};
    t.memory_fd = kit_memory(KIT_MIB);
    nodes_open(&t.all);
    t.all.start.secrets = &t.secret;
    t.all.start.secrets_count = 1;
    node_open(&t.all, &t.n, "n", 1);
    node_make(&t.n, t.memory_fd);
    *state = &t;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *t = *state;
    node_close(&t->n);
    nodes_close(&t->all);
    (void)close(t->memory_fd);
    return 0;
}

/* Of instances that start one after the other. */
static void hooks_fail(struct fixture *t, unsigned count)
{
    for (unsigned k = 0; k < count; k++) {
        snapshots_check_rotation(t->n.snapshots, &t->all.start);
        snapshots_hook_failed(t->n.snapshots, &t->all.start, uv_hrtime() / 1000, "no database");
    }
}

static bool is_wanted_by_a_start(struct fixture *t)
{
    snapshots_check_rotation(t->n.snapshots, &t->all.start);
    return snapshots_wanted(t->n.snapshots, &t->all.start.revision);
}

static void only_failures_in_a_row_quarantine(void **state)
{
    struct fixture *t = *state;
    hooks_fail(t, SNAPSHOT_HOOK_FAILURES_MAX - 1);
    snapshots_resumed(t->n.snapshots, &t->all.start.revision, false);
    hooks_fail(t, SNAPSHOT_HOOK_FAILURES_MAX - 1);
    node_expect(&t->n, t->memory_fd, "");
    hooks_fail(t, 1);
    node_expect(&t->n, -1, "no database");
}

static void instances_that_started_together_count_once(void **state)
{
    struct fixture *t = *state;
    for (unsigned k = 0; k < SNAPSHOT_HOOK_FAILURES_MAX; k++) {
        snapshots_hook_failed(t->n.snapshots, &t->all.start, 1, "no database");
    }
    node_expect(&t->n, t->memory_fd, "");
}

static void on_order_done(void *, struct status s, const char *)
{
    assert_true(status_is_ok(s));
}

static void quarantine_order(struct fixture *t)
{
    const struct snapshot_order order = {.revision = t->all.start.revision, .action = "quarantine"};
    snapshots_order(t->n.snapshots, &order, on_order_done, nullptr);
}

static void the_leaders_order_blames_a_move_before_the_snapshot(void **state)
{
    struct fixture *t = *state;
    const struct digest *revision = &t->all.start.revision;
    snapshots_resumed(t->n.snapshots, revision, true);
    quarantine_order(t);
    node_expect(&t->n, t->memory_fd, "");
    assert_non_null(strstr(snapshots_why_unmovable(t->n.snapshots, revision), "a move has failed"));
    assert_false(snapshots_is_rejected(t->n.snapshots, revision));

    snapshots_resumed(t->n.snapshots, revision, false);
    quarantine_order(t);
    node_expect(&t->n, -1, "restored instances failed their first invocations");
    assert_true(snapshots_is_rejected(t->n.snapshots, revision));
    assert_true(snapshots_inventory(t->n.snapshots, true)->snapshots[0].faulty);
}

/* Quarantines a new snapshot that has served for so long. Returns the wait for the next snapshot,
 * in units of the first wait. */
static uint64_t wait_after_serving(struct fixture *t, uint64_t served_ms)
{
    const struct digest *revision = &t->all.start.revision;
    node_make(&t->n, t->memory_fd);
    struct snapshots_entry *e = snapshots_find(t->n.snapshots, revision);
    snapshots_resumed(t->n.snapshots, revision, false);
    e->first_resumed_ms -= served_ms;
    snapshots_resumed(t->n.snapshots, revision, false);
    quarantine_order(t);
    const uint64_t waits = (e->again_ms - e->why_ms) / SNAPSHOT_AGAIN_MS;
    node_expect(&t->n, -1, "restored instances failed their first invocations");
    return waits;
}

static void the_backoff_doubles_until_a_snapshot_has_served(void **state)
{
    struct fixture *t = *state;
    assert_int_equal(wait_after_serving(t, 0), 1);
    assert_int_equal(wait_after_serving(t, 0), 2);
    assert_int_equal(wait_after_serving(t, 0), 4);
    assert_int_equal(wait_after_serving(t, SNAPSHOT_AGAIN_MS), 1);
}

static void a_rotation_ends_the_quarantine(void **state)
{
    struct fixture *t = *state;
    hooks_fail(t, SNAPSHOT_HOOK_FAILURES_MAX);
    assert_false(is_wanted_by_a_start(t));
    t->secret.value = bytes_of("right", 5);
    assert_true(is_wanted_by_a_start(t));
}

static void a_rotation_during_a_failing_trial_counts(void **state)
{
    struct fixture *t = *state;
    assert_true(status_is_ok(snapshots_making(t->n.snapshots, &t->all.start, "")));
    snapshots_failed(t->n.snapshots, &t->all.start.revision, "damaged");
    t->secret.value = bytes_of("right", 5);
    assert_false(is_wanted_by_a_start(t));
    snapshots_not_made(t->n.snapshots, &t->all.start.revision, false, "no database");
    assert_true(is_wanted_by_a_start(t));
}

static void a_restart_outdates_the_snapshot_and_one_that_is_being_made(void **state)
{
    struct fixture *t = *state;
    struct digest before, after;
    struct errmsg msg = {""};
    assert_true(status_is_ok(snapshots_name(t->n.snapshots, &t->all.start, &before, &msg)));
    t->all.start.restarted_ms = 7;
    snapshots_check_restart(t->n.snapshots, &t->all.start);
    node_expect(&t->n, -1, "the function was restarted");
    assert_true(status_is_ok(snapshots_name(t->n.snapshots, &t->all.start, &after, &msg)));
    assert_int_not_equal(digest_compare(&before, &after), 0); /* No node has it from before. */
    node_make(&t->n, t->memory_fd);
    snapshots_check_restart(t->n.snapshots, &t->all.start);
    node_expect(&t->n, t->memory_fd, "");

    struct cell_restore files;
    assert_true(snapshots_share(t->n.snapshots, &t->all.start.revision, &files));
    assert_true(status_is_ok(snapshots_making(t->n.snapshots, &t->all.start, "")));
    t->all.start.restarted_ms = 8;
    snapshots_check_restart(t->n.snapshots, &t->all.start);
    assert_true(status_is_ok(snapshots_put(t->n.snapshots, &t->all.start, "", &files, &msg)));
    node_expect(&t->n, -1, "the function was restarted");
    assert_true(is_wanted_by_a_start(t));
}

static void another_root_or_user_needs_another_snapshot(void **state)
{
    struct fixture *t = *state;
    const char *const identities[] = {"0 0", "33 33", nullptr};
    for (size_t i = 0; i < countof(identities); i++) {
        struct digest before, after;
        struct errmsg msg = {""};
        assert_true(status_is_ok(snapshots_name(t->n.snapshots, &t->all.start, &before, &msg)));
        t->all.identity = identities[i];
        assert_true(status_is_ok(snapshots_name(t->n.snapshots, &t->all.start, &after, &msg)));
        assert_int_not_equal(digest_compare(&before, &after), 0);
        snapshots_check_restart(t->n.snapshots, &t->all.start);
        node_expect(&t->n, -1, "the function now has another kind of root or another user");
        node_make(&t->n, t->memory_fd);
        node_expect(&t->n, t->memory_fd, "");
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(another_root_or_user_needs_another_snapshot, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(only_failures_in_a_row_quarantine, setup, teardown),
        cmocka_unit_test_setup_teardown(instances_that_started_together_count_once, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(the_leaders_order_blames_a_move_before_the_snapshot, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(the_backoff_doubles_until_a_snapshot_has_served, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_rotation_ends_the_quarantine, setup, teardown),
        cmocka_unit_test_setup_teardown(a_rotation_during_a_failing_trial_counts, setup, teardown),
        cmocka_unit_test_setup_teardown(a_restart_outdates_the_snapshot_and_one_that_is_being_made,
                                        setup, teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
