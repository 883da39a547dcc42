/* Finds where the cgroup controllers are mounted, and which group is delegated to this process. */
#include "agent/cell/common/cgroup_internal.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/mem.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

enum { MOUNTINFO_BYTES_MAX = 1 << 20 };

const char *const cgroup_controllers[CGROUP_CONTROLLERS_COUNT_] = {
    [CGROUP_MEMORY] = "memory",   [CGROUP_CPU] = "cpu", [CGROUP_PIDS] = "pids",
    [CGROUP_CPUACCT] = "cpuacct", [CGROUP_IO] = "io",
};

const char *cgroup_v1_name(size_t controller)
{
    return controller == CGROUP_IO ? "blkio" : cgroup_controllers[controller];
}

bool cgroup_list_has(const char *list, const char *separators, const char *word)
{
    size_t size = strlen(word);
    while (*list != '\0') {
        size_t item = strcspn(list, separators);
        if (item == size && strncmp(list, word, size) == 0) {
            return true;
        }
        list += item;
        list += *list != '\0' ? 1 : 0;
    }
    return false;
}

/* mountinfo writes space, tab, newline and backslash as three octal digits. */
static bool unescape(const char *from, char *out, size_t out_size)
{
    size_t n = 0;
    while (*from != '\0' && n + 1 < out_size) {
        unsigned byte = 0;
        if (from[0] == '\\' && sscanf(from + 1, "%3o", &byte) == 1 && byte <= 0xff) {
            out[n++] = (char)byte;
            from += 4;
        } else {
            out[n++] = *from++;
        }
    }
    out[n] = '\0';
    return *from == '\0';
}

static void mounts_add_line(struct cgroup_mounts *out, char *line)
{
    /* "ID PARENT MAJOR:MINOR ROOT POINT OPTIONS [TAG...] - TYPE SOURCE SUPER_OPTIONS" */
    char *tail = strstr(line, " - ");
    if (tail == nullptr) {
        return;
    }
    *tail = '\0';
    char type[16];
    char super[512];
    char point[CGROUP_MOUNT_BYTES_MAX * 4];
    if (sscanf(tail + 3, "%15s %*s %511s", type, super) != 2 ||
        sscanf(line, "%*s %*s %*s %*s %1023s", point) != 1) {
        return;
    }
    char path[CGROUP_MOUNT_BYTES_MAX];
    if (!unescape(point, path, sizeof path)) {
        return;
    }
    if (strcmp(type, "cgroup2") == 0) {
        memcpy(out->v2, path, sizeof path);
        return;
    }
    if (strcmp(type, "cgroup") != 0) {
        return;
    }
    for (size_t i = 0; i < CGROUP_CONTROLLERS_COUNT_; i++) {
        if (cgroup_list_has(super, ",", cgroup_v1_name(i))) {
            memcpy(out->of[i].path, path, sizeof path);
            out->of[i].v2 = false;
        }
    }
}

void cgroup_mounts_parse(const char *mountinfo, struct cgroup_mounts *out)
{
    static_assert(CGROUP_MOUNT_BYTES_MAX * 4 == 1024, "the scan's width follows it");
    *out = (struct cgroup_mounts){};
    while (*mountinfo != '\0') {
        char line[4096];
        size_t size = strcspn(mountinfo, "\n");
        if (size < sizeof line) {
            memcpy(line, mountinfo, size);
            line[size] = '\0';
            mounts_add_line(out, line);
        }
        mountinfo += size;
        mountinfo += *mountinfo == '\n' ? 1 : 0;
    }
}

void cgroup_mounts_add_v2(struct cgroup_mounts *mounts, const char *controllers)
{
    for (size_t i = 0; i < CGROUP_CONTROLLERS_COUNT_; i++) {
        if (mounts->of[i].path[0] == '\0' &&
            cgroup_list_has(controllers, " \n", cgroup_controllers[i])) {
            memcpy(mounts->of[i].path, mounts->v2, sizeof mounts->v2);
            mounts->of[i].v2 = true;
        }
    }
}

bool cgroup_own_parse(const char *text, const char *mount, char out[CGROUP_MOUNT_BYTES_MAX])
{
    static const char init[] = "/init";
    const char *at = strncmp(text, "0::/", 4) == 0 ? text : strstr(text, "\n0::/");
    if (at == nullptr) {
        return false;
    }
    at = strchr(at, '/');
    size_t size = strcspn(at, "\n");
    if (size >= sizeof init - 1 &&
        strncmp(at + size - (sizeof init - 1), init, sizeof init - 1) == 0) {
        size -= sizeof init - 1;
    }
    int used = snprintf(out, CGROUP_MOUNT_BYTES_MAX, "%s%.*s", mount, (int)size, at);
    return used > 0 && used < CGROUP_MOUNT_BYTES_MAX;
}

bool cgroup_is_handed_over(const char *group, const char *text)
{
    static const char *const names[] = {"trusted.delegate", "user.delegate"};
    bool handed_over = false;
    for (size_t i = 0; i < countof(names); i++) {
        char value = 0;
        handed_over = handed_over || (getxattr(group, names[i], &value, 1) == 1 && value == '1');
    }
    /* A service manager puts the next agent into the group itself, which the kernel refuses once
     * the group hands controllers down: the manager must know of the group below. */
    const char *at = strncmp(text, "0::/", 4) == 0 ? text : strstr(text, "\n0::/");
    size_t line = at == nullptr ? 0 : strcspn(at + 1, "\n") + 1;
    return handed_over && line > strlen("/init") &&
           strncmp(at + line - strlen("/init"), "/init", strlen("/init")) == 0;
}

void cgroup_follow_apart(char group[CGROUP_MOUNT_BYTES_MAX])
{
    char path[CGROUP_MOUNT_BYTES_MAX + 32];
    const char *last = strrchr(group, '/');
    (void)snprintf(path, sizeof path, "%s/instances-apart", group);
    if (last == nullptr || access(path, F_OK) != 0) {
        return;
    }
    int size =
        snprintf(path, sizeof path, "%.*s/skep-instances.service", (int)(last - group), group);
    if (size < CGROUP_MOUNT_BYTES_MAX && access(path, F_OK) == 0) {
        memcpy(group, path, (size_t)size + 1);
    }
}

static void own_group_take(struct cgroup_mounts *found)
{
    char text[FILE_BYTES_MAX];
    char group[CGROUP_MOUNT_BYTES_MAX];
    bool root = geteuid() == 0;
    if ((root || access(found->v2, W_OK) != 0) &&
        file_read_text(AT_FDCWD, "/proc/self/cgroup", 0, text, sizeof text) &&
        cgroup_own_parse(text, found->v2, group) &&
        (root ? cgroup_is_handed_over(group, text) : access(group, W_OK) == 0)) {
        cgroup_follow_apart(group);
        memcpy(found->v2, group, sizeof group);
        found->v2_own = true;
    }
}

struct status cgroup_mounts_find(struct cgroup_mounts *out, struct errmsg *msg)
{
    char *text = mem_alloc(MOUNTINFO_BYTES_MAX);
    if (text == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    if (!file_read_text(AT_FDCWD, "/proc/self/mountinfo", 0, text, MOUNTINFO_BYTES_MAX)) {
        mem_free(text);
        return status_fail(msg, STATUS_IO, "read /proc/self/mountinfo: %s", strerror(errno));
    }
    struct cgroup_mounts found;
    cgroup_mounts_parse(text, &found);
    mem_free(text);
    if (found.v2[0] != '\0') {
        own_group_take(&found);
        char controllers[FILE_BYTES_MAX];
        AUTO_CLOSE int fd = open(found.v2, O_PATH | O_DIRECTORY | O_CLOEXEC);
        if (fd >= 0 &&
            file_read_text(fd, "cgroup.controllers", 0, controllers, sizeof controllers)) {
            cgroup_mounts_add_v2(&found, controllers);
        }
    }
    for (size_t i = 0; i < CGROUP_CONTROLLERS_COUNT_; i++) {
        if (found.of[i].path[0] != '\0') {
            *out = found;
            return status_ok();
        }
    }
    return status_fail(msg, STATUS_UNSUPPORTED, "no cgroup controller is mounted");
}

void cgroup_mounts_drop(struct cgroup_mounts *mounts, wall_set walls_not_needed)
{
    static const struct {
        enum cgroup_controller controller;
        wall_set wall;
    } rows[] = {
        {CGROUP_MEMORY, WALL_BIT(CGROUP_MEMORY)},
        {CGROUP_CPU, WALL_BIT(CGROUP_CPU)},
        {CGROUP_PIDS, WALL_BIT(CGROUP_PIDS)},
        {CGROUP_IO, WALL_BIT(CGROUP_IO)},
    };
    for (size_t i = 0; i < countof(rows); i++) {
        if ((walls_not_needed & rows[i].wall) != 0) {
            mounts->of[rows[i].controller].path[0] = '\0';
            mounts->dropped |= 1U << rows[i].controller;
        }
    }
}
