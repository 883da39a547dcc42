/* The format of a frozen process's state: what is damaged is refused before anybody acts on it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/snapshot/sample.h"

#include "agent/snapshot/format/host.h"
#include "common/architecture.h"
#include "common/cleanup.h"
#include "common/mem.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

static enum status_code check(const struct buffer *b, struct errmsg *msg)
{
    return snapshot_state_check(bytes_of(b->data, b->size), msg).code;
}

static void a_whole_state_passes(void **)
{
    struct buffer b = sample_state();
    struct errmsg msg = {""};
    if (check(&b, &msg) != STATUS_OK) {
        fail_msg("%s", msg.text);
    }
    struct snapshot_summary sum = snapshot_state_summary(bytes_of(b.data, b.size));
    assert_int_equal(sum.processes, 3);
    assert_int_equal(sum.threads, 4);
    assert_int_equal(sum.maps, 10);
    assert_int_equal(sum.descriptors, 15);
    assert_int_equal(sum.memory_bytes, 6 * SAMPLE_PAGE_BYTES);
    assert_int_equal(sum.mapped_bytes, 2 * 38 * SAMPLE_PAGE_BYTES);
    buffer_close(&b);
}

static void a_working_set_can_be_set_and_changed(void **)
{
    const uint32_t last = 6 * SAMPLE_PAGE_BYTES / (uint32_t)getpagesize() - 1;
    const struct snapshot_range sets[][2] = {
        {{0, 2}, {4, 1}}, {{1, last}}, {{0, 1}, {1, 1}}, {{last, 2}}};
    struct buffer b = sample_state();
    struct errmsg msg = {""};
    for (size_t i = 0; i < countof(sets); i++) {
        size_t count = sets[i][1].count != 0 ? 2 : 1;
        struct buffer more = {};
        assert_true(status_is_ok(
            snapshot_state_set_ranges(bytes_of(b.data, b.size), sets[i], count, &more, &msg)));
        /* The last ones touch, or lie outside. */
        assert_int_equal(check(&more, &msg), i < 2 ? STATUS_OK : STATUS_CORRUPT);
        if (i < 2) {
            struct snapshot_summary sum = snapshot_state_summary(bytes_of(more.data, more.size));
            assert_int_equal(sum.ranges, count);
            assert_int_equal(sum.processes, 3);
            buffer_close(&b);
            b = more;
        } else {
            buffer_close(&more);
        }
    }
    buffer_close(&b);
}

/* The bytes of version 4, which other builds wrote: they never change. */
static void version_4_has_these_bytes(void **)
{
    struct buffer b = sample_state();
    AUTO_FILE FILE *f = fopen(SNAPSHOT_GOLDEN, "re");
    assert_non_null(f);
    AUTO_FREE uint8_t *golden = malloc(b.size + 1);
    assert_int_equal(fread(golden, 1, b.size + 1, f), b.size);
    assert_memory_equal(golden, b.data, b.size);
    buffer_close(&b);
}

#define ROWS(header, kind, type)                                                                   \
    ((struct type *)((char *)(header) + (header)->sections[kind].offset))
#define MAP(h, i) ROWS(h, SNAPSHOT_MAPS, snapshot_map)[i]
#define GUARD(h, i) ROWS(h, SNAPSHOT_GUARDS, snapshot_guard)[i]
#define SPECIAL(h, i) ROWS(h, SNAPSHOT_SPECIALS, snapshot_special)[i]
#define THREAD(h, i) ROWS(h, SNAPSHOT_THREADS, snapshot_thread)[i]
#define FD(h, i) ROWS(h, SNAPSHOT_DESCRIPTORS, snapshot_descriptor)[i]
#define WATCH(h, i) ROWS(h, SNAPSHOT_WATCHES, snapshot_watch)[i]
#define FILE_ROW(h, i) ROWS(h, SNAPSHOT_FILES, snapshot_file)[i]
#define SHARE(h, i) ROWS(h, SNAPSHOT_SHARES, snapshot_share)[i]
/* The next process's. */
#define NEXT(h) ((struct snapshot_header *)((char *)(h) + (h)->part_bytes))

/* One damage a row: what is done to the state, and what the refusal says. */
#define DAMAGES(X)                                                                                 \
    X(h->magic[0] = 'x', "not a state")                                                            \
    X(h->version = 3, "version 3")                                                                 \
    X(h->part_bytes = UINT64_MAX - 7, "its header says")                                           \
    X(h->part_bytes += 8, "not a state")                                                           \
    X(h->flags = 4, "its header is invalid")                                                       \
    X(h->cwd = UINT32_MAX, "its header is invalid")                                                \
    X(h->sections[SNAPSHOT_ACTIONS].count = 63, "its header is invalid")                           \
    X(h->sections[SNAPSHOT_TEXT].count = 0, "its string table is not terminated")                  \
    X(h->sections[SNAPSHOT_TEXT].count -= 1, "its string table is not terminated")                 \
    X(h->sections[SNAPSHOT_MAPS].count = UINT32_MAX, "section 0 is out of place")                  \
    X(h->sections[SNAPSHOT_MAPS].offset += 4, "section 0 is out of place")                         \
    X(h->sections[SNAPSHOT_TEXT].offset = 0, "section 10 is out of place")                         \
    X(h->limits[7].soft = h->limits[7].hard + 1, "an invalid resource limit (7)")                  \
    X(h->brk = h->start_brk - 1, "parts are out of place")                                         \
    X(h->start_stack = UINT64_MAX, "parts are out of place")                                       \
    X(MAP(h, 0).start += 1, "an invalid memory mapping (0)")                                       \
    X(MAP(h, 0).start = 0, "an invalid memory mapping (0)")                                        \
    X(MAP(h, 1).start -= SAMPLE_PAGE_BYTES, "an invalid memory mapping (1)")                       \
    X(MAP(h, 2).start = SNAPSHOT_WINDOW_START, "an invalid memory mapping (2)")                    \
    X(MAP(h, 3).end = SNAPSHOT_USER_END + SAMPLE_PAGE_BYTES, "an invalid memory mapping (3)")      \
    X(MAP(h, 3).kind = SNAPSHOT_MAP_PRIVATE, "an invalid memory mapping (3)")                      \
    X(MAP(h, 0).flags = SNAPSHOT_MAP_SHARED, "an invalid memory mapping (0)")                      \
    X(MAP(h, 0).protection = 8, "an invalid memory mapping (0)")                                   \
    X(MAP(h, 2).offset += SAMPLE_PAGE_BYTES * 2, "content is out of place (2)")                    \
    X(MAP(h, 1).offset = 0, "content is out of place (1)")                                         \
    X(MAP(h, 1).flags |= SNAPSHOT_MAP_GROWS_DOWN, "an invalid memory mapping (1)")                 \
    X(GUARD(h, 0).start += 1, "an invalid guard region (0)")                                       \
    X(GUARD(h, 0).end = GUARD(h, 0).start, "an invalid guard region (0)")                          \
    X(SPECIAL(h, 0).bytes = 0, "page of the kernel is out of place (0)")                           \
    X(SPECIAL(h, 0).start = UINT64_MAX - (SAMPLE_PAGE_BYTES - 1),                                  \
      "page of the kernel is out of place (0)")                                                    \
    X(SPECIAL(h, 1).start = MAP(h, 0).start, "page of the kernel is out of place (1)")             \
    X(SPECIAL(h, 1).start = SPECIAL(h, 0).start, "pages of the kernel overlap (1)")                \
    X(h->xsave_bytes = 8, "threads with incomplete state")                                         \
    X(h->sections[SNAPSHOT_THREADS].count = 0, "threads with incomplete state")                    \
    X(THREAD(h, 0).tid = 2, "threads with incomplete state")                                       \
    X(THREAD(h, 1).tid = 1, "an invalid thread (1)")                                               \
    X(THREAD(h, 1).tid = SNAPSHOT_TID_MAX + 1, "an invalid thread (1)")                            \
    X(THREAD(h, 0).thread_pointer = UINT64_MAX, "an invalid thread (0)")                           \
    X(memset(THREAD(h, 0).name, 'x', 16), "an invalid thread (0)")                                 \
    X(THREAD(h, 1).nice = 20, "an invalid thread (1)")                                             \
    X(THREAD(h, 1).policy = 1, "an invalid thread (1)")                                            \
    X(FD(h, 0).mode = 010000, "an invalid descriptor (4)")                                         \
    X(h->dumpable = 2, "its header is invalid")                                                    \
    X(h->program = UINT32_MAX, "its header is invalid")                                            \
    X(FD(h, 0).fd = 3, "an invalid descriptor (3)")                                                \
    X(FD(h, 1).fd = 4, "an invalid descriptor (4)")                                                \
    X(FD(h, 0).kind = SNAPSHOT_FD_KINDS_COUNT_, "an invalid descriptor (4)")                       \
    X(FD(h, 0).kind = SNAPSHOT_FD_COMMON, "an invalid descriptor (4)")                             \
    X(FD(h, 0).text += 1, "an invalid descriptor (4)")                                             \
    X(FD(h, 4).bytes = UINT64_MAX, "an invalid descriptor (8)")                                    \
    X(FD(h, 9).other = 01000, "an invalid descriptor (13)")                                        \
    X(FD(h, 9).text = FD(h, 8).text, "an invalid descriptor (13)")                                 \
    X(FD(h, 9).kind = SNAPSHOT_FD_ABSTRACT_LISTENER, "an invalid descriptor (13)")                 \
    X((FD(h, 9).kind = SNAPSHOT_FD_ABSTRACT_LISTENER, FD(h, 9).bytes = 109),                       \
      "an invalid descriptor (13)")                                                                \
    X(FD(h, 1).other = 6, "without its other end (5)")                                             \
    X(FD(h, 4).other = 10, "without its other end (8)")                                            \
    X(FD(h, 4).other = SNAPSHOT_FD_NONE, "without its other end (9)")                              \
    X(WATCH(h, 0).epoll_fd = 6, "epoll watches a descriptor that is not open (3)")                 \
    X(WATCH(h, 1).fd = 20, "epoll watches a descriptor that is not open (20)")                     \
    X(FILE_ROW(h, 0).path = h->cwd, "an invalid file (0)")                                         \
    X(FILE_ROW(h, 1).mode = 0600, "an invalid file (1)")                                           \
    X(FILE_ROW(h, 1).offset = h->memory_bytes, "an invalid file (1)")                              \
    X(FILE_ROW(h, 1).target = UINT32_MAX, "an invalid file (1)")                                   \
    X(FILE_ROW(h, 2).target = UINT32_MAX, "an invalid file (2)")                                   \
    X(SHARE(h, 0).start += 1, "invalid shared memory (0)")                                         \
    X(SHARE(h, 0).start = MAP(h, 2).start, "invalid shared memory (0)")                            \
    X(SHARE(h, 0).fd = 12, "invalid shared memory (0)")                                            \
    X(SHARE(h, 0).fd = 18, "invalid shared memory (0)")                                            \
    X(h->pid = 2, "an invalid process (2)")                                                        \
    X(h->flags = SNAPSHOT_ENDED, "an invalid process (1)")                                         \
    X(h->common_fd = 0, "invalid shared memory (0)")                                               \
    X(h->session = 5, "an invalid process (1)")                                                    \
    X(h->group = 6, "a process in an invalid group (1)")                                           \
    X(NEXT(h)->pid = 1, "an invalid process (1)")                                                  \
    X(NEXT(h)->parent = 6, "an invalid process (6)")                                               \
    X(NEXT(h)->parent = 7, "an invalid process (6)")                                               \
    X(NEXT(h)->session = 7, "an invalid process (6)")                                              \
    X(NEXT(h)->group = 0, "a process in an invalid group (6)")                                     \
    X(NEXT(h)->exit_signal = 65, "an invalid process (6)")                                         \
    X(NEXT(h)->common_fd = 15, "a process that is inconsistent with the first process (6)")        \
    X(NEXT(h)->processes = 2, "a process that is inconsistent with the first process (6)")         \
    X(h->part_bytes += NEXT(h)->part_bytes, "an invalid process (7)")                              \
    X(NEXT(h)->memory_bytes = 0, "a process that is inconsistent with the first process (6)")      \
    X(THREAD(NEXT(h), 0).tid = 5, "threads with incomplete state")                                 \
    X(THREAD(NEXT(h), 1).tid = 7, "an invalid process (7)")                                        \
    X(THREAD(h, 1).tid = 8, "an invalid thread (1)")                                               \
    X(FD(NEXT(h), 0).other = 8, "without its other end (0)")                                       \
    X(FD(NEXT(h), 0).other = 19, "without its other end (0)")                                      \
    X(FD(NEXT(h), 0).kind = SNAPSHOT_FD_EVENT, "an invalid descriptor (0)")                        \
    X(FD(NEXT(h), 1).fd = 16, "an invalid descriptor (16)")                                        \
    X(FD(NEXT(h), 1).other = 17, "epoll watches a descriptor that is not open (0)")                \
    X(WATCH(NEXT(h), 0).fd = 3, "epoll watches a descriptor that is not open (3)")                 \
    X(NEXT(NEXT(h))->parent = 1, "an invalid process (7)")                                         \
    X(NEXT(NEXT(h))->group = 1, "a process in an invalid group (7)")                               \
    X(NEXT(NEXT(h))->flags = 0, "its string table is not terminated")                              \
    X(NEXT(NEXT(h))->flags |= SNAPSHOT_EAGER, "its header is invalid")                             \
    X(NEXT(NEXT(h))->exit_status = 0x10000, "an invalid process (7)")

enum { DAMAGES_START_ = __COUNTER__ };
#define CASE(change, said)                                                                         \
    case __COUNTER__ - DAMAGES_START_ - 1:                                                         \
        (void)(change);                                                                            \
        return said;

/* Does the n-th damage; NULL when there is none. */
static const char *damage(struct snapshot_header *h, int n)
{
    switch (n) {
        DAMAGES(CASE)
    default:
        return nullptr;
    }
}

static void damaged_states_are_refused(void **)
{
    for (int i = 0;; i++) {
        struct buffer b = sample_state();
        struct errmsg msg = {""};
        const char *said = damage((struct snapshot_header *)(void *)b.data, i);
        if (said == nullptr) {
            assert_true(i > 40);
            buffer_close(&b);
            return;
        }
        if (check(&b, &msg) == STATUS_OK || strstr(msg.text, said) == nullptr) {
            fail_msg("damage %d: \"%s\" instead of \"%s\"", i, msg.text, said);
        }
        buffer_close(&b);
    }
}

static struct snapshot_descriptor *connection_ends(struct buffer *b)
{
    struct snapshot_header *h = (void *)b->data;
    return &FD(h, h->sections[SNAPSHOT_DESCRIPTORS].count - SAMPLE_CONNECTION_ENDS);
}

static void damaged_connections_are_refused(void **state)
{
    (void)state;
    struct buffer b = sample_state_with_connections();
    struct errmsg msg = {""};
    struct snapshot_descriptor *ends = connection_ends(&b);
    struct snapshot_descriptor good[SAMPLE_CONNECTION_ENDS];
    memcpy(good, ends, sizeof good);
    assert_int_equal(check(&b, &msg), STATUS_OK);
#define REFUSED(change, said)                                                                      \
    do {                                                                                           \
        (void)(change);                                                                            \
        assert_int_equal(check(&b, &msg), STATUS_CORRUPT);                                         \
        assert_non_null(strstr(msg.text, said));                                                   \
        memcpy(ends, good, sizeof good);                                                           \
    } while (0)
    REFUSED(ends[0].type = AF_UNIX, "an invalid descriptor (30)");
    REFUSED(ends[0].position = 4, "an invalid descriptor (30)");
    REFUSED(ends[0].bytes -= 1, "an invalid descriptor (30)");
    REFUSED(ends[1].bytes += 1, "an invalid descriptor (31)");
    REFUSED(ends[1].offset = 6 * SAMPLE_PAGE_BYTES, "an invalid descriptor (31)");
    REFUSED(ends[0].other = 32, "without its other end (30)");
    REFUSED(ends[0].other = SNAPSHOT_FD_NONE, "without its other end (31)");
    REFUSED(ends[1].kind = SNAPSHOT_FD_SECOND, "without its other end (30)");
    REFUSED(ends[2].other = 32, "without its other end (32)");
    REFUSED(ends[2].other = 33, "without its other end (32)");
#undef REFUSED
    buffer_close(&b);
}

static void cut_states_are_refused(void **)
{
    struct buffer b = sample_state();
    for (size_t size = 0; size < b.size; size++) {
        struct errmsg msg = {""};
        struct status s = snapshot_state_check(bytes_of(b.data, size), &msg);
        assert_int_equal(s.code, STATUS_CORRUPT);
    }
    buffer_close(&b);
}

static void encoding_survives_out_of_memory(void **)
{
    struct snapshot_draft drafts[SAMPLE_PROCESSES];
    struct errmsg msg = {""};
    sample_drafts(drafts);
    for (unsigned delay = 0;; delay++) {
        struct buffer out = {};
        mem_fault(delay, 1);
        struct status s = snapshot_draft_encode(&drafts[0], &out, &msg);
        unsigned hit = mem_fault_clear();
        buffer_close(&out);
        if (hit == 0) {
            assert_true(status_is_ok(s));
            break;
        }
        assert_int_equal(s.code, STATUS_NOMEM);
    }
    for (size_t i = 0; i < SAMPLE_PROCESSES; i++) {
        snapshot_draft_close(&drafts[i]);
    }
}

/* The same machine gives the same facts, and none is missing. */
static void a_machine_has_facts(void **)
{
    struct snapshot_host a;
    struct snapshot_host b;
    struct errmsg msg = {""};
    memset(&a, 0, sizeof a);
    memset(&b, 1, sizeof b);
    assert_true(status_is_ok(snapshot_host_facts(&a, &msg)));
    assert_true(status_is_ok(snapshot_host_facts(&b, &msg)));
    assert_string_equal(a.kernel, b.kernel);
    assert_string_equal(a.cpu, b.cpu);
    assert_string_equal(a.vdso, b.vdso);
    assert_int_equal(strlen(a.vdso), 32);
    char page[16];
    (void)snprintf(page, sizeof page, "%d", getpagesize());
    assert_string_equal(a.page, page);
    const char *start = architecture_own() == &ARCHITECTURE_ARM64 ? "arm64, vectors" : "x86-64-v";
    assert_true(a.kernel[0] != '\0' && strncmp(a.cpu, start, strlen(start)) == 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_whole_state_passes),
        cmocka_unit_test(a_working_set_can_be_set_and_changed),
        cmocka_unit_test(version_4_has_these_bytes),
        cmocka_unit_test(damaged_states_are_refused),
        cmocka_unit_test(damaged_connections_are_refused),
        cmocka_unit_test(cut_states_are_refused),
        cmocka_unit_test(encoding_survives_out_of_memory),
        cmocka_unit_test(a_machine_has_facts),
    };
    return cmocka_run_group_tests_name("snapshot_state", tests, nullptr, nullptr);
}
