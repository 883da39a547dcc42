/* What a node keeps open of its snapshots, whose memory new instances share. */
#include "tests/component/snapshot/nodes.h"

enum { MEMORY_MIB = 24, BUDGET_MIB = 32 };

static void on_opened(void *data)
{
    bool *opened = data;
    *opened = true;
}

/* As a start asks: was it open? It is afterwards. */
static bool was_open(struct node *n, uint8_t revision)
{
    const struct digest of = {{revision}};
    bool opened = false;
    char why[SNAPSHOT_TEXT_BYTES];
    struct snapshot_wait wait = {.done = on_opened, .data = &opened};
    struct cell_restore files = {-1, -1};
    enum snapshot_answer answer = snapshots_get(n->snapshots, &of, &wait, &files, why);
    if (answer == SNAPSHOT_ANSWER_WAIT) {
        NODES_UNTIL(n->all, opened);
        return false;
    }
    assert_int_equal(answer, SNAPSHOT_ANSWER_USE);
    (void)close(files.state_fd);
    (void)close(files.memory_fd);
    return true;
}

struct budget {
    struct nodes all;
    struct node n;
    int memory_fd;
};

static int setup(void **state)
{
    static struct budget b;
    b = (struct budget){.memory_fd = kit_memory((uint64_t)MEMORY_MIB * KIT_MIB)};
    kit_noise(b.memory_fd, 0, (size_t)MEMORY_MIB * KIT_MIB, 1);
    nodes_open(&b.all);
    b.all.memory_max = (uint64_t)BUDGET_MIB * KIT_MIB;
    node_open(&b.all, &b.n, "n", 0);
    *state = &b;
    return 0;
}

static int teardown(void **state)
{
    struct budget *b = *state;
    (void)close(b->memory_fd);
    node_close(&b->n);
    nodes_close(&b->all);
    return 0;
}

static void what_was_not_used_for_longest_is_closed(void **state)
{
    struct budget *b = *state;
    for (uint8_t revision = 1; revision <= 2; revision++) {
        b->all.start.revision = (struct digest){{revision}};
        node_make(&b->n, b->memory_fd);
    }
    assert_true(was_open(&b->n, 2));
    assert_false(was_open(&b->n, 1)); /* It comes from the disk, and the other one goes. */
    assert_true(was_open(&b->n, 1));
    assert_false(was_open(&b->n, 2));
}

static void keep(struct budget *b, uint64_t from_ms, uint64_t to_ms)
{
    struct keep_window window = {from_ms, to_ms};
    snapshots_keep(b->n.snapshots,
                   &(struct snapshot_keep){.revision = {{1}}, .open = &window, .open_count = 1});
}

static void a_plan_closes_a_snapshot_and_opens_it_again(void **state)
{
    struct budget *b = *state;
    struct cell_restore files;
    b->all.start.revision = (struct digest){{1}};
    node_make(&b->n, b->memory_fd);
    keep(b, 0, 3600000);
    assert_true(snapshots_stats(b->n.snapshots).cached_bytes > 0);
    keep(b, 1, 3600000);
    assert_int_equal(snapshots_stats(b->n.snapshots).cached_bytes, 0);
    assert_false(snapshots_share(b->n.snapshots, &b->all.start.revision, &files));
    while (snapshots_stats(b->n.snapshots).cached_bytes == 0) {
        uv_update_time(&b->all.loop);
        snapshots_tick(b->n.snapshots);
        (void)uv_run(&b->all.loop, UV_RUN_ONCE);
    }
    assert_int_equal(snapshots_stats(b->n.snapshots).opened_by_plan, 1);
    keep(b, 0, 0);
    assert_false(was_open(&b->n, 1));
    snapshots_tick(b->n.snapshots); /* The use has ended the plan. */
    assert_true(was_open(&b->n, 1));
}

/* The second is made while the first is on its way to the disk. */
static void what_is_being_written_is_not_forgotten(void **state)
{
    struct budget *b = *state;
    b->all.start.revision = (struct digest){{1}};
    assert_true(status_is_ok(snapshots_making(b->n.snapshots, &b->all.start, "")));
    node_put(&b->n, b->memory_fd);
    b->all.start.revision = (struct digest){{2}};
    node_make(&b->n, b->memory_fd);
    node_expect(&b->n, b->memory_fd, "");
    b->all.start.revision = (struct digest){{1}};
    node_expect(&b->n, b->memory_fd, "");
}

/* A node has as many as it can have, and starts another function after a restart. */
static void a_restart_keeps_the_order_of_use(void **state)
{
    struct budget *b = *state;
    int small_fd = kit_memory(KIT_MIB);
    kit_noise(small_fd, 0, KIT_MIB, 2);
    for (unsigned i = 1; i <= SNAPSHOTS_MAX; i++) {
        b->all.start.revision = (struct digest){{(uint8_t)i, (uint8_t)(i >> 8)}};
        node_make(&b->n, small_fd);
    }
    node_restart(&b->n, 0);
    const struct start other = {.revision = {{0, 0, 1}}, .spec = &b->all.spec};
    assert_true(status_is_ok(snapshots_making(b->n.snapshots, &other, "")));
    node_expect(&b->n, small_fd, ""); /* The last one made is not the one that makes room. */
    (void)close(small_fd);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(what_was_not_used_for_longest_is_closed, setup, teardown),
        cmocka_unit_test_setup_teardown(a_plan_closes_a_snapshot_and_opens_it_again, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(what_is_being_written_is_not_forgotten, setup, teardown),
        cmocka_unit_test_setup_teardown(a_restart_keeps_the_order_of_use, setup, teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
