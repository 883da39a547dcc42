/* What the sentry makes of /proc/TID/status, without a cell. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/cell/sentry/calls.h"
#include "agent/cell/sentry/made.h"
#include "agent/cell/sentry/memory.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

static void memory_is_read_from_both_kinds_of_groups(void **)
{
    struct made_memory m;
    made_memory_parse("anon 4096\nfile 20480\nkernel 1024\nshmem 8192\n", &m);
    assert_int_equal(m.held_bytes, 4096 + 8192 + 1024);
    assert_int_equal(m.shared_bytes, 8192);
    assert_int_equal(m.cached_bytes, 20480 - 8192);
    made_memory_parse("cache 20480\nrss 4096\nrss_huge 0\nshmem 8192\n", &m);
    assert_int_equal(m.held_bytes, 4096 + 8192);
    assert_int_equal(m.cached_bytes, 20480 - 8192);
    made_memory_parse("", &m);
    assert_int_equal(m.held_bytes + m.shared_bytes + m.cached_bytes, 0);
}

static void a_cell_sees_the_processors_that_it_can_keep_busy(void **)
{
    static const uint32_t rows[][2] = {{0, 1},    {10, 1},   {1000, 1},
                                       {1001, 2}, {8000, 8}, {UINT32_MAX, CPU_SETSIZE}};
    cpu_set_t all;
    assert_int_equal(sched_getaffinity(0, sizeof all, &all), 0);
    const uint32_t host = (uint32_t)CPU_COUNT(&all);
    for (size_t i = 0; i < countof(rows); i++) {
        assert_int_equal(made_cpus(rows[i][0]), rows[i][1] < host ? rows[i][1] : host);
    }
}

static void the_cpu_mask_is_as_long_as_the_kernel_s(void **)
{
    static const struct made cell = {.cpus = 3, .mask_bytes = 24};
    uint64_t mask[MADE_MASK_WORDS];
    assert_int_equal(made_mask(&cell, 512, mask), 24);
    assert_true(mask[0] == 7 && mask[1] == 0 && mask[2] == 0);
    assert_int_equal(made_mask(&cell, 8, mask), 8);
    assert_true(made_mask(&cell, 0, mask) == -EINVAL && made_mask(&cell, 12, mask) == -EINVAL);
    assert_true(made_mask_bytes() * 8 >= made_cpus(UINT32_MAX));
}

static void facts_are_read_from_status(void **)
{
    struct guest_facts f;
    assert_int_equal(
        guest_facts_parse("Name:\tx\nUmask:\t0027\nState:\tR\nTgid:\t4711\nPid:\t4712\n"
                          "NStgid:\t4711\t7\nNSpid:\t4712\t8\n",
                          &f),
        0);
    assert_int_equal(f.process, 4711);
    assert_int_equal(f.inner_process, 7);
    assert_int_equal(f.inner_thread, 8);
}

/* A process chooses its name. */
static void a_name_cannot_pose_as_a_fact(void **)
{
    struct guest_facts f;
    assert_int_equal(guest_facts_parse("Name:\tTgid:\t777\nUmask:\t0022\nTgid:\t1\nNStgid:\t1\n"
                                       "NSpid:\t1\n",
                                       &f),
                     0);
    assert_int_equal(f.process, 1);
    static const char *const bad[] = {
        "",
        "Name:\tx",
        "Name:\tx\nUmask:\t0022\n",
        "Name:\tx\nUmask:\t0022\nTgid:\t0x1\nNStgid:\t1\nNSpid:\t1\n",
        "Name:\tx\nUmask:\t0022\nTgid:\t99999999999999\nNStgid:\t1\nNSpid:\t1\n",
    };
    for (size_t i = 0; i < countof(bad); i++) {
        assert_int_equal(guest_facts_parse(bad[i], &f), -EINVAL);
    }
}

static void the_stack_is_read_from_its_call(void **)
{
    uint64_t at = 0;
    assert_int_equal(guest_stack_parse("15 0x1 0x2 0x3 0x4 0x5 0x6 0x7ffc01020304 0x40\n", &at), 0);
    assert_int_equal(at, 0x7ffc01020304);
    assert_int_equal(guest_stack_parse("running\n", &at), -EAGAIN);
    assert_int_equal(guest_stack_parse("-1 0x7ffc01020304 0x40\n", &at), -EINVAL);
    assert_int_equal(guest_stack_parse("", &at), -EINVAL);
    assert_int_equal(at, 0x7ffc01020304);
}

static void maps_are_read_from_their_lines(void **)
{
    struct memory_map m;
    assert_true(memory_map_parse(
        "7f1c2a000000-7f1c2a021000 rw-p 00003000 00:01 1034 /memfd:a (deleted)", &m));
    assert_int_equal(m.start, 0x7f1c2a000000);
    assert_int_equal(m.end, 0x7f1c2a021000);
    assert_int_equal(m.protection, PROT_READ | PROT_WRITE);
    assert_int_equal(m.device, makedev(0, 1));
    assert_false(m.shared);
    assert_true(memory_map_parse("00400000-00401000 r-xs 00000000 fe:10 7", &m));
    assert_int_equal(m.protection, PROT_READ | PROT_EXEC);
    assert_int_equal(m.device, makedev(0xfe, 0x10));
    assert_true(m.shared);
    assert_false(memory_map_parse("", &m));
    assert_false(memory_map_parse("00400000-00401000 r-x 0 0:0 0", &m));
    assert_false(memory_map_parse("x-y rw-p 0 0:0 0", &m));
}

/* In the test's own memory: three pages of a memory file, the middle one anonymous, and a shared
 * one behind them. */
static void private_maps_of_memory_files_are_found(void **)
{
    const size_t page = (size_t)getpagesize();
    struct stat st;
    int fd = memfd_create("memory", MFD_CLOEXEC);
    assert_int_equal(ftruncate(fd, (off_t)(4 * page)), 0);
    assert_int_equal(fstat(fd, &st), 0);
    char *at = mmap(nullptr, 4 * page, PROT_READ | PROT_WRITE, MAP_PRIVATE, fd, 0);
    assert_ptr_equal(
        mmap(at + page, page, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED, -1, 0),
        at + page);
    assert_ptr_equal(mmap(at + 3 * page, page, PROT_READ, MAP_SHARED | MAP_FIXED, fd, 0),
                     at + 3 * page);
    int maps = open("/proc/self/maps", O_RDONLY | O_CLOEXEC);
    const struct memory_range range = {(uintptr_t)at, (uintptr_t)at + 4 * page};
    struct memory_map found[MEMORY_MAPS_MAX];
    for (int asks = 0; asks < 2; asks++) {
        int count = memory_maps_search(maps, asks != 0, range, st.st_dev, found);
        if (asks == 1 && count == -ENOTTY) {
            continue; /* an older kernel */
        }
        assert_int_equal(count, 2);
        assert_int_equal(found[0].start, range.start);
        assert_int_equal(found[0].end, range.start + page);
        assert_int_equal(found[1].start, range.start + 2 * page);
        assert_int_equal(found[1].end, range.start + 3 * page);
        assert_int_equal(found[1].protection, PROT_READ | PROT_WRITE);
        assert_int_equal(lseek(maps, 0, SEEK_SET), 0);
        count = memory_maps_search(maps, asks != 0, range, MEMORY_ANY_DEVICE, found);
        assert_int_equal(count, 4);
        assert_int_equal(found[1].device, 0);
        assert_true(found[3].shared);
        assert_int_equal(found[3].end, range.end);
    }
    (void)close(maps);
    (void)close(fd);
    (void)munmap(at, 4 * page);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(memory_is_read_from_both_kinds_of_groups),
        cmocka_unit_test(a_cell_sees_the_processors_that_it_can_keep_busy),
        cmocka_unit_test(the_cpu_mask_is_as_long_as_the_kernel_s),
        cmocka_unit_test(facts_are_read_from_status),
        cmocka_unit_test(a_name_cannot_pose_as_a_fact),
        cmocka_unit_test(the_stack_is_read_from_its_call),
        cmocka_unit_test(maps_are_read_from_their_lines),
        cmocka_unit_test(private_maps_of_memory_files_are_found),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
