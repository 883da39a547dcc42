/* Changes of members while libraft runs out of memory. */
#include "tests/component/replica/cluster.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <raft.h>
#include <stdlib.h>
#include <cmocka.h>

/* ---- A heap for libraft with one allocation that fails ---- */

struct faulty_heap {
    unsigned left; /* until the one that fails */
    unsigned failed;
};

static bool fails(struct faulty_heap *h)
{
    bool now = h->left == 0 && h->failed == 0;
    h->failed += now;
    h->left -= h->left > 0;
    return now;
}

static void *heap_malloc(void *data, size_t size)
{
    return fails(data) ? nullptr : malloc(size);
}

static void *heap_calloc(void *data, size_t count, size_t size)
{
    return fails(data) ? nullptr : calloc(count, size);
}

static void *heap_realloc(void *data, void *old, size_t size)
{
    return fails(data) ? nullptr : realloc(old, size);
}

static void *heap_aligned_alloc(void *data, size_t alignment, size_t size)
{
    (void)data; /* the disk's buffers */
    return aligned_alloc(alignment, size);
}

static void heap_free(void *, void *p)
{
    free(p);
}

static void heap_aligned_free(void *, size_t, void *p)
{
    free(p);
}

/* ---- Changes ---- */

static bool is_over(struct cluster *c, uint64_t id)
{
    return c->change_done || c->nodes[id - 1].fatal;
}

static void ask(struct cluster *c, bool removal, enum replica_member_role role)
{
    const struct replica_member m = member_of(&c->nodes[1], role);
    struct replica *r = cluster_wait_leader(c)->replica;
    if (removal) {
        replica_remove(r, m.id, change_answered, c);
    } else {
        replica_add(r, &m, change_answered, c);
    }
}

/* Each allocation of the change fails once, each in a cluster of its own. Either the change is made
 * all the same, or the replica stops; then libraft may hold the change, which is answered once that
 * is closed, and not before. */
static void each_allocation_fails(bool removal, enum replica_member_role before,
                                  enum replica_member_role role)
{
    unsigned stopped = 0;
    for (unsigned i = 0;; i++) {
        struct cluster *c = cluster_begin(2, 1);
        if (removal || before != role) {
            ask(c, false, before);
            cluster_wait_change(c);
            assert_int_equal(c->change_status.code, STATUS_OK);
        }
        struct faulty_heap faults = {.left = i};
        struct raft_heap heap = {&faults,      heap_malloc,        heap_free,        heap_calloc,
                                 heap_realloc, heap_aligned_alloc, heap_aligned_free};
        (void)cluster_wait_leader(c);
        c->change_done = false;
        raft_heap_set(&heap);
        ask(c, removal, role);
        WAIT(c, is_over, 1);
        raft_heap_set_default();
        if (c->nodes[0].fatal) {
            stopped++;
            assert_false(c->change_done);
            node_stop(&c->nodes[0]);
            assert_true(c->change_done);
        }
        assert_int_equal(c->change_status.code, c->nodes[0].fatal ? STATUS_UNKNOWN : STATUS_OK);
        cluster_end(c);
        if (faults.failed == 0) {
            break;
        }
    }
    assert_true(stopped > 0);
}

static void out_of_memory_in_an_addition_stops_the_replica(void **)
{
    each_allocation_fails(false, REPLICA_SPARE, REPLICA_SPARE);
}

static void out_of_memory_in_a_change_of_role_stops_the_replica(void **)
{
    each_allocation_fails(false, REPLICA_SPARE, REPLICA_STANDBY);
}

static void out_of_memory_in_a_removal_stops_the_replica(void **)
{
    each_allocation_fails(true, REPLICA_SPARE, REPLICA_SPARE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(out_of_memory_in_an_addition_stops_the_replica),
        cmocka_unit_test(out_of_memory_in_a_change_of_role_stops_the_replica),
        cmocka_unit_test(out_of_memory_in_a_removal_stops_the_replica),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
