#include "common/memory_limit.h"

#include "common/file.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

static uint64_t lower(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* "max", and a file that is not there, are no limit. */
static uint64_t limit_read(const char *path)
{
    char text[32];
    uint64_t bytes;
    bool known = file_read_text(AT_FDCWD, path, 0, text, sizeof text) &&
                 sscanf(text, "%" SCNu64, &bytes) == 1 && bytes > 0;
    return known ? bytes : UINT64_MAX;
}

/* The lowest limit of a group and of those above it. In a container the path may lead nowhere, and
 * its own group is the top. */
static uint64_t lowest(const char *top, char *group, const char *file)
{
    uint64_t bytes = UINT64_MAX;
    for (;;) {
        char path[PATH_MAX];
        int size = snprintf(path, sizeof path, "%s%s/%s", top, group, file);
        if (size > 0 && (size_t)size < sizeof path) {
            bytes = lower(bytes, limit_read(path));
        }
        char *last = strrchr(group, '/');
        if (last == nullptr) {
            return bytes;
        }
        *last = '\0';
    }
}

/* A line of /proc/self/cgroup, "4:cpu,memory:/path", or "0::/path" of version 2. */
static uint64_t line_limit(const char *cgroups, char *line)
{
    char *controllers = strchr(line, ':'), top[PATH_MAX];
    char *group = controllers == nullptr ? nullptr : strchr(++controllers, ':');
    if (group == nullptr) {
        return UINT64_MAX;
    }
    *group++ = '\0';
    group[strcspn(group, "\n")] = '\0';
    if (strstr(group, "/..") != nullptr) {
        *group = '\0'; /* Above what this process sees. */
    }
    if (*controllers == '\0') {
        return lowest(cgroups, group, "memory.max");
    }
    (void)snprintf(top, sizeof top, "%s/memory", cgroups);
    char *next = nullptr;
    for (char *c = strtok_r(controllers, ",", &next); c != nullptr;
         c = strtok_r(nullptr, ",", &next)) {
        if (strcmp(c, "memory") == 0) {
            return lowest(top, group, "memory.limit_in_bytes");
        }
    }
    return UINT64_MAX;
}

static uint64_t groups_limit(const char *proc, const char *cgroups)
{
    char path[PATH_MAX], line[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/self/cgroup", proc);
    uint64_t bytes = UINT64_MAX;
    FILE *f = fopen(path, "re");
    while (f != nullptr && fgets(line, sizeof line, f) != nullptr) {
        bytes = lower(bytes, line_limit(cgroups, line));
    }
    if (f != nullptr) {
        (void)fclose(f);
    }
    return bytes;
}

static uint64_t machine_total(const char *proc)
{
    char path[PATH_MAX], line[256];
    (void)snprintf(path, sizeof path, "%s/meminfo", proc);
    uint64_t kib = 0;
    FILE *f = fopen(path, "re");
    while (f != nullptr && kib == 0 && fgets(line, sizeof line, f) != nullptr) {
        (void)sscanf(line, "MemTotal: %" SCNu64 " kB", &kib);
    }
    if (f != nullptr) {
        (void)fclose(f);
    }
    return kib == 0 ? UINT64_MAX : kib << 10;
}

uint64_t memory_limit_at(const char *proc, const char *cgroups)
{
    return lower(machine_total(proc), groups_limit(proc, cgroups));
}

uint64_t memory_limit(void)
{
    return memory_limit_at("/proc", "/sys/fs/cgroup");
}

uint64_t memory_limit_with(const char *group)
{
    char path[PATH_MAX];
    int size = snprintf(path, sizeof path, "%s/memory.max", group);
    return lower(memory_limit(), size > 0 && size < PATH_MAX ? limit_read(path) : UINT64_MAX);
}
