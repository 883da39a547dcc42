#include "agent/machine.h"

#include "common/file.h"
#include "common/memory_limit.h"

#include <errno.h>
#include <inttypes.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

enum { FILE_BYTES_MAX = 16 << 10 };

/* cpu user nice system idle iowait irq softirq steal guest guest_nice: guest is in user already. */
bool machine_parse_stat(const char *text, uint64_t *busy_ticks)
{
    uint64_t user, nice, system, idle, iowait, irq, softirq, steal;
    int n = sscanf(text,
                   "cpu %" SCNu64 " %" SCNu64 " %" SCNu64 " %" SCNu64 " %" SCNu64 " %" SCNu64
                   " %" SCNu64 " %" SCNu64,
                   &user, &nice, &system, &idle, &iowait, &irq, &softirq, &steal);
    if (n != 8) {
        return false;
    }
    *busy_ticks = user + nice + system + irq + softirq;
    return true;
}

static bool kib_of(const char *text, const char *key, uint64_t *bytes)
{
    const char *at = strstr(text, key);
    uint64_t kib;
    if (at == nullptr || sscanf(at + strlen(key), ": %" SCNu64 " kB", &kib) != 1) {
        return false;
    }
    *bytes = kib << 10;
    return true;
}

bool machine_parse_meminfo(const char *text, uint64_t *total_bytes, uint64_t *available_bytes)
{
    return kib_of(text, "MemTotal", total_bytes) && kib_of(text, "MemAvailable", available_bytes);
}

bool machine_parse_milli(const char *text, uint32_t *milli)
{
    unsigned whole;
    unsigned hundredths;
    if (sscanf(text, "%7u.%2u", &whole, &hundredths) != 2) {
        return false;
    }
    *milli = (uint32_t)(whole * 1000 + hundredths * 10);
    return true;
}

bool machine_parse_psi(const char *text, uint32_t *some_milli)
{
    static const char key[] = "some avg10=";
    const char *at = strstr(text, key);
    uint32_t percent_milli;
    if (at == nullptr || !machine_parse_milli(at + sizeof key - 1, &percent_milli)) {
        return false;
    }
    *some_milli = percent_milli / 100;
    return true;
}

/* The memory limit of the hierarchy's root, as in a container. */
static uint64_t top_limit(void)
{
    static const char *const paths[] = {
        "/sys/fs/cgroup/memory.max",
        "/sys/fs/cgroup/memory/memory.limit_in_bytes",
    };
    for (size_t i = 0; i < countof(paths); i++) {
        char text[64];
        uint64_t value;
        if (file_read_text(AT_FDCWD, paths[i], 0, text, sizeof text) &&
            sscanf(text, "%" SCNu64, &value) == 1 && value > 0) {
            return value;
        }
    }
    return UINT64_MAX;
}

void machine_init(struct machine *p, const char *data, const char *group)
{
    *p = (struct machine){.busy_ticks = 0};
    (void)snprintf(p->data, sizeof p->data, "%s", data);
    (void)snprintf(p->group, sizeof p->group, "%s", group);
}

/* What the group uses and could not give back: not the files that the kernel keeps for it. */
static uint64_t group_used(const char *group)
{
    static const struct {
        const char *top, *usage, *files;
    } rows[] = {
        {"/sys/fs/cgroup", "memory.current", "\ninactive_file "},
        {"/sys/fs/cgroup/memory", "memory.usage_in_bytes", "\ntotal_inactive_file "},
    };
    char path[sizeof((struct machine *)nullptr)->group + 32];
    char text[FILE_BYTES_MAX];
    uint64_t used;
    uint64_t files;
    for (size_t i = 0; i < countof(rows); i++) {
        const char *folder = group[0] != '\0' ? group : rows[i].top;
        (void)snprintf(path, sizeof path, "%s/%s", folder, rows[i].usage);
        if (!file_read_text(AT_FDCWD, path, 0, text, sizeof text) ||
            sscanf(text, "%" SCNu64, &used) != 1) {
            continue;
        }
        (void)snprintf(path, sizeof path, "%s/memory.stat", folder);
        const char *line = file_read_text(AT_FDCWD, path, 0, text, sizeof text)
                               ? strstr(text, rows[i].files)
                               : nullptr;
        bool known =
            line != nullptr && sscanf(line + strlen(rows[i].files), "%" SCNu64, &files) == 1;
        return known && files < used ? used - files : used;
    }
    return 0;
}

void machine_memory(struct machine_sample *out, uint64_t total_bytes, uint64_t available_bytes,
                    uint64_t limit_bytes, uint64_t group_bytes)
{
    uint64_t all = total_bytes < limit_bytes ? total_bytes : limit_bytes;
    uint64_t left = all > group_bytes ? all - group_bytes : 0;
    left = left < available_bytes ? left : available_bytes;
    out->memory_total_bytes = all;
    out->memory_used_bytes = all - left;
}

static uint32_t psi_read(const char *path)
{
    char text[512];
    uint32_t milli;
    return file_read_text(AT_FDCWD, path, 0, text, sizeof text) && machine_parse_psi(text, &milli)
               ? milli
               : 0;
}

static void cpu_read(struct machine *p, uint64_t now_us, char *text, struct machine_sample *out)
{
    uint64_t busy;
    if (!file_read_text(AT_FDCWD, "/proc/stat", 0, text, FILE_BYTES_MAX) ||
        !machine_parse_stat(text, &busy)) {
        return;
    }
    uint64_t elapsed_us = now_us - p->sample_us;
    if (p->sample_us != 0 && elapsed_us > 0 && busy >= p->busy_ticks) {
        uint64_t ticks_per_s = (uint64_t)sysconf(_SC_CLK_TCK);
        uint64_t busy_us = (busy - p->busy_ticks) * 1000000 / ticks_per_s;
        out->cpu_used_millis = (uint32_t)(busy_us * 1000 / elapsed_us);
    }
    p->busy_ticks = busy;
    p->sample_us = now_us;
}

void machine_read(struct machine *p, uint64_t now_us, struct machine_sample *out)
{
    char text[FILE_BYTES_MAX];
    *out = (struct machine_sample){};
    cpu_read(p, now_us, text, out);
    uint64_t total;
    uint64_t available;
    if (file_read_text(AT_FDCWD, "/proc/meminfo", 0, text, sizeof text) &&
        machine_parse_meminfo(text, &total, &available)) {
        uint64_t limit = p->group[0] != '\0' ? memory_limit_with(p->group) : top_limit();
        machine_memory(out, total, available, limit, limit < total ? group_used(p->group) : 0);
    }
    if (file_read_text(AT_FDCWD, "/proc/loadavg", 0, text, sizeof text)) {
        (void)machine_parse_milli(text, &out->load1_milli);
    }
    out->psi_cpu_milli = psi_read("/proc/pressure/cpu");
    out->psi_memory_milli = psi_read("/proc/pressure/memory");
    out->psi_io_milli = psi_read("/proc/pressure/io");
    struct statvfs disk;
    if (statvfs(p->data, &disk) == 0) {
        out->disk_free_bytes = (uint64_t)disk.f_bavail * disk.f_frsize;
    }
}
