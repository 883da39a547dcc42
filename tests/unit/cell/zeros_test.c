/* What the sentry has a thread do for mremap, done by this process in its own memory: detour_take,
 * detour_call and origin_leave_files are the test's. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/sentry/detour.h"
#include "agent/cell/sentry/origin.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { FILE_PAGES = 8 };
#define PAGE ((size_t)getpagesize())

static int calls, fails_at; /* fails_at: 0: none */

int64_t detour_call(struct detour *, long number, const uint64_t a[6])
{
    if (++calls == fails_at) {
        return -ENOMEM;
    }
    long result = syscall(number, a[0], a[1], a[2], a[3], a[4], a[5]);
    return result == -1 ? -errno : result;
}

struct answer detour_take(struct sentry *, const struct sentry_call *, detour_steps *steps,
                          const void *plan)
{
    return answer(steps(nullptr, plan));
}

static enum { ANONYMOUS, FILES, OWN } origin;

int origin_leave_files(const struct guest *, struct memory_map[MEMORY_MAPS_MAX], int count)
{
    return origin == OWN ? -ENOENT : origin == FILES ? 0 : count;
}

static struct sentry sentry;
static int memory_fd;

static int setup(void **)
{
    static uint8_t eights[FILE_PAGES * (64 << 10)]; /* enough for the largest pages */
    const size_t size = FILE_PAGES * PAGE;
    struct stat st;
    memset(eights, 8, sizeof eights);
    memory_fd = memfd_create("memory", MFD_CLOEXEC);
    sentry.proc_fd = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    bool good = write(memory_fd, eights, size) == (ssize_t)size && fstat(memory_fd, &st) == 0 &&
                sentry.proc_fd >= 0;
    sentry.memory_device = st.st_dev;
    return good ? 0 : 1;
}

static struct answer ask(const void *at, size_t old, size_t new, uint64_t flags)
{
    const uint64_t a[6] = {(uintptr_t)at, old, new, flags};
    const struct sentry_call c = {
        .guest = {.proc_fd = sentry.proc_fd, .tid = getpid()}, .number = SYS_mremap, .a = a};
    calls = 0;
    return call_mremap(&sentry, &c);
}

/* Pages between two that are not theirs, so that nothing grows where it is. */
static uint8_t *fenced(size_t pages)
{
    uint8_t *at = mmap(nullptr, (pages + 2) * PAGE, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    assert_ptr_not_equal(at, MAP_FAILED);
    return at + PAGE;
}

static void map_page(uint8_t *at, int protection, int flags, int fd)
{
    assert_ptr_equal(mmap(at, PAGE, protection, flags | MAP_FIXED, fd, 0), at);
}

static void assert_pages(const uint8_t *at, size_t pages, uint8_t value)
{
    for (size_t i = 0; i < pages * PAGE; i++) {
        assert_int_equal(at[i], value);
    }
}

/* Of the snapshot's file, of no file, and of the file again. */
static uint8_t *three_maps(int protection)
{
    uint8_t *at = fenced(3);
    for (size_t i = 0; i < 3; i++) {
        bool from_file = i != 1;
        map_page(at + i * PAGE, PROT_READ | PROT_WRITE,
                 MAP_PRIVATE | (from_file ? 0 : MAP_ANONYMOUS), from_file ? memory_fd : -1);
        memset(at + i * PAGE, (int)i + 1, PAGE / 2);
    }
    assert_int_equal(mprotect(at, 3 * PAGE, protection), 0);
    return at;
}

static void assert_three(const uint8_t *at)
{
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(at[i * PAGE], i + 1);
        assert_int_equal(at[i * PAGE + PAGE - 1], i == 1 ? 0 : 8);
    }
}

static void a_failed_remap_leaves_memory_as_it_was(void **)
{
    const uint8_t *at = three_maps(PROT_READ | PROT_EXEC);
    /* The first call tries whether there is room behind; these make room elsewhere and move three
     * maps there. */
    for (fails_at = 2; fails_at <= 6; fails_at++) {
        assert_int_equal(ask(at, 3 * PAGE, 5 * PAGE, MREMAP_MAYMOVE).value, -ENOMEM);
        assert_three(at);
    }
    fails_at = 0;
    int64_t result = ask(at, 3 * PAGE, 5 * PAGE, MREMAP_MAYMOVE).value;
    assert_true(result > 0);
    assert_three((const uint8_t *)(uintptr_t)result);
    assert_pages((const uint8_t *)(uintptr_t)result + 3 * PAGE, 2, 0);
}

/* So that the program's limits have room for it. */
static void a_move_copies_nothing(void **)
{
    const uint8_t *at = three_maps(PROT_NONE);
    int64_t result = ask(at, 3 * PAGE, 4 * PAGE, MREMAP_MAYMOVE).value;
    assert_true(result > 0);
    uint8_t *moved = (uint8_t *)(uintptr_t)result;
    assert_int_equal(mprotect(moved, 4 * PAGE, PROT_READ), 0);
    assert_three(moved);
    assert_pages(moved + 3 * PAGE, 1, 0);
    assert_int_equal(mprotect((void *)(uintptr_t)at, PAGE, PROT_READ), -1);
}

/* What follows in that file is not there. */
static void what_was_a_file_does_not_grow(void **)
{
    uint8_t *at = fenced(1);
    map_page(at, PROT_READ | PROT_WRITE, MAP_PRIVATE, memory_fd);
    origin = FILES;
    assert_int_equal(ask(at, PAGE, 2 * PAGE, MREMAP_MAYMOVE).value, -ENOMEM);
    origin = OWN;
    assert_true(ask(at, PAGE, 2 * PAGE, MREMAP_MAYMOVE).go_on);
    origin = ANONYMOUS;
    assert_int_equal(calls, 0);
    assert_pages(at, 1, 8);
}

static void other_memory_is_left_to_the_kernel(void **)
{
    const int both = PROT_READ | PROT_WRITE;
    uint8_t *at = fenced(2);
    map_page(at, both, MAP_PRIVATE | MAP_ANONYMOUS, -1);
    map_page(at + PAGE, both, MAP_SHARED, memory_fd);
    for (size_t i = 0; i < 2; i++) {
        assert_true(ask(at + i * PAGE, PAGE, 2 * PAGE, MREMAP_MAYMOVE).go_on);
    }
    assert_true(ask(at, 2 * PAGE, 3 * PAGE, MREMAP_MAYMOVE).go_on);
    assert_int_equal(calls, 0);
}

/* The kernel may: then what is given back there later would have the file's bytes again. */
static void the_file_does_not_move_with_other_memory(void **)
{
    uint8_t *at = fenced(3);
    map_page(at, PROT_READ | PROT_WRITE, MAP_SHARED, memory_fd);
    map_page(at + PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE, memory_fd);
    for (size_t i = 0; i < 2; i++) { /* The last page cannot be read. */
        const uint8_t *two = at + i * PAGE;
        assert_int_equal(ask(two, 2 * PAGE, 3 * PAGE, MREMAP_MAYMOVE).value, -EFAULT);
    }
    assert_int_equal(calls, 0);
}

static void a_row_of_maps_grows_up_to_a_limit(void **)
{
    enum { MOST = MEMORY_MAPS_MAX };
    uint8_t *at = fenced(MOST + 1);
    for (size_t i = 0; i < MOST + 1; i++) { /* The same page each time: none joins the next. */
        map_page(at + i * PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE, memory_fd);
    }
    assert_int_equal(ask(at, (MOST + 1) * PAGE, (MOST + 2) * PAGE, MREMAP_MAYMOVE).value, -EFAULT);
    int64_t result = ask(at, MOST * PAGE, (MOST + 1) * PAGE, MREMAP_MAYMOVE).value;
    assert_true(result > 0);
    assert_pages((const uint8_t *)(uintptr_t)result, MOST, 8);
    assert_pages((const uint8_t *)(uintptr_t)result + MOST * PAGE, 1, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_failed_remap_leaves_memory_as_it_was),
        cmocka_unit_test(a_move_copies_nothing),
        cmocka_unit_test(what_was_a_file_does_not_grow),
        cmocka_unit_test(other_memory_is_left_to_the_kernel),
        cmocka_unit_test(the_file_does_not_move_with_other_memory),
        cmocka_unit_test(a_row_of_maps_grows_up_to_a_limit),
    };
    return cmocka_run_group_tests_name("cell_zeros", tests, setup, nullptr);
}
