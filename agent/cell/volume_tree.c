#include "agent/cell/volume_tree.h"

#include "agent/cell/filter/filter.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <linux/sched.h>
#include <linux/seccomp.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { NOBODY = 65534, MAP_BYTES = 256 };

/* A function may write to a directory above the operator's, and could put a link in its place. */
static int source_open(const char *path, bool links)
{
    const struct open_how how = {.flags = O_PATH | O_DIRECTORY | O_CLOEXEC,
                                 .resolve = links ? 0 : RESOLVE_NO_SYMLINKS};
    return (int)syscall(SYS_openat2, AT_FDCWD, path, &how, sizeof how);
}

int volume_directory_check(const char *path)
{
    struct statfs st;
    AUTO_CLOSE int fd = source_open(path, false);
    return fd >= 0 && fstatfs(fd, &st) == 0 ? 0 : errno;
}

bool volume_directory_is_written(const struct cell_spec *spec)
{
    const uint32_t both = CELL_VOLUME_DIRECTORY | CELL_VOLUME_WRITE;
    size_t at = 0;
    while (at < spec->mounts_count && (spec->mounts[at].volume & both) != both) {
        at++;
    }
    return at < spec->mounts_count;
}

int volume_set_id_refuse(void)
{
    const struct filter *f = filter_of_set_id();
    const struct sock_fprog program = {.len = f->size,
                                       .filter = (struct sock_filter *)(uintptr_t)f->code};
    return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, 0, &program) == 0 ? 0 : errno;
}

static void map_add(char text[MAP_BYTES], uint32_t from, uint32_t to, uint32_t count)
{
    const size_t used = strlen(text);
    if (count > 0) {
        (void)snprintf(text + used, MAP_BYTES - used, "%u %u %u\n", from, to, count);
    }
}

/* All other IDs map to themselves: nobody can write to a directory whose owner has no mapping. */
static bool swap_write(pid_t pid, const char *file, uint32_t a, uint32_t b)
{
    const uint32_t low = a < b ? a : b, high = a < b ? b : a;
    char path[64], text[MAP_BYTES] = "";
    map_add(text, 0, 0, low);
    map_add(text, low, high, 1);
    if (low != high) {
        map_add(text, low + 1, low + 1, high - low - 1);
        map_add(text, high, low, 1);
    }
    map_add(text, high + 1, high + 1, UINT32_MAX - 1 - high);
    (void)snprintf(path, sizeof path, "/proc/%d/%s", (int)pid, file);
    return file_write_setting(AT_FDCWD, path, text);
}

/* Only a process can begin a user namespace; this one just waits. Returns the namespace, or -1 and
 * errno. */
static int swap_open(const struct stat *top, uint32_t uid)
{
    int ends[2];
    struct clone_args args = {.flags = CLONE_NEWUSER};
    char path[64];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return -1;
    }
    const pid_t pid = (pid_t)syscall(SYS_clone3, &args, sizeof args);
    if (pid == 0) {
        (void)close(ends[1]);
        (void)!read(ends[0], path, 1);
        (void)syscall(SYS_exit_group, 0);
    }
    (void)snprintf(path, sizeof path, "/proc/%d/ns/user", (int)pid);
    const bool mapped = pid > 0 &&
                        swap_write(pid, "uid_map", top->st_uid != 0 ? top->st_uid : NOBODY, uid) &&
                        swap_write(pid, "gid_map", top->st_gid != 0 ? top->st_gid : NOBODY, uid);
    const int fd = mapped ? open(path, O_RDONLY | O_CLOEXEC) : -1, error = errno;
    (void)close(ends[0]);
    (void)close(ends[1]);
    if (pid > 0) {
        (void)TEMP_FAILURE_RETRY(waitpid(pid, NULL, __WALL));
    }
    errno = error;
    return fd;
}

static bool owner_swap(int tree, uint32_t uid)
{
    struct stat top;
    if (fstat(tree, &top) != 0) {
        return false;
    }
    if (top.st_uid == uid && top.st_gid == uid) {
        return true;
    }
    AUTO_CLOSE int swap = swap_open(&top, uid);
    struct mount_attr attributes = {.attr_set = MOUNT_ATTR_IDMAP, .userns_fd = (uint32_t)swap};
    return swap >= 0 && mount_setattr(tree, "", AT_EMPTY_PATH, &attributes, sizeof attributes) == 0;
}

static struct status tree_open(const struct cell_mount *m, uint32_t uid, int *out,
                               struct errmsg *msg)
{
    const bool directory = (m->volume & CELL_VOLUME_DIRECTORY) != 0;
    struct mount_attr attributes = {.attr_set = MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV,
                                    .propagation = MS_PRIVATE};
    attributes.attr_set |= (m->volume & CELL_VOLUME_WRITE) == 0 ? MOUNT_ATTR_RDONLY : 0;
    attributes.attr_set |= (m->volume & CELL_VOLUME_EXEC) == 0 ? MOUNT_ATTR_NOEXEC : 0;
    AUTO_CLOSE int source = source_open(m->source, !directory);
    AUTO_CLOSE int tree =
        source < 0 ? -1
                   : open_tree(source, "", AT_EMPTY_PATH | OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
    if (tree < 0 || mount_setattr(tree, "", AT_EMPTY_PATH, &attributes, sizeof attributes) != 0 ||
        (!owner_swap(tree, uid) && !(directory && (errno == EINVAL || errno == EPERM)))) {
        return status_fail(msg, status_from_errno(errno), "step volume %.200s: %s", m->target,
                           strerror(errno));
    }
    *out = fd_steal(&tree);
    return status_ok();
}

struct status volume_trees_open(struct volume_trees *out, const struct cell_spec *spec,
                                uint32_t uid, struct errmsg *msg)
{
    *out = (struct volume_trees){{0}};
    for (size_t i = 0; i < spec->mounts_count; i++) {
        if (spec->mounts[i].volume != 0) {
            TRY(tree_open(&spec->mounts[i], uid, &out->fds[i], msg));
        }
    }
    return status_ok();
}

void volume_trees_close(struct volume_trees *t)
{
    for (size_t i = 0; i < CELL_MOUNTS_MAX; i++) {
        if (t->fds[i] > 0) {
            (void)close(t->fds[i]);
            t->fds[i] = 0;
        }
    }
}
