#include "agent/cell/sentry/made.h"

#include "agent/cell/common/cell.h"
#include "agent/cell/common/cell_usage.h"
#include "agent/cell/sentry/calls.h"
#include "agent/cell/sentry/kernel_files.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <sched.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysinfo.h>
#include <time.h>
#include <unistd.h>

enum {
    TEXT_BYTES = 4096,
    COPY_BYTES_MAX = 64 << 10,
    TICKS_PER_S = 100, /* USER_HZ, in which /proc counts */
    US_PER_TICK = 1000000 / TICKS_PER_S,
    CPU_MILLIS = 1000,
    BITS = 64, /* of a word of processors */
};

/* ---- Text ---- */

/* A file while it is written. */
struct text {
    int fd;
    size_t size;
    bool failed;
    char bytes[TEXT_BYTES];
};

static void flush(struct text *t)
{
    t->failed = t->failed || write(t->fd, t->bytes, t->size) != (ssize_t)t->size;
    t->size = 0;
}

static void put_bytes(struct text *t, const char *bytes, size_t size)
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

__attribute__((format(printf, 2, 3))) static void put(struct text *t, const char *format, ...)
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
struct memory {
    struct made_memory of;
    uint64_t total_bytes, free_bytes, available_bytes;
};

static uint64_t rest(uint64_t whole, uint64_t part)
{
    return whole > part ? whole - part : 0;
}

static struct memory memory_of(const struct made *m)
{
    char text[TEXT_BYTES];
    struct memory out = {.total_bytes = m->memory_bytes};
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
static struct timespec uptime_of(const struct guest *g)
{
    struct timespec now = {0};
    (void)clock_gettime(CLOCK_BOOTTIME, &now);
    int fd = g->made->restored ? guest_open_own(g, "timens_offsets", O_RDONLY) : -1;
    if (fd >= 0) {
        char text[128];
        long ahead_s = 0;
        file_read(fd, text, sizeof text);
        (void)close(fd);
        const char *line = strstr(text, "boottime");
        if (line != NULL && sscanf(line, "boottime %ld", &ahead_s) == 1) {
            now.tv_sec += ahead_s;
        }
    }
    return now;
}

/* ---- The files ---- */

typedef void maker(struct text *t, const struct guest *g);

static void make_meminfo(struct text *t, const struct guest *g)
{
    const struct memory m = memory_of(g->made);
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
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        put(t, "%-16s%8" PRIu64 " kB\n", rows[i].name, rows[i].bytes / 1024);
    }
    put(t, "HugePages_Total:       0\nHugePages_Free:        0\nHugepagesize:       2048 kB\n");
}

/* The machine's first one, read once: its clock rate tells what others do, and asking makes all
 * processors stop for a moment on some kernels. */
static const char *processor_of(const struct guest *g)
{
    char *text = g->made->processor;
    if (text[0] == '\0') {
        int fd = openat(g->proc_fd, "cpuinfo", O_RDONLY | O_CLOEXEC);
        file_read(fd, text, MADE_PROCESSOR_BYTES);
        if (fd >= 0) {
            (void)close(fd);
        }
        char *end = strstr(text, "\n\n");
        if (end != NULL) {
            end[1] = '\0';
        }
    }
    return text;
}

/* One line, where numbers of processors are the cell's. */
static void put_processor_line(struct text *t, const char *line, size_t size, uint32_t cpu,
                               uint32_t cpus)
{
    const struct {
        const char *name;
        uint32_t value;
    } ours[] = {
        {"processor", cpu},  {"physical id", 0}, {"siblings", cpus},      {"core id", cpu},
        {"cpu cores", cpus}, {"apicid", cpu},    {"initial apicid", cpu},
    };
    for (size_t i = 0; i < sizeof ours / sizeof ours[0]; i++) {
        size_t name = strlen(ours[i].name);
        if (strncmp(line, ours[i].name, name) == 0 && (line[name] == '\t' || line[name] == ' ')) {
            put(t, "%.*s: %u\n", (int)strcspn(line, ":"), line, ours[i].value);
            return;
        }
    }
    put_bytes(t, line, size);
}

static void make_cpuinfo(struct text *t, const struct guest *g)
{
    const char *processor = processor_of(g);
    for (uint32_t cpu = 0; cpu < g->made->cpus; cpu++) {
        for (const char *line = processor; *line != '\0';) {
            size_t size = strcspn(line, "\n") + 1;
            if (line[size - 1] != '\n') { /* It was too long to be read to its end. */
                break;
            }
            put_processor_line(t, line, size, cpu, g->made->cpus);
            line += size;
        }
        put(t, "\n");
    }
}

static void put_times(struct text *t, const char *name, uint64_t used, uint64_t all)
{
    put(t, "%s %" PRIu64 " 0 0 %" PRIu64 " 0 0 0 0 0 0\n", name, used, rest(all, used));
}

static void make_stat(struct text *t, const struct guest *g)
{
    const uint32_t cpus = g->made->cpus;
    const struct timespec up = uptime_of(g);
    const uint64_t ticks = (uint64_t)up.tv_sec * TICKS_PER_S;
    const uint64_t used = used_ticks(g->made);
    struct timespec now = {0};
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

static void make_uptime(struct text *t, const struct guest *g)
{
    const struct timespec up = uptime_of(g);
    const uint64_t all = (uint64_t)up.tv_sec * TICKS_PER_S * g->made->cpus;
    const uint64_t idle = rest(all, used_ticks(g->made));
    put(t, "%lld.%02ld %" PRIu64 ".%02" PRIu64 "\n", (long long)up.tv_sec,
        up.tv_nsec / (1000000000 / TICKS_PER_S), idle / TICKS_PER_S, idle % TICKS_PER_S);
}

static void make_loadavg(struct text *t, const struct guest *g)
{
    (void)g;
    put(t, "0.00 0.00 0.00 1/1 1\n");
}

static void make_version(struct text *t, const struct guest *g)
{
    const struct utsname *m = &g->made->machine;
    put(t, "%s version %s (%s) %s\n", m->sysname, m->release, "skep", m->version);
}

static void make_ostype(struct text *t, const struct guest *g)
{
    put(t, "%s\n", g->made->machine.sysname);
}

static void make_osrelease(struct text *t, const struct guest *g)
{
    put(t, "%s\n", g->made->machine.release);
}

static void make_osversion(struct text *t, const struct guest *g)
{
    put(t, "%s\n", g->made->machine.version);
}

static void make_hostname(struct text *t, const struct guest *g)
{
    put(t, "%s\n", g->made->host);
}

/* A new one for each reader. */
static void make_uuid(struct text *t, const struct guest *g)
{
    uint8_t b[16];
    (void)g;
    if (getrandom(b, sizeof b, 0) != (ssize_t)sizeof b) {
        t->failed = true;
        return;
    }
    b[6] = (uint8_t)((b[6] & 0x0f) | 0x40); /* version 4 of RFC 9562 */
    b[8] = (uint8_t)((b[8] & 0x3f) | 0x80);
    for (size_t i = 0; i < sizeof b; i++) {
        put(t, "%s%02x", i == 4 || i == 6 || i == 8 || i == 10 ? "-" : "", b[i]);
    }
    put(t, "\n");
}

static void make_vmstat(struct text *t, const struct guest *g)
{
    const struct memory m = memory_of(g->made);
    put(t, "nr_free_pages %" PRIu64 "\npgpgin 0\npgpgout 0\npswpin 0\npswpout 0\n",
        m.free_bytes / 4096);
}

static void make_swaps(struct text *t, const struct guest *g)
{
    (void)g;
    put(t, "Filename\t\t\t\tType\t\tSize\t\tUsed\t\tPriority\n");
}

static void put_cpus(struct text *t, uint32_t count)
{
    if (count > 1) {
        put(t, "0-%u\n", count - 1);
    } else {
        put(t, "0\n");
    }
}

static void make_online(struct text *t, const struct guest *g)
{
    put_cpus(t, g->made->cpus);
}

/* The machine's: allocators size tables by it that they index with the number of a processor. */
static void make_possible(struct text *t, const struct guest *g)
{
    put_cpus(t, g->made->cpus_all);
}

/* libcuda looks for its kernel modules here. The host's file would name all other modules too, and
 * on some hosts their addresses. */
static void make_modules(struct text *t, const struct guest *g)
{
    static const char *const names[] = {"nvidia", "nvidia_uvm", "nvidia_modeset"};
    (void)g;
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        char path[64];
        struct stat st;
        (void)snprintf(path, sizeof path, "/sys/module/%s", names[i]);
        if (fstatat(AT_FDCWD, path, &st, 0) == 0) {
            put(t, "%s 0 0 - Live 0x0000000000000000\n", names[i]);
        }
    }
}

/* ---- Hosts ---- */

/* Copies what the cell's own root has there, up to a bound, and ends its last line. Whether the
 * word is among it. */
static bool put_lines(struct text *t, const struct guest *g, const char *path, const char *word)
{
    char part[TEXT_BYTES];
    int fd = openat(AT_FDCWD, path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    char last = '\n';
    bool found = false;
    ssize_t n = 0;
    const bool readable = fd >= 0 && !kernel_files_is_hidden(g, fd); /* The path may be a link. */
    for (off_t at = 0; readable && at < COPY_BYTES_MAX; at += n) {
        n = pread(fd, part, sizeof part, at);
        if (n <= 0) {
            break;
        }
        put_bytes(t, part, (size_t)n);
        last = part[n - 1];
        found = found || memmem(part, (size_t)n, word, strlen(word)) != NULL;
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    if (last != '\n') {
        put(t, "\n");
    }
    return found;
}

static void make_hosts(struct text *t, const struct guest *g)
{
    if (!put_lines(t, g, "/etc/hosts", "localhost")) { /* Of an image it is often empty. */
        put(t, CELL_ETC_HOSTS);
    }
    put(t, "127.0.0.1 %s\n", g->made->host);
}

/* ---- All of them ---- */

struct made_file {
    const char *path;
    maker *make; /* NULL: a copy of what the machine has; a constant of the kernel */
};

static const struct made_file files[] = {
    {"/etc/hosts", make_hosts},
    {"/proc/cpuinfo", make_cpuinfo},
    {"/proc/filesystems", NULL},
    {"/proc/loadavg", make_loadavg},
    {"/proc/meminfo", make_meminfo},
    {"/proc/stat", make_stat},
    {"/proc/swaps", make_swaps},
    {"/proc/sys/fs/file-max", NULL},
    {"/proc/sys/fs/nr_open", NULL},
    {"/proc/sys/fs/pipe-max-size", NULL},
    {"/proc/sys/kernel/cap_last_cap", NULL},
    {"/proc/sys/kernel/hostname", make_hostname},
    {"/proc/sys/kernel/ngroups_max", NULL},
    {"/proc/sys/kernel/osrelease", make_osrelease},
    {"/proc/sys/kernel/ostype", make_ostype},
    {"/proc/sys/kernel/pid_max", NULL},
    {"/proc/sys/kernel/random/uuid", make_uuid},
    {"/proc/sys/kernel/threads-max", NULL},
    {"/proc/sys/kernel/version", make_osversion},
    {"/proc/sys/net/core/somaxconn", NULL},
    {"/proc/sys/vm/max_map_count", NULL},
    {"/proc/sys/vm/overcommit_memory", NULL},
    {"/proc/uptime", make_uptime},
    {"/proc/version", make_version},
    {"/proc/vmstat", make_vmstat},
    {"/sys/devices/system/cpu/online", make_online},
    {"/sys/devices/system/cpu/possible", make_possible},
    {"/sys/devices/system/cpu/present", make_online},
};

/* The further files of a cell with GPUs, as patterns of fnmatch(3). The capabilities to configure
 * and to monitor MIG, and to manage the fabric, are left out. */
static const struct made_file gpu_files[] = {
    {"/proc/devices", NULL},
    {"/proc/driver/nvidia/*", NULL},
    {"/proc/driver/nvidia/capabilities/gpu*/mig/gi*/access", NULL},
    {"/proc/driver/nvidia/capabilities/gpu*/mig/gi*/ci*/access", NULL},
    {"/proc/driver/nvidia/gpus/*/*", NULL},
    {"/proc/driver/nvidia-nvlink/permissions", NULL},
    {"/proc/driver/nvidia-nvswitch/permissions", NULL},
    {"/proc/modules", make_modules},
    {"/proc/sys/vm/mmap_min_addr", NULL},
};

/* In a cell the device nodes do not belong to root, so libcuda would try to repair each before it
 * opens it, also by running nvidia-modprobe. This setting at the start of the driver's parameters
 * turns that off. */
static void device_repair_disable(char *bytes, size_t size)
{
    static const char setting[] = "ModifyDeviceFiles: 1";
    char *found = memmem(bytes, size, setting, sizeof setting - 1);
    if (found != NULL) {
        found[sizeof setting - 2] = '0';
    }
}

static void make_copy(struct text *t, const struct guest *g, const char *path)
{
    char bytes[TEXT_BYTES];
    int fd = openat(g->proc_fd, path + sizeof "/proc/" - 1, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        t->failed = true;
        return;
    }
    ssize_t n = 1;
    for (ssize_t size = 0; n > 0 && size < COPY_BYTES_MAX; size += n) {
        n = read(fd, bytes, sizeof bytes);
        if (n > 0) {
            device_repair_disable(bytes, (size_t)n);
            put_bytes(t, bytes, (size_t)n);
        }
    }
    t->failed = t->failed || n < 0;
    (void)close(fd);
}

/* Whether the path is that one but for more slashes and "." between its names. */
static bool is_path(const char *path, const char *plain)
{
    while (*plain != '\0') {
        if (*plain == '/') {
            if (*path != '/') {
                return false;
            }
            while (*path == '/' || (*path == '.' && path[1] == '/')) {
                path++;
            }
        } else if (*path++ != *plain) {
            return false;
        }
        plain++;
    }
    return *path == '\0';
}

const struct made_file *made_find(const char *path, bool gpu)
{
    /* Most paths lead elsewhere. */
    const char *name = path + strspn(path, "/.");
    if (*name != 'p' && *name != 's' && *name != 'e') {
        return NULL;
    }
    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        if (is_path(path, files[i].path)) {
            return &files[i];
        }
    }
    /* With these flags no wildcard matches "..", so a match stays in its directory of the host. */
    for (size_t i = 0; gpu && i < sizeof gpu_files / sizeof gpu_files[0]; i++) {
        if (fnmatch(gpu_files[i].path, path, FNM_PATHNAME | FNM_PERIOD) == 0) {
            return &gpu_files[i];
        }
    }
    return NULL;
}

int made_open(const struct guest *g, const struct made_file *file, const char *path)
{
    char own[32];
    const char *name = strrchr(path, '/') + 1;
    struct text t = {.fd = memfd_create(name, MFD_CLOEXEC)};
    if (t.fd < 0) {
        return -errno;
    }
    if (file->make != NULL) {
        file->make(&t, g);
    } else {
        make_copy(&t, g, strchr(file->path, '*') != NULL ? path : file->path);
    }
    flush(&t);
    /* Nobody writes there, as outside. */
    (void)snprintf(own, sizeof own, "self/fd/%d", t.fd);
    if (t.failed || fchmodat(g->proc_fd, own, 0444, 0) != 0) {
        (void)close(t.fd);
        return t.failed ? -ENOENT : -EIO;
    }
    return t.fd;
}

/* ---- The beginning ---- */

void made_begin(struct made *m, int memory_fd, int cpu_fd)
{
    cpu_set_t all;
    CPU_ZERO(&all);
    *m = (struct made){.memory_fd = memory_fd, .cpu_fd = cpu_fd};
    m->cpus = sched_getaffinity(0, sizeof all, &all) == 0 ? (uint32_t)CPU_COUNT(&all) : 1;
    m->cpus_all = m->cpus;
    for (uint32_t i = m->cpus; i < CPU_SETSIZE; i++) {
        m->cpus_all = CPU_ISSET(i, &all) ? i + 1 : m->cpus_all;
    }
    (void)uname(&m->machine);
}

void made_limit(struct made *m, uint64_t memory_bytes, uint32_t cpu_millis)
{
    uint32_t wanted = cpu_millis / CPU_MILLIS + (cpu_millis % CPU_MILLIS != 0 ? 1 : 0);
    wanted = wanted == 0 ? 1 : wanted;
    m->memory_bytes = memory_bytes;
    m->cpus = wanted < m->cpus ? wanted : m->cpus;
}

/* ---- System calls ---- */

struct answer call_sysinfo(struct sentry *s, const struct call *c)
{
    (void)s;
    const struct memory m = memory_of(c->guest.made);
    const struct sysinfo info = {
        .uptime = uptime_of(&c->guest).tv_sec,
        .totalram = m.total_bytes,
        .freeram = m.free_bytes,
        .sharedram = m.of.shared_bytes,
        .procs = 1,
        .mem_unit = 1,
    };
    return answer(guest_write(&c->guest, c->a[0], &info, sizeof info));
}

/* The cell's processors are the first ones, whichever it runs on. */
struct answer call_sched_getaffinity(struct sentry *s, const struct call *c)
{
    (void)s;
    uint64_t set[CPU_SETSIZE / BITS] = {0};
    const uint32_t cpus = c->guest.made->cpus;
    const size_t size = (cpus + BITS - 1) / BITS * sizeof set[0];
    const uint32_t room = (uint32_t)c->a[1];
    const int process = (int)c->a[0];
    char path[32];
    if (room < size || room % sizeof set[0] != 0) {
        return answer(-EINVAL);
    }
    (void)snprintf(path, sizeof path, "/proc/%d", process);
    if (process < 0 || (process != 0 && syscall(SYS_faccessat2, AT_FDCWD, path, F_OK, 0) != 0)) {
        return answer(-ESRCH);
    }
    for (uint32_t cpu = 0; cpu < cpus; cpu++) {
        set[cpu / BITS] |= UINT64_C(1) << (cpu % BITS);
    }
    int error = guest_write(&c->guest, c->a[2], set, size);
    return answer(error < 0 ? error : (int64_t)size);
}
