/* How long a cell takes to its first byte: from the spawn of skep-cell, or, for one made ahead,
 * from the packet that says what it is to be, to the first packet of process 1 on the runner
 * channel, beside posix_spawn of the same static program, bwrap, crun, runc and runsc where they
 * are installed, and Python in and outside a cell. Starts are interleaved, so that all see the same
 * machine. Then how fast one processor starts many cells that were made ahead, asked for at once,
 * and what an idle cell holds of memory.
 *
 *     cell_bench [-q] [-o] [STARTS]
 *
 * -q: no control groups, for a bench under a real-time scheduler, whose processes groups refuse.
 * -o: only cells from the pool, those made on the spot, and posix_spawn.
 *
 * After the table, lines of `name value unit`. Peers run as root only. */
#include "agent/cell/common/cgroup.h"
#include "tests/bench/oci_peers.h"
#include "tests/lib/cell_once.h"

#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <spawn.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#define TEXT(t) ((char *)(uintptr_t)(t))

extern char **environ;

enum {
    STARTS_MAX = 10000,
    STARTS_DEFAULT = 100,
    DEADLINE_MS = 30000,
    BLANK_MS = 50, /* until one is ready: moving processes into groups takes up to 20 */
    IDLE_CELLS = 20,
    BURST_CELLS = 100,
    PYTHON_EVERY = 5,
    BURST_MS = 300000, /* for the first, which all others are beside */
};

enum {
    ROW_SPAWN,
    ROW_CELL_POOL,
    ROW_CELL,
    ROW_CELL_CGROUP,
    ROW_BWRAP,
    ROW_CRUN,
    ROW_RUNC,
    ROW_RUNSC,
    ROW_PYTHON,
    ROW_CELL_PYTHON,
    ROW_POOL_PYTHON,
    ROW_BWRAP_PYTHON,
    ROW_CRUN_PYTHON,
    ROW_RUNC_PYTHON,
    ROW_RUNSC_PYTHON,
    ROWS_COUNT_,
};

struct row {
    const char *name; /* for people */
    const char *key;  /* of the lines below the table */
    size_t count;
    double cpu_ms;
    double ms[STARTS_MAX];
};

static struct row rows[ROWS_COUNT_] = {
    [ROW_SPAWN] = {.name = "posix_spawn, static program", .key = "spawn"},
    [ROW_CELL_POOL] = {.name = "skep-cell, from the pool", .key = "cell_pool"},
    [ROW_CELL] = {.name = "skep-cell, no cgroup", .key = "cell_no_cgroup"},
    [ROW_CELL_CGROUP] = {.name = "skep-cell, cgroup made inline", .key = "cell"},
    [ROW_BWRAP] = {.name = "bwrap, no limits, no filter", .key = "bwrap"},
    [ROW_CRUN] = {.name = "crun, no cgroup, no filter", .key = "crun"},
    [ROW_RUNC] = {.name = "runc, no filter", .key = "runc"},
    [ROW_RUNSC] = {.name = "runsc, ptrace, no cgroup", .key = "runsc"},
    [ROW_PYTHON] = {.name = "posix_spawn, Python", .key = "spawn_python"},
    [ROW_CELL_PYTHON] = {.name = "skep-cell, Python", .key = "cell_python"},
    [ROW_POOL_PYTHON] = {.name = "skep-cell, pool, Python", .key = "prewarm_python"},
    [ROW_BWRAP_PYTHON] = {.name = "bwrap, Python", .key = "bwrap_python"},
    [ROW_CRUN_PYTHON] = {.name = "crun, Python", .key = "crun_python"},
    [ROW_RUNC_PYTHON] = {.name = "runc, Python", .key = "runc_python"},
    [ROW_RUNSC_PYTHON] = {.name = "runsc, Python", .key = "runsc_python"},
};

/* Of all that was started and reaped so far, grandchildren included: says more than the clock on a
 * busy machine. */
static double cpu_ms(void)
{
    struct rusage usage;
    (void)getrusage(RUSAGE_CHILDREN, &usage);
    return (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * 1e3 +
           (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e3;
}

static char *const guest_inside[] = {TEXT("/guest"), nullptr};
static char *const guest_outside[] = {TEXT(CELL_BENCH_GUEST), nullptr};
static char *const python[] = {TEXT("/usr/bin/python3"), TEXT("-c"),
                               TEXT("import os; os.write(3, b'x')"), nullptr};
static char *const wrap[] = {
    TEXT("/usr/bin/bwrap"), TEXT("--unshare-all"), TEXT("--ro-bind"), TEXT(CELL_BENCH_GUEST),
    TEXT("/guest"),         TEXT("--ro-bind"),     TEXT("/usr"),      TEXT("/usr"),
    TEXT("--proc"),         TEXT("/proc"),         TEXT("--dev"),     TEXT("/dev"),
    TEXT("--tmpfs"),        TEXT("/tmp"),          TEXT("/guest"),    nullptr,
};

static char *const wrap_python[] = {
    TEXT("/usr/bin/bwrap"),
    TEXT("--unshare-all"),
    TEXT("--ro-bind"),
    TEXT("/usr"),
    TEXT("/usr"),
    TEXT("--symlink"),
    TEXT("usr/lib"),
    TEXT("/lib"),
    TEXT("--symlink"),
    TEXT("usr/lib64"),
    TEXT("/lib64"),
    TEXT("--proc"),
    TEXT("/proc"),
    TEXT("--dev"),
    TEXT("/dev"),
    TEXT("--tmpfs"),
    TEXT("/tmp"),
    TEXT("/usr/bin/python3"),
    TEXT("-c"),
    TEXT("import os; os.write(3, b'x')"),
    nullptr,
};

/* What an agent would have done before the start. */
static void cell_prepare(struct cell_once *c, char *const args[], bool with_cgroup, unsigned serial)
{
    char group[64];
    (void)snprintf(group, sizeof group, "skep-bench-%d", (int)getpid());
    cell_once_open(c, with_cgroup ? group : nullptr, serial);
    cell_once_mount(c, CELL_BENCH_GUEST, "/guest");
    c->spec.args = (char **)(uintptr_t)args;
    for (c->spec.args_count = 0; args[c->spec.args_count] != nullptr; c->spec.args_count++) {
    }
    cell_once_prepare(c);
}

static double cell_once_time(char *const args[], bool with_cgroup, unsigned serial)
{
    static struct cell_once c;
    cell_prepare(&c, args, with_cgroup, serial);
    double begin = cell_once_now_ms();
    cell_once_start(&c, CELL_BENCH_PROGRAM);
    cell_once_must(cell_once_wait_ready(&c, DEADLINE_MS), "no first byte from a cell");
    double end = cell_once_now_ms();
    cell_once_must(cell_once_wait(&c, DEADLINE_MS), "a cell that does not end");
    cell_once_close(&c);
    return end - begin;
}

/* The same for a cell that was made ahead: from the moment at which it is told what to be. */
static double prewarm_time(char *const args[], bool with_cgroup, unsigned serial)
{
    static struct cell_once c;
    cell_prepare(&c, args, with_cgroup, serial);
    cell_once_start_blank(&c, CELL_BENCH_PROGRAM);
    (void)poll(nullptr, 0, BLANK_MS);
    double begin = cell_once_now_ms();
    cell_once_begin(&c);
    cell_once_must(cell_once_wait_ready(&c, DEADLINE_MS), "no first byte from a cell");
    double end = cell_once_now_ms();
    cell_once_must(cell_once_wait(&c, DEADLINE_MS), "a cell that does not end");
    cell_once_close(&c);
    return end - begin;
}

/* -1: the guest never wrote. Any program that ends up running the guest, which writes to its
 * descriptor `fd`. All else of 0 to 2 are pipes, since runsc changes the owner of what it is given.
 * */
static double spawn_once(char *const args[], int fd)
{
    int pair[2];
    int ends[2];
    pid_t pid = -1;
    posix_spawn_file_actions_t actions;
    cell_once_must(socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) == 0, "socketpair");
    cell_once_must(pipe2(ends, O_CLOEXEC) == 0, "pipe");
    int high = fcntl(pair[1], F_DUPFD_CLOEXEC, 10);
    int quiet = fcntl(ends[1], F_DUPFD_CLOEXEC, 10);
    (void)close(pair[1]);
    (void)close(ends[1]);
    (void)posix_spawn_file_actions_init(&actions);
    if (fd == STDOUT_FILENO) {
        (void)posix_spawn_file_actions_adddup2(&actions, quiet, 0);
        (void)posix_spawn_file_actions_adddup2(&actions, quiet, 2);
    }
    (void)posix_spawn_file_actions_adddup2(&actions, high, fd);
    double begin = cell_once_now_ms();
    cell_once_must(posix_spawn(&pid, args[0], &actions, nullptr, args, environ) == 0, args[0]);
    (void)close(high);
    (void)close(quiet);
    char byte = 0;
    struct pollfd ready = {.fd = pair[0], .events = POLLIN};
    bool came = poll(&ready, 1, DEADLINE_MS) == 1 && read(pair[0], &byte, 1) == 1;
    double end = cell_once_now_ms();
    (void)posix_spawn_file_actions_destroy(&actions);
    (void)waitpid(pid, nullptr, 0);
    (void)close(pair[0]);
    (void)close(ends[0]);
    return came ? end - begin : -1;
}

static void row_add(int row, double ms, double cpu_before)
{
    struct row *r = &rows[row];
    if (ms < 0) {
        return; /* It does not run here. */
    }
    r->ms[r->count++] = ms;
    r->cpu_ms += cpu_ms() - cpu_before;
}

static int compare(const void *a, const void *b)
{
    double x = *(const double *)a;
    double y = *(const double *)b;
    return (x > y) - (x < y);
}

static double p50(const struct row *r)
{
    return r->ms[r->count / 2];
}

static void rows_print(void)
{
    for (int i = 0; i < ROWS_COUNT_; i++) {
        struct row *r = &rows[i];
        if (r->count == 0) {
            printf("%-30s does not run here\n", r->name);
            continue;
        }
        qsort(r->ms, r->count, sizeof *r->ms, compare);
        printf("%-30s p10 %8.3f ms   p50 %8.3f ms   p99 %8.3f ms   cpu %7.3f ms\n", r->name,
               r->ms[r->count / 10], p50(r), r->ms[r->count * 99 / 100],
               r->cpu_ms / (double)r->count);
    }
}

static void lines_print(void)
{
    const struct row *cell = &rows[rows[ROW_CELL_POOL].count > 0 ? ROW_CELL_POOL : ROW_CELL];
    for (int i = 0; i < ROWS_COUNT_; i++) {
        const struct row *r = &rows[i];
        if (r->count > 0) {
            printf("start_%s_p50 %.3f ms\n", r->key, p50(r));
            printf("start_%s_p99 %.3f ms\n", r->key, r->ms[r->count * 99 / 100]);
        }
        if (r->count > 0 && i >= ROW_BWRAP && i <= ROW_RUNSC) {
            printf("start_%s_ratio %.2f times\n", r->key, p50(r) / p50(cell));
        }
    }
    double cpu = cell->cpu_ms / (double)cell->count;
    printf("cells_per_second_core %.0f starts\n", cpu > 0 ? 1e3 / cpu : 0);
}

static void start_ours(bool with_groups, unsigned serial)
{
    bool is_root = geteuid() == 0;
    double before = cpu_ms();
    row_add(ROW_SPAWN, spawn_once(guest_outside, 3), before);
    before = cpu_ms();
    row_add(ROW_CELL, cell_once_time(guest_inside, false, serial), before);
    if (is_root) {
        before = cpu_ms();
        row_add(ROW_CELL_POOL, prewarm_time(guest_inside, with_groups, serial), before);
    }
    if (is_root && with_groups) {
        before = cpu_ms();
        row_add(ROW_CELL_CGROUP, cell_once_time(guest_inside, true, serial), before);
    }
}

/* bwrap, and OCI runtimes from row `first` on. */
static void start_wrapped(char *const wrapped[], int row, struct oci_peers *peers, int first,
                          unsigned serial)
{
    double before = cpu_ms();
    if (access(wrapped[0], X_OK) == 0) {
        row_add(row, spawn_once(wrapped, 3), before);
    }
    for (int i = 0; geteuid() == 0 && i < OCI_PEERS_COUNT_; i++) {
        char *const *args = oci_peers_args(peers, i, serial);
        if (args[0] != nullptr) {
            before = cpu_ms();
            row_add(first + i, spawn_once(args, STDOUT_FILENO), before);
        }
    }
}

/* Python takes so much longer than what is around it that few starts tell. */
static void start_pythons(struct oci_peers *peers, bool with_groups, unsigned serial)
{
    double before = cpu_ms();
    row_add(ROW_PYTHON, spawn_once(python, 3), before);
    before = cpu_ms();
    row_add(ROW_CELL_PYTHON, cell_once_time(python, with_groups, serial), before);
    if (geteuid() == 0) {
        before = cpu_ms();
        row_add(ROW_POOL_PYTHON, prewarm_time(python, with_groups, serial), before);
    }
    start_wrapped(wrap_python, ROW_BWRAP_PYTHON, peers, ROW_CRUN_PYTHON, serial);
}

/* From the first order to the first byte of the last cell, all on one processor: this process,
 * which writes the specifications as an agent does, and all of the cells. */
static void burst_print(bool with_groups)
{
    static struct cell_once cells[BURST_CELLS];
    char *const args[] = {TEXT("/guest"), TEXT("stay"), nullptr};
    cpu_set_t all;
    cpu_set_t one;
    cell_once_must(sched_getaffinity(0, sizeof all, &all) == 0, "sched_getaffinity");
    CPU_ZERO(&one);
    CPU_SET((size_t)sched_getcpu(), &one);
    cell_once_must(sched_setaffinity(0, sizeof one, &one) == 0, "sched_setaffinity");
    for (unsigned i = 0; i < BURST_CELLS; i++) {
        cell_prepare(&cells[i], args, with_groups, i);
        cell_once_start_blank(&cells[i], CELL_BENCH_PROGRAM);
        (void)poll(nullptr, 0, BLANK_MS);
    }
    double begin = cell_once_now_ms();
    for (unsigned i = 0; i < BURST_CELLS; i++) {
        cell_once_prepare(&cells[i]);
        cell_once_begin(&cells[i]);
    }
    for (unsigned i = 0; i < BURST_CELLS; i++) {
        cell_once_must(cell_once_wait_ready(&cells[i], BURST_MS), "no first byte from a cell");
    }
    double took = cell_once_now_ms() - begin;
    for (unsigned i = 0; i < BURST_CELLS; i++) {
        cell_once_close(&cells[i]);
    }
    (void)sched_setaffinity(0, sizeof all, &all);
    printf("burst_from_pool_rate %.0f starts/s\n", BURST_CELLS / took * 1e3);
}

/* KiB of the line that begins with name. */
static double file_kib(const char *path, const char *name)
{
    char line[256];
    double kib = 0;
    FILE *f = fopen(path, "re");
    while (f != nullptr && fgets(line, sizeof line, f) != nullptr) {
        if (strncmp(line, name, strlen(name)) == 0) {
            kib = strtod(line + strlen(name), nullptr);
        }
    }
    if (f != nullptr) {
        (void)fclose(f);
    }
    return kib;
}

static double kernel_kib(void)
{
    return file_kib("/proc/meminfo", "Slab:") + file_kib("/proc/meminfo", "KernelStack:") +
           file_kib("/proc/meminfo", "PageTables:") + file_kib("/proc/meminfo", "Percpu:");
}

/* What idle cells cost beside what their programs use: skep-cell's share of memory, and how much
 * the kernel's own grew a cell (others on the machine move that figure too). */
static void idle_print(bool with_groups)
{
    static struct cell_once cells[IDLE_CELLS];
    char *const args[] = {TEXT("/guest"), TEXT("stay"), nullptr};
    double kernel_before = kernel_kib();
    double pss = 0;
    for (unsigned i = 0; i < IDLE_CELLS; i++) {
        cell_prepare(&cells[i], args, with_groups, i);
        cell_once_start(&cells[i], CELL_BENCH_PROGRAM);
    }
    for (unsigned i = 0; i < IDLE_CELLS; i++) {
        char path[64];
        cell_once_must(cell_once_wait_ready(&cells[i], DEADLINE_MS), "no first byte");
        (void)snprintf(path, sizeof path, "/proc/%d/smaps_rollup", (int)cells[i].process.pid);
        pss += file_kib(path, "Pss:");
    }
    double kernel = kernel_kib() - kernel_before;
    for (unsigned i = 0; i < IDLE_CELLS; i++) {
        cell_once_close(&cells[i]);
    }
    printf("idle_cell_pss %.0f KiB\n", pss / IDLE_CELLS);
    printf("idle_cell_kernel %.0f KiB\n", kernel / IDLE_CELLS);
}

/* Of cells that overlap none removes the group above. */
static void group_remove(void)
{
    char group[64];
    struct cgroup_mounts mounts;
    (void)snprintf(group, sizeof group, "skep-bench-%d", (int)getpid());
    if (status_is_ok(cgroup_mounts_find(&mounts, nullptr))) {
        cgroup_remove_empty(&mounts, group);
    }
}

int main(int argc, char **argv)
{
    static struct oci_peers peers;
    static struct oci_peers pythons;
    char *end = nullptr;
    bool with_groups = geteuid() == 0;
    bool with_peers = true;
    for (; argc > 1 && argv[1][0] == '-'; argc--, argv++) {
        if (strcmp(argv[1], "-q") == 0) {
            with_groups = false;
        } else if (strcmp(argv[1], "-o") == 0) {
            with_peers = false;
        } else {
            break; /* No number either. */
        }
    }
    size_t starts = argc > 1 ? strtoul(argv[1], &end, 10) : STARTS_DEFAULT;
    bool is_number = argc <= 1 || (end != argv[1] && *end == '\0');
    if (!is_number || starts == 0 || starts > STARTS_MAX) {
        (void)fprintf(stderr, "usage: cell_bench [-q] [-o] [STARTS, at most %d]\n", STARTS_MAX);
        return 2;
    }
    (void)signal(SIGPIPE, SIG_IGN);
    if (geteuid() == 0) {
        cell_once_own_mounts();
    }
    if (geteuid() == 0 && with_peers) {
        oci_peers_open(&peers, CELL_BENCH_GUEST);
        oci_peers_open(&pythons, nullptr);
    }
    for (size_t i = 0; i < starts; i++) {
        start_ours(with_groups, (unsigned)i);
        if (with_peers) {
            start_wrapped(wrap, ROW_BWRAP, &peers, ROW_CRUN, (unsigned)i);
        }
        if (with_peers && i % PYTHON_EVERY == 0) {
            start_pythons(&pythons, with_groups, (unsigned)i);
        }
    }
    printf("first byte of process 1, %zu starts of each, interleaved\n", starts);
    rows_print();
    lines_print();
    if (geteuid() == 0) {
        burst_print(with_groups);
    }
    idle_print(with_groups);
    if (geteuid() == 0 && with_peers) {
        oci_peers_close(&peers);
        oci_peers_close(&pythons);
    }
    if (geteuid() == 0) {
        group_remove();
    }
    return 0;
}
