/* Which private maps of the snapshot's file were a file's before the snapshot. The state that the
 * restored process has mapped is the test's. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/sentry/origin.h"
#include "agent/snapshot/format/layout.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

enum { PAGE = 4096 };
constexpr uint64_t MEMORY_AT = 0x700000000000;

/* Process 1 and a child. */
static struct {
    struct snapshot_header header;
    struct snapshot_map maps[2];
} state[2];

int guest_read(const struct guest *, uint64_t address, void *out, size_t size)
{
    uint64_t offset = address - SNAPSHOT_STATE_AT;
    if (offset > sizeof state || size > sizeof state - offset) {
        return -EFAULT;
    }
    memcpy(out, (const uint8_t *)state + offset, size);
    return 0;
}

int guest_facts_read(const struct guest *, struct guest_facts *out)
{
    *out = (struct guest_facts){.inner_process = 1};
    return 0;
}

static int setup(void **)
{
    memset(state, 0, sizeof state);
    for (size_t i = 0; i < 2; i++) {
        struct snapshot_header *h = &state[i].header;
        memcpy(h->magic, SNAPSHOT_MAGIC, sizeof h->magic);
        h->part_bytes = sizeof state[i];
        h->sections[SNAPSHOT_MAPS] =
            (struct snapshot_section){.offset = sizeof state[i].header, .count = 2};
    }
    return 0;
}

/* Pages of the memory file, first..end-1, and what had them. */
static struct snapshot_map row(uint64_t first, uint64_t end, uint32_t flags)
{
    return (struct snapshot_map){.start = MEMORY_AT + first * PAGE,
                                 .end = MEMORY_AT + end * PAGE,
                                 .offset = first * PAGE,
                                 .kind = SNAPSHOT_MAP_PRIVATE,
                                 .flags = flags};
}

static struct memory_map map(uint64_t first, uint64_t end)
{
    return (struct memory_map){
        .start = MEMORY_AT + first * PAGE, .end = MEMORY_AT + end * PAGE, .offset = first * PAGE};
}

static void assert_map(const struct memory_map *m, uint64_t first, uint64_t end)
{
    assert_int_equal(m->start, MEMORY_AT + first * PAGE);
    assert_int_equal(m->end, MEMORY_AT + end * PAGE);
    assert_int_equal(m->offset, first * PAGE);
}

static int leave(struct memory_map maps[MEMORY_MAPS_MAX], int count)
{
    const struct guest g = {.tid = 1};
    return origin_leave_files(&g, maps, count);
}

static void files_are_taken_out(void **)
{
    struct memory_map maps[MEMORY_MAPS_MAX] = {map(0, 4), map(4, 6), map(6, 8)};
    state[0].maps[0] = row(0, 1, SNAPSHOT_MAP_ANONYMOUS);
    state[0].maps[1] = row(1, 2, 0);
    state[1].maps[0] = row(4, 7, 0);
    assert_int_equal(leave(maps, 3), 3);
    assert_map(&maps[0], 0, 1);
    assert_map(&maps[1], 2, 4);
    assert_map(&maps[2], 7, 8);
}

static void another_program_has_nothing_of_the_snapshot(void **)
{
    struct memory_map maps[MEMORY_MAPS_MAX] = {map(0, 4)};
    state[0].maps[0] = row(0, 4, 0);
    state[0].header.magic[0] = 0;
    assert_int_equal(leave(maps, 1), -ENOENT);
    assert_map(&maps[0], 0, 4);
}

/* The call that is asked again finds the last one. */
static void a_map_more_than_there_is_room_for_is_left_out(void **)
{
    struct memory_map maps[MEMORY_MAPS_MAX];
    for (uint64_t i = 0; i < MEMORY_MAPS_MAX; i++) {
        maps[i] = map(3 * i, 3 * i + 3);
    }
    state[0].maps[0] = row(1, 2, 0);
    assert_int_equal(leave(maps, MEMORY_MAPS_MAX), MEMORY_MAPS_MAX);
    assert_map(&maps[0], 0, 1);
    assert_map(&maps[1], 2, 3);
    assert_map(&maps[MEMORY_MAPS_MAX - 1], 3 * (MEMORY_MAPS_MAX - 2), 3 * (MEMORY_MAPS_MAX - 1));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(files_are_taken_out, setup),
        cmocka_unit_test_setup(another_program_has_nothing_of_the_snapshot, setup),
        cmocka_unit_test_setup(a_map_more_than_there_is_room_for_is_left_out, setup),
    };
    return cmocka_run_group_tests_name("cell_origin", tests, nullptr, nullptr);
}
