#include "agent/snapshot/checkpoint/proc.h"

#include "common/cleanup.h"
#include "common/file.h"
#include "common/rootfs/root_open.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <unistd.h>

int proc_open(pid_t pid, const char *name, int flags)
{
    char path[128];
    (void)snprintf(path, sizeof path, "/proc/%d/%s", (int)pid, name);
    return open(path, flags | O_CLOEXEC);
}

/* A file server may refuse root what it allows the process's user. */
int proc_open_inside(pid_t pid, const char *path)
{
    struct stat process;
    AUTO_CLOSE int root = proc_open(pid, "root", O_PATH);
    int fd = root >= 0 ? root_open_path(root, path, O_NOFOLLOW, 0) : -1;
    AUTO_CLOSE int own = root >= 0 && fd < 0 && errno == EACCES ? proc_open(pid, ".", O_PATH) : -1;
    if (own >= 0 && fstat(own, &process) == 0) {
        const gid_t group = (gid_t)setfsgid(process.st_gid);
        const uid_t user = (uid_t)setfsuid(process.st_uid);
        fd = root_open_path(root, path, O_NOFOLLOW, 0);
        (void)setfsuid(user);
        (void)setfsgid(group);
    }
    return fd;
}

bool proc_path_leads_to(pid_t pid, const char *path, dev_t device, uint64_t inode)
{
    struct stat found;
    AUTO_CLOSE int fd = proc_open_inside(pid, path);
    return fd >= 0 && fstat(fd, &found) == 0 && found.st_dev == device && found.st_ino == inode;
}

struct status proc_read(pid_t pid, const char *name, struct buffer *text, struct errmsg *msg)
{
    AUTO_CLOSE int fd = proc_open(pid, name, O_RDONLY);
    text->size = 0;
    if (fd < 0 || !file_read_all(fd, SIZE_MAX, text)) {
        return status_fail(msg, status_from_errno(errno), "/proc/%d/%s: %s", (int)pid, name,
                           strerror(errno));
    }
    return status_ok();
}

const char *proc_find(const char *text, const char *key)
{
    size_t size = strlen(key);
    for (const char *line = text; line != nullptr; line = strchr(line, '\n')) {
        line += *line == '\n' ? 1 : 0;
        if (strncmp(line, key, size) == 0 && line[size] == ':') {
            return line + size + 1 + strspn(line + size + 1, " \t");
        }
    }
    return nullptr;
}

const char *proc_stat_field(const char *text, int number)
{
    /* The name in brackets may hold anything; field 3 follows it. */
    const char *at = strrchr(text, ')');
    for (int i = 2; at != nullptr && i < number; i++) {
        at = strchr(at, ' ');
        at += at != nullptr ? 1 : 0;
    }
    return at;
}

uint32_t proc_inner(const char *status, const char *key)
{
    const char *at = proc_find(status, key);
    /* One number a namespace, the innermost last. */
    const char *end = at != nullptr ? at + strcspn(at, "\n") : nullptr;
    while (end != nullptr && end > at && end[-1] >= '0' && end[-1] <= '9') {
        end--;
    }
    return end != nullptr ? (uint32_t)strtoul(end, nullptr, 10) : 0;
}

struct status proc_inner_tid(pid_t pid, pid_t tid, uint32_t *inner, struct errmsg *msg)
{
    char name[64];
    struct buffer text = {};
    (void)snprintf(name, sizeof name, "task/%d/status", (int)tid);
    struct status s = proc_read(pid, name, &text, msg);
    uint32_t found = status_is_ok(s) ? proc_inner((const char *)text.data, "NSpid") : 0;
    if (found != 0) {
        *inner = found;
    } else if (status_is_ok(s)) {
        s = status_fail(msg, STATUS_UNSUPPORTED, "/proc has no NSpid");
    }
    buffer_close(&text);
    return s;
}

struct status proc_link(pid_t pid, const char *name, char *path, size_t size, struct errmsg *msg)
{
    char link[128];
    (void)snprintf(link, sizeof link, "/proc/%d/%s", (int)pid, name);
    ssize_t got = readlink(link, path, size);
    if (got < 0 || (size_t)got >= size) {
        return status_fail(msg, STATUS_IO, "%s: %s", link,
                           got < 0 ? strerror(errno) : "the path is too long");
    }
    path[got] = '\0';
    return status_ok();
}
