/* An agent that starts beside a node's many programs, which it has not looked at yet. */
#include "tests/component/snapshot/nodes.h"

#include "agent/snapshot/snapshots_internal.h"
#include "common/seal/seal.h"

enum { MEMORY_MIB = 2 };

static void ignore(void *, const struct digest *)
{
}

static void on_done(void *data)
{
    bool *done = data;
    *done = true;
}

/* The node's next agent, from before its first turn of the loop on. */
static void restart_unknown(struct node *n)
{
    struct errmsg msg = {""};
    uint8_t key[SEAL_KEY_BYTES] = {1};
    struct agent_secret of_cluster = {.id = "cluster-1", .key = bytes_of(key, sizeof key)};
    const struct agent_secrets secrets = {.secrets = &of_cluster, .secrets_count = 1};
    const struct snapshots_config config = {.loop = &n->all->loop,
                                            .data = n->data,
                                            .node = "node",
                                            .runners = n->all->runners,
                                            .root = n->all->root,
                                            .gone = ignore,
                                            .disk_bytes_max = (uint64_t)64 * KIT_MIB,
                                            .memory_bytes_max = (uint64_t)64 * KIT_MIB,
                                            .look_later = true};
    node_close(n);
    assert_int_equal(uv_run(&n->all->loop, UV_RUN_DEFAULT), 0);
    assert_true(status_is_ok(snapshots_open(&n->snapshots, &config, &msg)));
    snapshots_secrets(n->snapshots, &secrets);
}

static void starts_wait_for_the_first_look(void **)
{
    struct nodes all = {.late = false};
    struct node n;
    int memory_fd = kit_memory((uint64_t)MEMORY_MIB * KIT_MIB);
    bool done = false;
    struct snapshot_wait wait = {.done = on_done, .data = &done};
    struct cell_restore files;
    char why[SNAPSHOT_TEXT_BYTES];
    nodes_open(&all);
    node_open(&all, &n, "n", 1);
    node_make(&n, memory_fd);
    restart_unknown(&n);
    assert_false(snapshots_known(n.snapshots));
    assert_null(snapshots_inventory(n.snapshots, true));
    assert_false(snapshots_share(n.snapshots, &all.start.revision, &files));
    assert_int_equal(snapshots_get(n.snapshots, &all.start.revision, &wait, &files, why),
                     SNAPSHOT_ANSWER_WAIT);
    NODES_UNTIL(&all, done);
    assert_true(snapshots_known(n.snapshots));
    assert_int_equal(snapshots_inventory(n.snapshots, false)->snapshots_count, 1);
    node_expect(&n, memory_fd, "");
    (void)close(memory_fd);
    node_close(&n);
    nodes_close(&all);
}

static void a_long_look_makes_starts_cold(void **)
{
    struct nodes all = {.late = false};
    struct node n;
    int memory_fd = kit_memory((uint64_t)MEMORY_MIB * KIT_MIB);
    bool done = false;
    struct snapshot_wait wait = {.done = on_done, .data = &done};
    struct cell_restore files;
    char why[SNAPSHOT_TEXT_BYTES];
    nodes_open(&all);
    node_open(&all, &n, "n", 1);
    node_make(&n, memory_fd);
    restart_unknown(&n);
    assert_int_equal(snapshots_get(n.snapshots, &all.start.revision, &wait, &files, why),
                     SNAPSHOT_ANSWER_WAIT);
    n.snapshots->opened_ms = 0; /* As if SNAPSHOT_FIRST_LOOK_MS had gone by. */
    n.snapshots->look_ms = UINT64_MAX;
    snapshots_look(n.snapshots);
    assert_true(done);
    node_expect(&n, -1, "the node's programs are being scanned");
    (void)close(memory_fd);
    node_close(&n);
    nodes_close(&all);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(starts_wait_for_the_first_look),
        cmocka_unit_test(a_long_look_makes_starts_cold),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
