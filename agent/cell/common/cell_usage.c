#include "agent/cell/common/cell_usage.h"

#include "common/file.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { FILE_BYTES_MAX = 4096 };

bool cell_usage_find(const char *text, const char *key, uint64_t *value)
{
    size_t size = strlen(key);
    while (*text != '\0') {
        if (strncmp(text, key, size) == 0 && text[size] == ' ') {
            char *end = nullptr;
            errno = 0;
            unsigned long long number = strtoull(text + size + 1, &end, 10);
            if (errno != 0 || end == text + size + 1 || (*end != '\n' && *end != '\0')) {
                return false;
            }
            *value = number;
            return true;
        }
        text += strcspn(text, "\n");
        text += *text == '\n' ? 1 : 0;
    }
    return false;
}

static struct status text_read(const struct cgroup_mount *mount, const char *path, const char *file,
                               char text[FILE_BYTES_MAX], struct errmsg *msg)
{
    char full[CGROUP_MOUNT_BYTES_MAX + CGROUP_PATH_BYTES_MAX + 64];
    if ((size_t)snprintf(full, sizeof full, "%s/%s/%s", mount->path, path, file) >= sizeof full) {
        return status_fail(msg, STATUS_LIMIT, "cgroup path is too long");
    }
    if (!file_read_text(AT_FDCWD, full, 0, text, FILE_BYTES_MAX)) {
        /* A group removed between open and read answers ENODEV. */
        enum status_code code = errno == ENODEV ? STATUS_NOT_FOUND : status_from_errno(errno);
        return status_fail(msg, code, "%s: %s", full, strerror(errno));
    }
    return status_ok();
}

static struct status number_read(const struct cgroup_mount *mount, const char *path,
                                 const char *file, uint64_t *out, struct errmsg *msg)
{
    char text[FILE_BYTES_MAX];
    TRY(text_read(mount, path, file, text, msg));
    return sscanf(text, "%" SCNu64, out) == 1
               ? status_ok()
               : status_fail(msg, STATUS_IO, "%s/%s/%s: not a number", mount->path, path, file);
}

static struct status cpu_read(const struct cgroup_mounts *mounts, const char *path, uint64_t *out,
                              struct errmsg *msg)
{
    if (mounts->of[CGROUP_CPUACCT].path[0] != '\0') {
        uint64_t ns = 0;
        TRY(number_read(&mounts->of[CGROUP_CPUACCT], path, "cpuacct.usage", &ns, msg));
        *out = ns / 1000;
        return status_ok();
    }
    const struct cgroup_mount *cpu = &mounts->of[CGROUP_CPU];
    if (!cpu->v2) {
        return status_ok();
    }
    char text[FILE_BYTES_MAX];
    TRY(text_read(cpu, path, "cpu.stat", text, msg));
    return cell_usage_find(text, "usage_usec", out)
               ? status_ok()
               : status_fail(msg, STATUS_IO, "%s/%s/cpu.stat: no usage_usec", cpu->path, path);
}

static uint64_t throttled_read(const struct cgroup_mount *cpu, const char *path)
{
    char text[FILE_BYTES_MAX];
    uint64_t value = 0;
    if (cpu->path[0] != '\0' && status_is_ok(text_read(cpu, path, "cpu.stat", text, nullptr))) {
        (void)cell_usage_find(text, cpu->v2 ? "throttled_usec" : "throttled_time", &value);
    }
    return cpu->v2 ? value : value / 1000;
}

/* cpu.pressure would be one read, but cgroup v1 lacks it, and a kernel may have it turned off. */
uint64_t cell_usage_cpu_wait_us(const struct cgroup_mounts *mounts, const char *path,
                                const char *proc, size_t *reads_left)
{
    const struct cgroup_mount *pids = &mounts->of[CGROUP_PIDS];
    char threads[FILE_BYTES_MAX];
    uint64_t sum_ns = 0;
    if (!status_is_ok(
            text_read(pids, path, pids->v2 ? "cgroup.threads" : "tasks", threads, nullptr))) {
        return 0;
    }
    for (const char *at = threads, *end; (end = strchr(at, '\n')) != nullptr; at = end + 1) {
        char file[256], text[128];
        uint64_t ns;
        if (*reads_left == 0) {
            return 0;
        }
        --*reads_left;
        (void)snprintf(file, sizeof file, "%s/%.*s/schedstat", proc, (int)(end - at), at);
        if (file_read_text(AT_FDCWD, file, 0, text, sizeof text) &&
            sscanf(text, "%*s %" SCNu64, &ns) == 1) {
            sum_ns += ns;
        }
    }
    return sum_ns / 1000;
}

static uint64_t process_own_memory(pid_t pid)
{
    char path[32], text[256];
    uint64_t resident = 0, shared = 0;
    (void)snprintf(path, sizeof path, "/proc/%d/statm", (int)pid);
    const bool known = file_read_text(AT_FDCWD, path, 0, text, sizeof text) &&
                       sscanf(text, "%*s %" SCNu64 " %" SCNu64, &resident, &shared) == 2;
    return known && resident > shared ? (resident - shared) * (uint64_t)getpagesize() : 0;
}

uint64_t cell_usage_own_memory(const struct cgroup_mounts *mounts, const char *path, pid_t pid)
{
    const struct cgroup_mount *memory = &mounts->of[CGROUP_MEMORY];
    if (memory->path[0] == '\0' || path[0] == '\0') {
        return process_own_memory(pid);
    }
    char text[FILE_BYTES_MAX];
    uint64_t anonymous = 0, files = 0;
    if (status_is_ok(text_read(memory, path, "memory.stat", text, nullptr))) {
        (void)cell_usage_find(text, memory->v2 ? "anon" : "rss", &anonymous);
        (void)cell_usage_find(text, "shmem", &files);
    }
    return anonymous + files;
}

struct status cell_usage_read(const struct cgroup_mounts *mounts, const char *path,
                              struct cell_usage *out, struct errmsg *msg)
{
    const struct cgroup_mount *memory = &mounts->of[CGROUP_MEMORY];
    const struct cgroup_mount *pids = &mounts->of[CGROUP_PIDS];
    if (memory->path[0] == '\0' || pids->path[0] == '\0') {
        return status_fail(msg, STATUS_UNSUPPORTED,
                           "cgroup controllers memory and pids are needed");
    }
    struct cell_usage usage = {};
    TRY(number_read(memory, path, memory->v2 ? "memory.current" : "memory.usage_in_bytes",
                    &usage.memory_bytes, msg));
    struct status s =
        number_read(memory, path, memory->v2 ? "memory.peak" : "memory.max_usage_in_bytes",
                    &usage.memory_peak_bytes, msg);
    if (!status_is_ok(s) && s.code != STATUS_NOT_FOUND) {
        return s;
    }
    TRY(cpu_read(mounts, path, &usage.cpu_usage_us, msg));
    usage.throttled_us = throttled_read(&mounts->of[CGROUP_CPU], path);
    uint64_t count = 0;
    TRY(number_read(pids, path, "pids.current", &count, msg));
    count -= count > 0 ? 1 : 0; /* The sentry is none of the function's. */
    usage.pids = count < UINT32_MAX ? (uint32_t)count : UINT32_MAX;
    *out = usage;
    return status_ok();
}
