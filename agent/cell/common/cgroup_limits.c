/* Writes a group's limits of memory, CPU, processes and disk I/O, for cgroup v1 and v2. */
#include "agent/cell/common/cgroup_internal.h"

#include "common/cleanup.h"
#include "common/file.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum {
    CPU_PERIOD_US = 100000,
    CPU_SHARES_MIN = 2,
    CPU_SHARES_OF_ONE = 1024,
    CPU_WEIGHT_OF_ONE = 100, /* cgroup-v2.rst: the default, as 1024 shares are in v1 */
    CPU_WEIGHT_MAX = 10000,
    IO_WEIGHT = 100,
    DISKS_MAX = 64,
};

static bool file_exists(const struct cgroup_place *p, const char *file)
{
    return faccessat(p->fd, file, F_OK, 0) == 0;
}

/* Limits every disk of the machine in the files, by its MAJOR:MINOR: what /sys/block calls a block
 * device with a device behind it (no loop device, no memory). The paths of an NVMe drive that has
 * several are hidden disks without a number; all goes through the one disk above them. */
static struct status disks_limit(const struct cgroup_place *p, const char *const *files,
                                 uint64_t bps, struct errmsg *msg)
{
    DIR *dir = opendir("/sys/block");
    if (dir == nullptr) {
        return status_fail(msg, STATUS_UNSUPPORTED, "/sys/block: %s", strerror(errno));
    }
    struct status s = status_ok();
    size_t disks = 0;
    for (const struct dirent *e = readdir(dir); e != nullptr && status_is_ok(s); e = readdir(dir)) {
        char path[NAME_MAX + 16];
        char number[32];
        (void)snprintf(path, sizeof path, "%s/device", e->d_name);
        if (e->d_name[0] == '.' || faccessat(dirfd(dir), path, F_OK, 0) != 0) {
            continue;
        }
        (void)snprintf(path, sizeof path, "%s/dev", e->d_name);
        if (faccessat(dirfd(dir), path, F_OK, 0) != 0) {
            continue;
        }
        if (disks++ == DISKS_MAX) {
            s = status_fail(msg, STATUS_LIMIT, "more than %d disks", DISKS_MAX);
        } else if (!file_read_text(dirfd(dir), path, 0, number, sizeof number)) {
            s = status_fail(msg, STATUS_IO, "/sys/block/%s: %s", path, strerror(errno));
        }
        number[strcspn(number, "\n")] = '\0';
        for (size_t i = 0; files[i] != nullptr && status_is_ok(s); i++) {
            char text[128];
            if (p->v2) {
                (void)snprintf(text, sizeof text, "%s rbps=%" PRIu64 " wbps=%" PRIu64, number, bps,
                               bps);
            } else {
                (void)snprintf(text, sizeof text, "%s %" PRIu64, number, bps);
            }
            s = cgroup_file_write(p, files[i], text, msg);
        }
    }
    (void)closedir(dir);
    return disks == 0 && status_is_ok(s)
               ? status_fail(msg, STATUS_UNSUPPORTED, "the machine has no disk to limit")
               : s;
}

/* The first of the files that is there: which one depends on the scheduler of the disks. */
static struct status io_weigh(const struct cgroup_place *p, const char *const *files,
                              struct errmsg *msg)
{
    for (size_t i = 0; files[i] != nullptr; i++) {
        if (file_exists(p, files[i])) {
            return cgroup_number_write(p, files[i], IO_WEIGHT, msg);
        }
    }
    return status_ok();
}

static struct status v1_io_limit(const struct cgroup_place *p, uint64_t bps, struct errmsg *msg)
{
    static const char *const weights[] = {"blkio.weight", "blkio.bfq.weight", nullptr};
    static const char *const limits[] = {"blkio.throttle.read_bps_device",
                                         "blkio.throttle.write_bps_device", nullptr};
    TRY(io_weigh(p, weights, msg));
    return bps == 0 ? status_ok() : disks_limit(p, limits, bps, msg);
}

static struct status v2_io_limit(const struct cgroup_place *p, uint64_t bps, struct errmsg *msg)
{
    static const char *const weights[] = {"io.weight", "io.bfq.weight", nullptr};
    static const char *const limits[] = {"io.max", nullptr};
    TRY(io_weigh(p, weights, msg));
    return bps == 0 ? status_ok() : disks_limit(p, limits, bps, msg);
}

static struct status swap_fail(const struct cgroup_place *p, struct errmsg *msg)
{
    return status_fail(msg, STATUS_UNSUPPORTED, "%s: the kernel has no swap accounting", p->dir);
}

/* Memory alone may never be allowed more than memory with swap: who raises both raises that
 * first. */
static struct status v1_memory_limit(const struct cgroup_place *p, const struct cgroup_limits *now,
                                     const struct cgroup_limits *limits, struct errmsg *msg)
{
    static const char alone[] = "memory.limit_in_bytes";
    static const char with_swap[] = "memory.memsw.limit_in_bytes";
    bool counts_swap = file_exists(p, with_swap);
    bool rises = now->memory_bytes != 0 && limits->memory_bytes > now->memory_bytes;
    if (!counts_swap && limits->swap_needed) {
        return swap_fail(p, msg);
    }
    if (counts_swap && rises) {
        TRY(cgroup_number_write(p, with_swap, limits->memory_bytes, msg));
    }
    TRY(cgroup_number_write(p, alone, limits->memory_bytes, msg));
    return counts_swap && !rises ? cgroup_number_write(p, with_swap, limits->memory_bytes, msg)
                                 : status_ok();
}

/* cpu_millis 0: none. */
static struct status quota_write(const struct cgroup_place *p, uint32_t cpu_millis,
                                 struct errmsg *msg)
{
    char text[64];
    uint64_t quota_us = (uint64_t)cpu_millis * CPU_PERIOD_US / 1000;
    if (!p->v2) {
        return cpu_millis == 0 ? cgroup_file_write(p, "cpu.cfs_quota_us", "-1", msg)
                               : cgroup_number_write(p, "cpu.cfs_quota_us", quota_us, msg);
    }
    (void)snprintf(text, sizeof text, "%" PRIu64 " %d", quota_us, CPU_PERIOD_US);
    return cgroup_file_write(p, "cpu.max", cpu_millis == 0 ? "max" : text, msg);
}

static struct status v1_cpu_limit(const struct cgroup_place *p, const struct cgroup_limits *limits,
                                  struct errmsg *msg)
{
    uint64_t shares = (uint64_t)limits->cpu_millis * CPU_SHARES_OF_ONE / 1000;
    TRY(cgroup_number_write(p, "cpu.cfs_period_us", CPU_PERIOD_US, msg));
    TRY(quota_write(p, limits->cpu_later ? 0 : limits->cpu_millis, msg));
    return cgroup_number_write(p, "cpu.shares", shares < CPU_SHARES_MIN ? CPU_SHARES_MIN : shares,
                               msg);
}

static struct status v2_memory_limit(const struct cgroup_place *p,
                                     const struct cgroup_limits *limits, struct errmsg *msg)
{
    TRY(cgroup_number_write(p, "memory.max", limits->memory_bytes, msg));
    if (file_exists(p, "memory.swap.max")) {
        TRY(cgroup_number_write(p, "memory.swap.max", 0, msg));
    } else if (limits->swap_needed) {
        return swap_fail(p, msg);
    }
    return cgroup_number_write(p, "memory.oom.group", !limits->oom_kills_one, msg);
}

static struct status v2_cpu_limit(const struct cgroup_place *p, const struct cgroup_limits *limits,
                                  struct errmsg *msg)
{
    TRY(quota_write(p, limits->cpu_later ? 0 : limits->cpu_millis, msg));
    uint64_t weight = (uint64_t)limits->cpu_millis * CPU_WEIGHT_OF_ONE / 1000;
    weight = weight < 1 ? 1 : weight;
    weight = weight > CPU_WEIGHT_MAX ? CPU_WEIGHT_MAX : weight;
    return cgroup_number_write(p, "cpu.weight", weight, msg);
}

/* Cells with fixed sizes cannot exceed the node together, so they need no limit on their parent. */
static struct status parent_limit(const struct cgroup_place *p, const struct cgroup_limits *limits,
                                  struct errmsg *msg)
{
    const char *file = p->v2 ? "../memory.max" : "../memory.limit_in_bytes";
    const uint64_t wanted = limits->parent_memory_bytes;
    char text[32];
    uint64_t has = 0;
    if (!file_read_text(p->fd, file, 0, text, sizeof text) || sscanf(text, "%" SCNu64, &has) != 1) {
        has = UINT64_MAX;
    }
    if (has >> 20 == wanted >> 20 || (has > wanted && !limits->exceeds_request)) {
        return status_ok();
    }
    (void)snprintf(text, sizeof text, "%" PRIu64, wanted);
    /* Cgroup v1 refuses a limit below the current use. The next cell tries again. */
    return file_write_setting(p->fd, file, text) || errno == EBUSY
               ? status_ok()
               : status_fail(msg, status_from_errno(errno), "%s/%s: %s", p->dir, file,
                             strerror(errno));
}

static struct status place_limit(const struct cgroup_place *p, const struct cgroup_limits *now,
                                 const struct cgroup_limits *limits, struct errmsg *msg)
{
    bool memory =
        limits->memory_bytes != now->memory_bytes || limits->oom_kills_one != now->oom_kills_one;
    if ((p->controllers & (1U << CGROUP_MEMORY)) != 0 && memory) {
        TRY(p->v2 ? v2_memory_limit(p, limits, msg) : v1_memory_limit(p, now, limits, msg));
    }
    if ((p->controllers & (1U << CGROUP_MEMORY)) != 0 && limits->parent_memory_bytes != 0) {
        TRY(parent_limit(p, limits, msg));
    }
    bool cpu = limits->cpu_millis != now->cpu_millis || limits->cpu_later != now->cpu_later;
    if ((p->controllers & (1U << CGROUP_CPU)) != 0 && cpu) {
        TRY(p->v2 ? v2_cpu_limit(p, limits, msg) : v1_cpu_limit(p, limits, msg));
    }
    if ((p->controllers & (1U << CGROUP_PIDS)) != 0 && limits->pids_max != now->pids_max) {
        TRY(cgroup_number_write(p, "pids.max", limits->pids_max, msg));
    }
    bool io = now->cpu_millis == 0 || limits->io_bps != now->io_bps;
    if ((p->controllers & (1U << CGROUP_IO)) != 0 && io) {
        TRY(p->v2 ? v2_io_limit(p, limits->io_bps, msg) : v1_io_limit(p, limits->io_bps, msg));
    }
    return status_ok();
}

struct status cgroup_limit(struct cgroup *g, const struct cgroup_limits *limits, struct errmsg *msg)
{
    if ((limits->io_needed || limits->io_bps != 0) && cgroup_place_of(g, CGROUP_IO) == nullptr) {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "cgroup controller io (v1: blkio) is not mounted");
    }
    for (size_t i = 0; i < g->count; i++) {
        TRY(place_limit(&g->places[i], &g->limits, limits, msg));
    }
    g->limits = *limits;
    return status_ok();
}

struct status cgroup_quota_set(const struct cgroup_mounts *mounts, const char *path,
                               uint32_t cpu_millis, struct errmsg *msg)
{
    const struct cgroup_mount *m = &mounts->of[CGROUP_CPU];
    struct cgroup_place p = {.v2 = m->v2};
    if (m->path[0] == '\0') {
        return status_ok();
    }
    if ((size_t)snprintf(p.dir, sizeof p.dir, "%s/%s", m->path, path) >= sizeof p.dir) {
        return status_fail(msg, STATUS_LIMIT, "cgroup path is too long");
    }
    AUTO_CLOSE int fd = open(p.dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        return status_fail(msg, cgroup_code_of(errno), "open %s: %s", p.dir, strerror(errno));
    }
    p.fd = fd;
    struct status s = quota_write(&p, cpu_millis, msg);
    return status_is_ok(s) || access(p.dir, F_OK) == 0 ? s : status_of(STATUS_NOT_FOUND);
}
