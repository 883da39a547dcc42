#include "agent/cell/sentry/made.h"

#include "agent/cell/common/cell_usage.h"
#include "agent/cell/sentry/calls.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sched.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/sysinfo.h>
#include <time.h>
#include <unistd.h>

enum {
    TEXT_BYTES = 4096,
    TICKS_PER_S = 100, /* USER_HZ, in which /proc counts */
    US_PER_TICK = 1000000 / TICKS_PER_S,
    CPU_MILLIS = 1000,
    BITS = 64, /* of a word of processors */
};

/* ---- Text ---- */

/* A file while it is written. */
struct made_text {
    int fd;
    off_t flushed;
    size_t size;
    bool failed;
    char bytes[TEXT_BYTES];
};

static void flush(struct made_text *t)
{
    t->failed = t->failed || pwrite(t->fd, t->bytes, t->size, t->flushed) != (ssize_t)t->size;
    t->flushed += (off_t)t->size;
    t->size = 0;
}

static void put_bytes(struct made_text *t, const char *bytes, size_t size)
{
    while (size > 0) {
        size_t part = size < sizeof t->bytes - t->size ? size : sizeof t->bytes - t->size;
        memcpy(t->bytes + t->size, bytes, part);
        t->size += part;
        bytes += part;
        size -= part;
        if (t->size == sizeof t->bytes) {
            flush(t);
        }
    }
}

__attribute__((format(printf, 2, 3))) static void put(struct made_text *t, const char *format, ...)
{
    char line[512];
    va_list args;
    va_start(args, format);
    int size = vsnprintf(line, sizeof line, format, args);
    va_end(args);
    if (size < 0 || (size_t)size >= sizeof line) {
        t->failed = true;
        return;
    }
    put_bytes(t, line, (size_t)size);
}

/* What an open file holds, up to size - 1 bytes, from its start. */
static void file_read(int fd, char *out, size_t size)
{
    ssize_t n = fd >= 0 ? pread(fd, out, size - 1, 0) : 0;
    out[n > 0 ? n : 0] = '\0';
}

/* ---- What the cell has ---- */

void made_memory_parse(const char *text, struct made_memory *out)
{
    uint64_t processes = 0;
    uint64_t files = 0;
    uint64_t shared = 0;
    uint64_t kernel = 0;
    if (!cell_usage_find(text, "anon", &processes)) {
        (void)cell_usage_find(text, "rss", &processes);
    }
    if (!cell_usage_find(text, "file", &files)) {
        (void)cell_usage_find(text, "cache", &files);
    }
    (void)cell_usage_find(text, "shmem", &shared);
    (void)cell_usage_find(text, "kernel", &kernel);
    *out = (struct made_memory){
        .held_bytes = processes + shared + kernel,
        .shared_bytes = shared,
        .cached_bytes = files > shared ? files - shared : 0,
    };
}

/* Free is what nobody holds; available is that and what the kernel gives back. */
struct cell_memory {
    struct made_memory of;
    uint64_t total_bytes, free_bytes, available_bytes;
};

static uint64_t rest(uint64_t whole, uint64_t part)
{
    return whole > part ? whole - part : 0;
}

static struct cell_memory memory_of(const struct made *m)
{
    char text[TEXT_BYTES];
    struct cell_memory out = {.total_bytes = m->memory_bytes};
    file_read(m->memory_fd, text, sizeof text);
    made_memory_parse(text, &out.of);
    out.available_bytes = rest(out.total_bytes, out.of.held_bytes);
    out.free_bytes = rest(out.available_bytes, out.of.cached_bytes);
    return out;
}

/* The processor time that the cell has used, in ticks. */
static uint64_t used_ticks(const struct made *m)
{
    char text[TEXT_BYTES];
    uint64_t us = 0;
    uint64_t ns = 0;
    file_read(m->cpu_fd, text, sizeof text);
    if (!cell_usage_find(text, "usage_usec", &us) && sscanf(text, "%" SCNu64, &ns) == 1) {
        us = ns / 1000;
    }
    return us / US_PER_TICK;
}

/* Since the machine's start, as the process counts: a restored one may have clocks of its own
 * (clock.h), and the times of its processes count from the same moment. */
static struct timespec uptime_of(const struct made *cell)
{
    struct timespec now = {};
    (void)clock_gettime(CLOCK_BOOTTIME, &now);
    int fd = cell->restored ? open("/proc/1/timens_offsets", O_RDONLY | O_CLOEXEC) : -1;
    if (fd >= 0) {
        char text[128];
        long ahead_s = 0;
        file_read(fd, text, sizeof text);
        (void)close(fd);
        const char *line = strstr(text, "boottime");
        if (line != nullptr && sscanf(line, "boottime %ld", &ahead_s) == 1) {
            now.tv_sec += ahead_s;
        }
    }
    return now;
}

/* ---- The files ---- */

typedef void maker(struct made_text *t, struct made *cell);

static void make_meminfo(struct made_text *t, struct made *cell)
{
    const struct cell_memory m = memory_of(cell);
    const uint64_t anonymous = rest(m.of.held_bytes, m.of.shared_bytes);
    const struct {
        const char *name;
        uint64_t bytes;
    } rows[] = {
        {"MemTotal:", m.total_bytes},
        {"MemFree:", m.free_bytes},
        {"MemAvailable:", m.available_bytes},
        {"Buffers:", 0},
        {"Cached:", m.of.cached_bytes + m.of.shared_bytes},
        {"SwapCached:", 0},
        {"Active:", anonymous},
        {"Inactive:", m.of.cached_bytes},
        {"Active(anon):", anonymous},
        {"Inactive(anon):", 0},
        {"Active(file):", 0},
        {"Inactive(file):", m.of.cached_bytes},
        {"Unevictable:", 0},
        {"Mlocked:", 0},
        {"SwapTotal:", 0},
        {"SwapFree:", 0},
        {"Dirty:", 0},
        {"Writeback:", 0},
        {"AnonPages:", anonymous},
        {"Mapped:", 0},
        {"Shmem:", m.of.shared_bytes},
        {"KReclaimable:", 0},
        {"Slab:", 0},
        {"SReclaimable:", 0},
        {"SUnreclaim:", 0},
        {"CommitLimit:", m.total_bytes},
        {"Committed_AS:", m.of.held_bytes},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        put(t, "%-16s%8" PRIu64 " kB\n", rows[i].name, rows[i].bytes / 1024);
    }
    put(t, "HugePages_Total:       0\nHugePages_Free:        0\nHugepagesize:       2048 kB\n");
}

/* The machine's first one, read once: its clock rate tells what others do, and asking makes all
 * processors stop for a moment on some kernels. */
static const char *processor_of(struct made *cell)
{
    char *text = cell->processor;
    if (text[0] == '\0') {
        int fd = openat(cell->proc_fd, "cpuinfo", O_RDONLY | O_CLOEXEC);
        file_read(fd, text, MADE_PROCESSOR_BYTES);
        if (fd >= 0) {
            (void)close(fd);
        }
        char *end = strstr(text, "\n\n");
        if (end != nullptr) {
            end[1] = '\0';
        }
    }
    return text;
}

/* One line, where numbers of processors are the cell's. */
static void put_processor_line(struct made_text *t, const char *line, size_t size, uint32_t cpu,
                               uint32_t cpus)
{
    const struct {
        const char *name;
        uint32_t value;
    } ours[] = {
        {"processor", cpu},  {"physical id", 0}, {"siblings", cpus},      {"core id", cpu},
        {"cpu cores", cpus}, {"apicid", cpu},    {"initial apicid", cpu},
    };
    for (size_t i = 0; i < countof(ours); i++) {
        size_t name = strlen(ours[i].name);
        if (strncmp(line, ours[i].name, name) == 0 && (line[name] == '\t' || line[name] == ' ')) {
            put(t, "%.*s: %u\n", (int)strcspn(line, ":"), line, ours[i].value);
            return;
        }
    }
    put_bytes(t, line, size);
}

static void make_cpuinfo(struct made_text *t, struct made *cell)
{
    const char *processor = processor_of(cell);
    for (uint32_t cpu = 0; cpu < cell->cpus; cpu++) {
        for (const char *line = processor; *line != '\0';) {
            size_t size = strcspn(line, "\n") + 1;
            if (line[size - 1] != '\n') { /* It was too long to be read to its end. */
                break;
            }
            put_processor_line(t, line, size, cpu, cell->cpus);
            line += size;
        }
        put(t, "\n");
    }
}

static void put_times(struct made_text *t, const char *name, uint64_t used, uint64_t all)
{
    put(t, "%s %" PRIu64 " 0 0 %" PRIu64 " 0 0 0 0 0 0\n", name, used, rest(all, used));
}

static void make_stat(struct made_text *t, struct made *cell)
{
    const uint32_t cpus = cell->cpus;
    const struct timespec up = uptime_of(cell);
    const uint64_t ticks = (uint64_t)(up.tv_sec * TICKS_PER_S + up.tv_nsec / 1000 / US_PER_TICK);
    const uint64_t used = used_ticks(cell);
    struct timespec now = {};
    (void)clock_gettime(CLOCK_REALTIME, &now);
    put_times(t, "cpu ", used, ticks * cpus);
    for (uint32_t cpu = 0; cpu < cpus; cpu++) {
        char name[16];
        (void)snprintf(name, sizeof name, "cpu%u", cpu);
        put_times(t, name, used / cpus, ticks);
    }
    put(t, "intr 0\nctxt 0\nbtime %lld\nprocesses 1\nprocs_running 1\nprocs_blocked 0\n",
        (long long)(now.tv_sec - up.tv_sec));
    put(t, "softirq 0 0 0 0 0 0 0 0 0 0 0\n");
}

static void make_uptime(struct made_text *t, struct made *cell)
{
    const struct timespec up = uptime_of(cell);
    const uint64_t all = (uint64_t)up.tv_sec * TICKS_PER_S * cell->cpus;
    const uint64_t idle = rest(all, used_ticks(cell));
    put(t, "%lld.%02ld %" PRIu64 ".%02" PRIu64 "\n", (long long)up.tv_sec,
        up.tv_nsec / (1000000000 / TICKS_PER_S), idle / TICKS_PER_S, idle % TICKS_PER_S);
}

static void make_vmstat(struct made_text *t, struct made *cell)
{
    const struct cell_memory m = memory_of(cell);
    put(t, "nr_free_pages %" PRIu64 "\npgpgin 0\npgpgout 0\npswpin 0\npswpout 0\n",
        m.free_bytes / (uint64_t)getpagesize());
}

static const struct {
    const char *name;
    maker *make;
} files[MADE_FILES] = {
    {"cpuinfo", make_cpuinfo}, {"meminfo", make_meminfo}, {"stat", make_stat},
    {"uptime", make_uptime},   {"vmstat", make_vmstat},
};

const char *made_name(size_t file)
{
    return files[file].name;
}

bool made_is_constant(size_t file)
{
    return files[file].make == make_cpuinfo;
}

bool made_write(struct made *cell, size_t file, int fd)
{
    struct made_text t = {.fd = fd};
    files[file].make(&t, cell);
    flush(&t);
    return !t.failed && ftruncate(fd, t.flushed) == 0;
}

uint32_t made_cpus(uint32_t cpu_millis)
{
    cpu_set_t all;
    const uint32_t host =
        sched_getaffinity(0, sizeof all, &all) == 0 ? (uint32_t)CPU_COUNT(&all) : 1;
    const uint32_t wanted = cpu_millis == 0 ? 1 : (cpu_millis - 1) / CPU_MILLIS + 1;
    return wanted < host ? wanted : host;
}

uint32_t made_mask_bytes(void)
{
    uint64_t mask[MADE_MASK_WORDS];
    const long bytes = syscall(SYS_sched_getaffinity, 0, sizeof mask, mask);
    return bytes > 0 ? (uint32_t)bytes : 0;
}

/* The cell's processors are the first ones, whichever it runs on. */
int made_mask(const struct made *cell, uint32_t buffer_bytes, uint64_t out[static MADE_MASK_WORDS])
{
    const uint32_t word_bytes = sizeof out[0];
    const uint32_t own_bytes = (cell->cpus + BITS - 1) / BITS * word_bytes;
    if (buffer_bytes < own_bytes || buffer_bytes % word_bytes != 0) {
        return -EINVAL;
    }
    memset(out, 0, MADE_MASK_WORDS * sizeof out[0]);
    for (uint32_t cpu = 0; cpu < cell->cpus; cpu++) {
        out[cpu / BITS] |= UINT64_C(1) << (cpu % BITS);
    }
    const uint32_t bytes = cell->mask_bytes > own_bytes ? cell->mask_bytes : own_bytes;
    return (int)(bytes < buffer_bytes ? bytes : buffer_bytes);
}

/* ---- System calls ---- */

struct answer call_sysinfo(struct sentry *, const struct sentry_call *c)
{
    const struct cell_memory m = memory_of(c->guest.made);
    const struct sysinfo info = {
        .uptime = uptime_of(c->guest.made).tv_sec,
        .totalram = m.total_bytes,
        .freeram = m.free_bytes,
        .sharedram = m.of.shared_bytes,
        .procs = 1,
        .mem_unit = 1,
    };
    return answer(guest_write(&c->guest, c->a[0], &info, sizeof info));
}

struct answer call_sched_getaffinity(struct sentry *, const struct sentry_call *c)
{
    uint64_t set[MADE_MASK_WORDS];
    const int size = made_mask(c->guest.made, (uint32_t)c->a[1], set);
    const int process = (int)c->a[0];
    char path[32];
    if (size < 0) {
        return answer(size);
    }
    (void)snprintf(path, sizeof path, "/proc/%d", process);
    if (process < 0 || (process != 0 && syscall(SYS_faccessat2, AT_FDCWD, path, F_OK, 0) != 0)) {
        return answer(-ESRCH);
    }
    int error = guest_write(&c->guest, c->a[2], set, (size_t)size);
    return answer(error < 0 ? error : (int64_t)size);
}
