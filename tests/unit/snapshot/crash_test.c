/* What the store leaves when it is interrupted. The program is linked with --wrap for every call
 * that changes the disk, so that the n-th of them can be the process's last, or fail. */
#include "common/mem.h"
#include "tests/unit/snapshot/kit.h"

#include <errno.h>
#include <malloc.h>
#include <stdcountof.h>
#include <sys/wait.h>

enum { STEPS_MAX = 200, ENDED = 0, KILLED = 7 };

static struct {
    bool armed;
    bool stays;    /* every later call fails too */
    unsigned left; /* calls before it happens */
    int error;     /* 0: the process ends */
} fault;

/* True when this call is to fail, with errno. */
static bool due(void)
{
    if (!fault.armed) {
        return false;
    }
    if (fault.left > 0) {
        fault.left--;
        return false;
    }
    if (fault.error == 0) {
        _exit(KILLED);
    }
    fault.armed = fault.stays;
    errno = fault.error;
    return true;
}

#define WRAP(type, name, parameters, arguments)                                                    \
    type __real_##name parameters;                                                                 \
    type __wrap_##name parameters;                                                                 \
    type __wrap_##name parameters                                                                  \
    {                                                                                              \
        return due() ? -1 : __real_##name arguments;                                               \
    }
WRAP(ssize_t, write, (int fd, const void *data, size_t size), (fd, data, size))
WRAP(ssize_t, pwrite, (int fd, const void *data, size_t size, off_t at), (fd, data, size, at))
WRAP(int, renameat, (int a, const char *from, int b, const char *to), (a, from, b, to))
WRAP(int, fallocate, (int fd, int mode, off_t at, off_t size), (fd, mode, at, size))

/* Only a process ends here, not the machine: nothing waits for the disk. */
int __wrap_fsync(int fd);
int __wrap_fsync(int)
{
    return due() ? -1 : 0;
}

/* Removing works on a full disk. */
int __real_unlinkat(int at, const char *name, int flags);
int __wrap_unlinkat(int at, const char *name, int flags);
int __wrap_unlinkat(int at, const char *name, int flags)
{
    return fault.error == 0 && due() ? -1 : __real_unlinkat(at, name, flags);
}

/* ---- The scene: a, which shares half of its chunks with b; and what happens to b ---- */

static struct digest name_a, name_b;
static int memory_a, memory_old, memory_new;

/* Four chunks with a page of noise in each: two pages on the disk. */
static int half_noise(unsigned seed)
{
    int memory = kit_memory(4 * KIT_CHUNK);
    for (unsigned i = 0; i < 4; i++) {
        kit_noise(memory, (uint64_t)i * KIT_CHUNK, 4096, i < 2 ? i : seed + i);
    }
    return memory;
}

static void scene_set(struct kit *k)
{
    struct errmsg msg = {""};
    assert_true(status_is_ok(kit_put(k, "a", memory_a, &name_a, &msg)));
    assert_true(status_is_ok(kit_put(k, "b", memory_old, &name_b, &msg)));
}

static struct status replace_b(struct kit *k, struct errmsg *msg)
{
    struct digest name;
    return kit_put(k, "b", memory_new, &name, msg);
}

static struct status delete_b(struct kit *k, struct errmsg *msg)
{
    return snapshot_store_delete(k->store, &name_b, msg);
}

static struct status quarantine_b(struct kit *k, struct errmsg *msg)
{
    return snapshot_store_quarantine(k->store, &name_b, "why", msg);
}

/* All three take 22 pages; b was not used for longest. */
static struct status evict_b(struct kit *k, struct errmsg *msg)
{
    struct digest name;
    clock_virtual_advance_ms(&k->clock, 1);
    snapshot_store_touch(k->store, &name_a);
    return kit_put(k, "c", memory_new, &name, msg);
}

static const struct scene {
    struct status (*act)(struct kit *k, struct errmsg *msg);
    uint64_t bytes_max;
    bool b_stays;
} scenes[] = {
    {replace_b, 16 * KIT_MIB, true},
    {delete_b, 16 * KIT_MIB, false},
    {quarantine_b, 16 * KIT_MIB, false},
    {evict_b, 20 * 4096, false},
};
enum { SCENES_COUNT = countof(scenes) };

static bool b_is(struct kit *k, int memory)
{
    struct snapshot_content c = SNAPSHOT_CONTENT_NONE;
    struct errmsg msg = {""};
    struct status s = snapshot_store_get(k->store, &name_b, nullptr, &c, &msg);
    assert_string_equal(msg.text, "");
    assert_true(status_is_ok(s));
    bool same = kit_same(c.memory_fd, memory);
    snapshot_content_close(&c);
    return same;
}

/* a is whole; b is whole, old or new, or gone; nothing else is left on the disk. */
static void whole_or_none(struct kit *k, const struct scene *scene)
{
    struct snapshot_stats stats;
    kit_expect(k, &name_a, "a", memory_a);
    if (scene->b_stays || kit_has(k, &name_b)) {
        assert_true(b_is(k, memory_old) || b_is(k, memory_new));
    }
    snapshot_store_stats(k->store, &stats);
    assert_int_equal(kit_files(k, ".manifest"), stats.offered);
    assert_int_equal(kit_files(k, ".new"), 0);
    assert_int_equal(kit_disk_bytes(k), stats.bytes);
}

static void child_run(struct kit *k, const struct scene *scene, unsigned step)
{
    struct errmsg msg = {""};
    bool fine = status_is_ok(kit_open(k, scene->bytes_max, false, &msg));
    fault.armed = true;
    fault.error = 0;
    fault.left = step;
    fine = fine && status_is_ok(scene->act(k, &msg));
    fault.armed = false;
    _exit(fine ? ENDED : 1);
}

/* Whichever call is the last of a process, the next one finds whole snapshots only. */
static void a_killed_agent_leaves_whole_snapshots(void **state)
{
    struct kit *k = *state;
    for (size_t i = 0; i < SCENES_COUNT; i++) {
        int result = KILLED;
        for (unsigned step = 0; result == KILLED; step++) {
            int status = 0;
            assert_in_range(step, 0, STEPS_MAX);
            scene_set(k);
            snapshot_store_close(k->store);
            k->store = nullptr;
            pid_t pid = fork();
            assert_true(pid >= 0);
            if (pid == 0) {
                child_run(k, &scenes[i], step);
            }
            assert_int_equal(waitpid(pid, &status, 0), pid);
            assert_true(WIFEXITED(status));
            result = WEXITSTATUS(status);
            kit_reopen(k, (uint64_t)16 * KIT_MIB);
            whole_or_none(k, &scenes[i]);
        }
        assert_int_equal(result, ENDED);
    }
}

/* Whichever call finds the disk full, once or from then on, the store goes on with whole snapshots,
 * and so does the next one. */
static void a_full_disk_leaves_whole_snapshots(void **state)
{
    struct kit *k = *state;
    for (size_t i = 0; i < 2 * SCENES_COUNT; i++) {
        const struct scene *scene = &scenes[i / 2];
        bool happened = true;
        for (unsigned step = 0; happened; step++) {
            struct errmsg msg = {""};
            assert_in_range(step, 0, STEPS_MAX);
            kit_reopen(k, (uint64_t)16 * KIT_MIB);
            scene_set(k);
            kit_reopen(k, scene->bytes_max);
            fault.stays = i % 2 == 1;
            fault.error = ENOSPC;
            fault.left = step;
            fault.armed = true;
            struct status s = scene->act(k, &msg);
            happened = fault.left == 0 && (fault.stays || !fault.armed);
            fault.armed = false;
            assert_true(s.code == STATUS_OK || s.code == STATUS_LIMIT);
            assert_true(status_is_ok(s) || strstr(msg.text, "No space left on device") != nullptr);
            whole_or_none(k, scene);
            kit_reopen(k, scene->bytes_max);
            whole_or_none(k, scene);
        }
    }
}

/* The same for each allocation; get and open too. */
static void out_of_memory_leaves_whole_snapshots(void **state)
{
    struct kit *k = *state;
    for (size_t i = 0; i < SCENES_COUNT; i++) {
        bool happened = true;
        for (unsigned step = 0; happened; step++) {
            struct errmsg msg = {""};
            assert_in_range(step, 0, 10 * STEPS_MAX);
            scene_set(k);
            mem_fault(step, 1);
            struct status s = scenes[i].act(k, &msg);
            happened = mem_fault_clear() > 0;
            assert_true(s.code == STATUS_OK || s.code == STATUS_NOMEM);
            assert_true(status_is_ok(s) || strstr(msg.text, "out of memory") != nullptr);
            whole_or_none(k, &scenes[i]);
        }
    }
}

static void get_and_open_survive_oom(void **state)
{
    struct kit *k = *state;
    bool happened = true;
    scene_set(k);
    for (unsigned step = 0; happened; step++) {
        struct errmsg msg = {""};
        struct snapshot_content c = SNAPSHOT_CONTENT_NONE;
        assert_in_range(step, 0, STEPS_MAX);
        mem_fault(step, 1);
        struct status s = snapshot_store_get(k->store, &name_a, nullptr, &c, &msg);
        happened = mem_fault_clear() > 0;
        /* A working set that cannot be read is none. */
        assert_true(s.code == STATUS_OK || (happened && s.code == STATUS_NOMEM));
        assert_true(status_is_ok(s) || strstr(msg.text, "out of memory") != nullptr);
        snapshot_content_close(&c);
    }
    happened = true;
    for (unsigned step = 0; happened; step++) {
        struct errmsg msg = {""};
        assert_in_range(step, 0, 10 * STEPS_MAX);
        snapshot_store_close(k->store);
        k->store = nullptr;
        mem_fault(step, 1);
        struct status s = kit_open(k, (uint64_t)16 * KIT_MIB, true, &msg);
        happened = mem_fault_clear() > 0;
        assert_true(s.code == STATUS_OK || s.code == STATUS_NOMEM);
        if (!status_is_ok(s)) {
            assert_non_null(strstr(msg.text, "out of memory"));
            kit_reopen(k, (uint64_t)16 * KIT_MIB);
        }
        whole_or_none(k, &scenes[0]);
    }
}

static int crash_setup(void **state)
{
    memory_a = half_noise(10);
    memory_old = half_noise(20);
    memory_new = half_noise(30);
    /* Hundreds of stores come and go here: memory that was touched once is used again. */
    (void)mallopt(M_MMAP_THRESHOLD, 32 * KIT_MIB);
    (void)mallopt(M_TRIM_THRESHOLD, 64 * KIT_MIB);
    (void)kit_setup(state);
    struct kit *k = *state;
    k->threads = 1;
    kit_reopen(k, (uint64_t)16 * KIT_MIB);
    return 0;
}

static int crash_teardown(void **state)
{
    (void)close(memory_a);
    (void)close(memory_old);
    (void)close(memory_new);
    return kit_teardown(state);
}

int main(void)
{
#define CRASH_TEST(f) cmocka_unit_test_setup_teardown(f, crash_setup, crash_teardown)
    const struct CMUnitTest tests[] = {
        CRASH_TEST(a_killed_agent_leaves_whole_snapshots),
        CRASH_TEST(a_full_disk_leaves_whole_snapshots),
        CRASH_TEST(out_of_memory_leaves_whole_snapshots),
        CRASH_TEST(get_and_open_survive_oom),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
