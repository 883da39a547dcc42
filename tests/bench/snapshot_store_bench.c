/* What it costs to store the memory of a Python process and to open it again, beside floors:
 * reading the same file, and writing the same memory without opening anything. Lines "name value
 * unit".
 *
 *     snapshot_store_bench FOLDER [TURNS]        the folder's disk is measured; about ten
 *     seconds */
#include "agent/snapshot/store/store.h"
#include "common/cleanup.h"
#include "common/mem.h"

#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <spawn.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>

enum { TURNS_DEFAULT = 9, TURNS_MAX = 1000, STEP_BYTES = 256 << 10, PATH_BYTES = 512 };

static double clock_ms(clockid_t clock)
{
    struct timespec t;
    (void)clock_gettime(clock, &t);
    return (double)t.tv_sec * 1e3 + (double)t.tv_nsec / 1e6;
}

static double now_ms(void)
{
    return clock_ms(CLOCK_MONOTONIC);
}

static void must(bool fine, const char *what)
{
    if (!fine) {
        (void)fprintf(stderr, "snapshot_store_bench: %s\n", what);
        exit(1);
    }
}

/* ---- The memory of a process ---- */

static const char program[] =
    "import asyncio, array, decimal, email.message, http.client, json, logging, sqlite3, ssl, sys\n"
    "table = {i: {'id': i, 'name': 'row %d' % i} for i in range(160000)}\n"
    "numbers = array.array('d', range(4000000))\n"
    "print('ready', flush=True)\n"
    "sys.stdin.read()\n";

/* Copies each readable map to the end of the memory file. */
static uint64_t maps_copy(pid_t pid, int memory)
{
    static uint8_t block[STEP_BYTES];
    char path[64];
    char line[1024];
    uint64_t end = 0;
    (void)snprintf(path, sizeof path, "/proc/%d/maps", pid);
    AUTO_FILE FILE *maps = fopen(path, "re");
    (void)snprintf(path, sizeof path, "/proc/%d/mem", pid);
    AUTO_CLOSE int from = open(path, O_RDONLY | O_CLOEXEC);
    must(maps != nullptr && from >= 0, "cannot read the memory of a child");
    while (fgets(line, sizeof line, maps) != nullptr) {
        uint64_t at = 0, to = 0;
        if (sscanf(line, "%" SCNx64 "-%" SCNx64 " r", &at, &to) != 2 || strstr(line, "[v")) {
            continue;
        }
        while (at < to) {
            size_t size = to - at < STEP_BYTES ? (size_t)(to - at) : STEP_BYTES;
            ssize_t got = pread(from, block, size, (off_t)at);
            if (got <= 0) {
                break; /* Reserved, or beyond a file's end. */
            }
            must(pwrite(memory, block, (size_t)got, (off_t)end) == got, "no memory");
            at += (uint64_t)got;
            end += (uint64_t)got;
        }
    }
    return end;
}

static int process_memory(uint64_t *size)
{
    extern char **environ;
    char python[] = "python3", flag[] = "-c";
    char *args[] = {python, flag, (char *)(uintptr_t)program, nullptr};
    int in[2], out[2], memory = memfd_create("process", MFD_CLOEXEC);
    posix_spawn_file_actions_t actions;
    char ready = 0;
    pid_t pid = 0;
    must(memory >= 0 && pipe2(in, O_CLOEXEC) == 0 && pipe2(out, O_CLOEXEC) == 0, "no pipes");
    must(posix_spawn_file_actions_init(&actions) == 0 &&
             posix_spawn_file_actions_adddup2(&actions, in[0], 0) == 0 &&
             posix_spawn_file_actions_adddup2(&actions, out[1], 1) == 0 &&
             posix_spawnp(&pid, python, &actions, nullptr, args, environ) == 0,
         "python3 does not start");
    (void)posix_spawn_file_actions_destroy(&actions);
    (void)close(in[0]);
    (void)close(out[1]);
    must(read(out[0], &ready, 1) == 1, "python3 ended");
    *size = maps_copy(pid, memory);
    (void)close(in[1]);
    (void)close(out[0]);
    (void)waitpid(pid, nullptr, 0);
    return memory;
}

/* ---- Times ---- */

static int compare(const void *a, const void *b)
{
    const double x = *(const double *)a, y = *(const double *)b;
    return (x > y) - (x < y);
}

static void print_times(const char *name, double *ms, int count)
{
    qsort(ms, (size_t)count, sizeof *ms, compare);
    (void)printf("%s_min %.1f ms\n%s_p50 %.1f ms\n", name, ms[0], name, ms[count / 2]);
}

/* Calls fn with each file of the folder; sums what it answers. */
static uint64_t each_file(const char *folder, uint64_t (*fn)(int fd))
{
    uint64_t sum = 0;
    DIR *dir = opendir(folder);
    must(dir != nullptr, "no folder");
    for (struct dirent *d = readdir(dir); d != nullptr; d = readdir(dir)) {
        AUTO_CLOSE int fd = openat(dirfd(dir), d->d_name, O_RDONLY | O_CLOEXEC);
        sum += d->d_type == DT_REG && fd >= 0 ? fn(fd) : 0;
    }
    (void)closedir(dir);
    return sum;
}

static uint64_t forget(int fd)
{
    return (uint64_t)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
}

static uint64_t read_whole(int fd)
{
    static uint8_t block[STEP_BYTES];
    uint64_t sum = 0;
    for (ssize_t got = 1; got > 0; sum += (uint64_t)got) {
        got = read(fd, block, sizeof block);
        must(got >= 0, "cannot read");
    }
    return sum;
}

static double get_once(struct snapshot_store *s, const struct digest *name)
{
    struct snapshot_content c = SNAPSHOT_CONTENT_NONE;
    struct errmsg msg = {""};
    double begin = now_ms();
    must(status_is_ok(snapshot_store_get(s, name, nullptr, &c, &msg)), msg.text);
    double took = now_ms() - begin;
    snapshot_content_close(&c);
    return took;
}

static double copy_once(int memory, uint64_t size)
{
    static uint8_t block[STEP_BYTES];
    AUTO_CLOSE int to = memfd_create("copy", MFD_CLOEXEC);
    double begin = now_ms();
    for (uint64_t at = 0; at < size;) {
        ssize_t got = pread(memory, block, sizeof block, (off_t)at);
        must(got > 0 && pwrite(to, block, (size_t)got, (off_t)at) == got, "no memory");
        at += (uint64_t)got;
    }
    return now_ms() - begin;
}

static void bench_get(struct snapshot_store *s, const char *folder, const struct digest *name,
                      int memory, uint64_t size, int turns)
{
    static double cold[TURNS_MAX], warm[TURNS_MAX], floor_disk[TURNS_MAX], floor_copy[TURNS_MAX];
    static double cpu[TURNS_MAX]; /* of all threads: what else runs does not count */
    uint64_t bytes = 0;
    for (int i = 0; i < turns; i++) {
        (void)each_file(folder, forget);
        double begin = now_ms();
        bytes = each_file(folder, read_whole);
        floor_disk[i] = now_ms() - begin;
        (void)each_file(folder, forget);
        cold[i] = get_once(s, name);
        begin = clock_ms(CLOCK_PROCESS_CPUTIME_ID);
        warm[i] = get_once(s, name);
        cpu[i] = clock_ms(CLOCK_PROCESS_CPUTIME_ID) - begin;
        floor_copy[i] = copy_once(memory, size);
    }
    (void)printf("files %.1f MiB\n", (double)bytes / (1 << 20));
    print_times("open_from_disk", cold, turns);
    print_times("open_from_page_cache", warm, turns);
    print_times("open_processor_time", cpu, turns);
    print_times("floor_read_files_from_disk", floor_disk, turns);
    print_times("floor_copy_memory", floor_copy, turns);
}

int main(int argc, char **argv)
{
    char folder[PATH_BYTES];
    struct errmsg msg = {""};
    struct snapshot_store *s = nullptr;
    struct digest name;
    uint64_t size = 0;
    long turns = argc > 2 ? strtol(argv[2], nullptr, 10) : TURNS_DEFAULT;
    must(argc > 1 && turns > 0 && turns <= TURNS_MAX, "usage: snapshot_store_bench FOLDER [TURNS]");
    (void)snprintf(folder, sizeof folder, "%s/snapshot_store_bench.XXXXXX", argv[1]);
    must(mkdtemp(folder) != nullptr, "cannot make a folder there");
    int memory = process_memory(&size);
    const struct snapshot_secret secret = {.bytes = {'b'}, .id = "bench"};
    const struct snapshot_store_options options = {
        .folder = folder, .bytes_max = UINT64_C(1) << 40, .secret = &secret};
    const struct snapshot_key key = {.format = "1"};
    const struct snapshot_facts facts = {.function = {"bench"}, .node = {"bench"}};
    const struct snapshot_made made = {.key = &key, .facts = &facts, .memory_fd = memory};
    must(status_is_ok(snapshot_store_open(&s, &options, &msg)), msg.text);
    double begin = now_ms();
    must(status_is_ok(snapshot_store_put(s, &made, nullptr, &name, &msg)), msg.text);
    (void)printf("memory %.1f MiB\nput %.0f ms\n", (double)size / (1 << 20), now_ms() - begin);
    begin = now_ms();
    must(status_is_ok(snapshot_store_put(s, &made, nullptr, &name, &msg)), msg.text);
    (void)printf("put_again %.0f ms\n", now_ms() - begin);
    bench_get(s, folder, &name, memory, size, (int)turns);
    must(status_is_ok(snapshot_store_delete(s, &name, &msg)), msg.text);
    snapshot_store_close(s);
    (void)close(memory);
    char path[PATH_BYTES + 16];
    (void)snprintf(path, sizeof path, "%s/index", folder);
    must(unlink(path) == 0 && rmdir(folder) == 0, "something was left in the folder");
    return 0;
}
