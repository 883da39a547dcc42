/* Calls that change anonymous memory, each on memory of its own from before the snapshot: the
 * answer is what they returned and what is in the memory then. It says no address. */
#include "guest.h"

#include <errno.h>
#include <fcntl.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#ifndef MADV_GUARD_INSTALL
#define MADV_GUARD_INSTALL 102
#define MADV_GUARD_REMOVE 103
#endif

#define BYTES (64 * PAGE)
enum { RUNS_MAX = 8 };

/* A row of its own: a page in front that cannot be read, BYTES of sevens, and as much behind that
 * cannot be read. */
static uint8_t *fenced_sevens(void)
{
    uint8_t *at = mmap(nullptr, PAGE + 2 * BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    must(at != MAP_FAILED && mprotect(at + PAGE, BYTES, PROT_READ | PROT_WRITE) == 0, "sevens");
    memset(at + PAGE, 7, BYTES);
    return at + PAGE;
}

/* "7*4096 0*8192": every byte is looked at. */
static void say_bytes(const uint8_t *at, size_t size)
{
    size_t start = 0;
    int runs = 0;
    for (size_t i = 1; i <= size && runs < RUNS_MAX; i++) {
        if (i == size || at[i] != at[start]) {
            say(" %u*%zu", at[start], i - start);
            start = i;
            runs++;
        }
    }
}

/* What mremap answered; the memory is written to as well. */
static uint8_t *say_remapped(void *result, size_t size)
{
    uint8_t *at = result;
    if (result == MAP_FAILED) {
        say(" %s", strerrorname_np(errno));
        return nullptr;
    }
    say_bytes(at, size);
    at[size - 1] = 1;
    return at;
}

/* ---- mremap ---- */

/* Twice: the first time leaves several maps in a restored process. */
static void grow(uint8_t *at)
{
    at = say_remapped(mremap(at, BYTES, 3 * BYTES, MREMAP_MAYMOVE), 3 * BYTES);
    (void)say_remapped(mremap(at, 3 * BYTES, 5 * BYTES, MREMAP_MAYMOVE), 5 * BYTES);
}

static void grow_in_place(uint8_t *at)
{
    must(munmap(at + BYTES, BYTES) == 0, "munmap");
    const uint8_t *there = say_remapped(mremap(at, BYTES, 2 * BYTES, 0), 2 * BYTES);
    say(there == at ? " in place" : " elsewhere");
}

static void grow_without_room(uint8_t *at)
{
    (void)say_remapped(mremap(at, BYTES, 2 * BYTES, 0), 2 * BYTES);
    say_bytes(at, BYTES);
}

/* Behind the part lies memory of the same map. */
static void grow_a_part(uint8_t *at)
{
    (void)say_remapped(mremap(at + PAGE, PAGE, 2 * PAGE, 0), 2 * PAGE);
    (void)say_remapped(mremap(at + PAGE, PAGE, BYTES, MREMAP_MAYMOVE), BYTES);
    say_bytes(at, PAGE);
    say_bytes(at + 2 * PAGE, BYTES - 2 * PAGE);
}

static void go_to(uint8_t *at, size_t size)
{
    const int flags = MREMAP_MAYMOVE | MREMAP_FIXED;
    uint8_t *to = mmap(nullptr, 4 * BYTES, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    const uint8_t *there = say_remapped(mremap(at, BYTES, size, flags, to + BYTES), size);
    say(there == to + BYTES ? " there" : " elsewhere");
    say_bytes(to, BYTES);
    say_bytes(to + BYTES + size, 3 * BYTES - size);
}

static void grow_elsewhere(uint8_t *at)
{
    go_to(at, 2 * BYTES);
}

static void shrink_elsewhere(uint8_t *at)
{
    go_to(at, BYTES / 2);
}

static void shrink(uint8_t *at)
{
    (void)say_remapped(mremap(at, BYTES, PAGE, MREMAP_MAYMOVE), PAGE);
}

static void leave_zeros(uint8_t *at)
{
    const int flags = MREMAP_MAYMOVE | MREMAP_DONTUNMAP;
    (void)say_remapped(mremap(at, BYTES, BYTES, flags, nullptr), BYTES);
    say_bytes(at, BYTES);
}

static void remap_wrongly(uint8_t *at)
{
    const int fixed = MREMAP_MAYMOVE | MREMAP_FIXED;
    (void)say_remapped(mremap(at, 0, BYTES, MREMAP_MAYMOVE), BYTES);
    (void)say_remapped(mremap(at, BYTES, 0, MREMAP_MAYMOVE), BYTES);
    (void)say_remapped(mremap(at + 1, PAGE, 2 * PAGE, MREMAP_MAYMOVE), BYTES);
    (void)say_remapped(mremap(at, BYTES, 2 * BYTES, fixed, at + PAGE), BYTES);
    (void)say_remapped(mremap(at, BYTES, 2 * BYTES, MREMAP_FIXED, at + BYTES), BYTES);
    (void)say_remapped(mremap(at, 2 * BYTES, 3 * BYTES, MREMAP_MAYMOVE), BYTES); /* two kinds */
    say_bytes(at, BYTES);
}

static void grow_in_a_child(uint8_t *at)
{
    int status = 0;
    pid_t child = fork();
    if (child == 0) {
        const uint8_t *grown = mremap(at, BYTES, 2 * BYTES, MREMAP_MAYMOVE);
        _exit(grown != MAP_FAILED && grown[BYTES - 1] == 7 && grown[BYTES] == 0 &&
                      memcmp(grown + BYTES, grown + BYTES + 1, BYTES - 1) == 0
                  ? 1
                  : 2);
    }
    must(child > 0 && waitpid(child, &status, 0) == child, "fork");
    say(" %d", WEXITSTATUS(status));
    say_bytes(at, BYTES);
}

/* ---- madvise, and others ---- */

static void say_result(int result)
{
    say(" %s", result == 0 ? "0" : strerrorname_np(errno));
}

static void give_back(uint8_t *at)
{
    const uintptr_t tagged = (uintptr_t)(at + BYTES - PAGE) | processor_tag;
    say_result(madvise(at + PAGE, BYTES / 2, MADV_DONTNEED));
    say_result(madvise((void *)tagged, PAGE, MADV_DONTNEED));
    say_bytes(at, BYTES);
    say_result(mprotect(at, PAGE, PROT_NONE));
    say_result(madvise(at, PAGE, MADV_DONTNEED));
    say_result(mprotect(at, PAGE, PROT_READ));
    say_bytes(at, PAGE);
}

/* Its bytes are there or zeros until they are written to. */
static void give_back_later(uint8_t *at)
{
    say_result(madvise(at, BYTES, MADV_FREE));
    must(at[PAGE] == 7 || at[PAGE] == 0, "MADV_FREE");
    memset(at, 8, BYTES);
    say_bytes(at, BYTES);
}

/* Linux 6.13. What a guard was on is zeros. */
static void guard(uint8_t *at)
{
    say_result(madvise(at + PAGE, PAGE, MADV_GUARD_INSTALL));
    say_result(madvise(at + PAGE, PAGE, MADV_GUARD_REMOVE));
    say_bytes(at, BYTES);
}

static void advise(uint8_t *at)
{
    static const int advices[] = {
        MADV_NORMAL,   MADV_RANDOM,     MADV_SEQUENTIAL,    MADV_WILLNEED,
        MADV_DONTFORK, MADV_DOFORK,     MADV_MERGEABLE,     MADV_UNMERGEABLE,
        MADV_HUGEPAGE, MADV_NOHUGEPAGE, MADV_DONTDUMP,      MADV_DODUMP,
        MADV_COLD,     MADV_PAGEOUT,    MADV_POPULATE_READ, MADV_POPULATE_WRITE,
    };
    for (size_t i = 0; i < countof(advices); i++) {
        say_result(madvise(at, BYTES, advices[i]));
    }
    say(madvise(at, BYTES, MADV_REMOVE) == 0 ? " removed" : " not shared");
    say_result(mlock(at, PAGE));
    say_result(munlock(at, PAGE));
    say_result(msync(at, BYTES, MS_SYNC));
    say_bytes(at, BYTES);
}

static const struct {
    const char *name;
    void (*run)(uint8_t *at);
} rows[] = {
    {"grow", grow},
    {"grow in place", grow_in_place},
    {"grow without room", grow_without_room},
    {"grow a part", grow_a_part},
    {"grow elsewhere", grow_elsewhere},
    {"shrink elsewhere", shrink_elsewhere},
    {"shrink", shrink},
    {"leave zeros", leave_zeros},
    {"remap wrongly", remap_wrongly},
    {"grow in a child", grow_in_a_child},
    {"give back", give_back},
    {"give back later", give_back_later},
    {"guard", guard},
    {"advise", advise},
};
enum { ROWS = countof(rows) };

static uint8_t *areas[ROWS];

void anonymous_prepare(void)
{
    for (size_t i = 0; i < ROWS; i++) {
        areas[i] = fenced_sevens();
    }
}

void anonymous_answer(const char *)
{
    for (size_t i = 0; i < ROWS; i++) {
        say("%s:", rows[i].name);
        rows[i].run(areas[i]);
        say("\n");
    }
    anonymous_prepare();
}

/* ---- A file between anonymous memory ---- */

static uint8_t *between;

void between_prepare(void)
{
    int fd = open("/proc/self/exe", O_RDONLY);
    between = fenced_sevens();
    must(fd >= 0 && mmap(between + PAGE, PAGE, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_FIXED, fd,
                         0) == between + PAGE,
         "mmap");
    (void)close(fd);
}

/* All is given back, whatever may be done with it, and the file has its bytes again. */
void between_answer(const char *)
{
    must(mprotect(between + 2 * PAGE, PAGE, PROT_READ) == 0, "mprotect");
    say_result(madvise(between, 3 * PAGE, MADV_DONTNEED));
    say_bytes(between, PAGE);
    say(" %.3s", (const char *)between + PAGE + 1);
    say_bytes(between + 2 * PAGE, PAGE);
}
