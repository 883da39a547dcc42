#include "agent/cell/volume_tree.h"

#include "agent/cell/filter/filter.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/hash.h"
#include "proto/volumes.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <linux/sched.h>
#include <linux/seccomp.h>
#include <stdio.h>
#include <stdlib.h>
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

/* The kernel's mount ID only finds the mount point, since it is reused and differs between mount
 * namespaces. A device number is not reused while a sandbox has the filesystem mounted. fd is the
 * open path. Sets errno on failure. */
static bool mount_find(int fd, const char *path, struct cell_directory *out)
{
    struct statx own, top;
    char prefix[PATH_MAX];
    if (statx(fd, "", AT_EMPTY_PATH, STATX_MNT_ID, &own) != 0) {
        return false;
    }
    for (size_t size = 0;; size += 1 + strcspn(path + size + 1, "/")) {
        (void)snprintf(prefix, sizeof prefix, "%.*s/", (int)size, path);
        if (statx(AT_FDCWD, prefix, 0, STATX_MNT_ID | STATX_INO, &top) != 0) {
            return false;
        }
        if (top.stx_mnt_id == own.stx_mnt_id) {
            const uint64_t device = (uint64_t)top.stx_dev_major << 32 | top.stx_dev_minor;
            out->mount_id = (device * UINT64_C(0x9e3779b97f4a7c15) + top.stx_ino) % INT64_MAX + 1;
            out->point_bytes = size;
            return true;
        }
        if (path[size] == '\0') {
            errno = ESTALE;
            return false;
        }
    }
}

/* The root of shared volumes may also move within its filesystem. */
static bool shared_root_find(int fd, const char *path, struct cell_directory *out)
{
    if (!mount_find(fd, path, out)) {
        return false;
    }
    out->mount_id = hash_fnv1a(out->mount_id, path, strlen(path)) % INT64_MAX + 1;
    return true;
}

/* Sets errno if the directory's marker has another text. */
static bool marker_check(int root, const char *wanted)
{
    char text[2 * ID_STRING_BYTES];
    if (!file_read_text(root, SHARED_MARKER, O_NOFOLLOW | O_NONBLOCK, text, sizeof text)) {
        errno = errno == ENOENT ? ENOMSG : errno;
        return false;
    }
    text[strcspn(text, " \r\n")] = '\0';
    errno = EBADMSG;
    return wanted[0] != '\0' && strcmp(text, wanted) == 0;
}

int volume_directory_check(const char *path, int report_fd)
{
    struct statfs st;
    struct cell_directory found;
    AUTO_CLOSE int fd = source_open(path, false);
    const char *marker = getenv(CELL_MARKER_VARIABLE);
    const bool answers =
        fd >= 0 && fstatfs(fd, &st) == 0 &&
        (marker != NULL ? marker_check(fd, marker) && shared_root_find(fd, path, &found)
                        : mount_find(fd, path, &found));
    return answers && file_write(report_fd, bytes_of(&found, sizeof found)) ? 0 : errno;
}

/* The mount may have changed since the agent's last check. source is -1 with errno set if the
 * directory could not be opened. */
static struct status mount_verify(const struct cell_mount *m, const char *path, int source,
                                  struct errmsg *msg)
{
    struct cell_directory found = {0};
    const bool answers = source >= 0 && ((m->volume & CELL_VOLUME_NAMESPACE) != 0
                                             ? shared_root_find(source, path, &found)
                                             : mount_find(source, path, &found));
    return answers && found.mount_id == m->mount_id
               ? status_ok()
               : status_fail(msg, STATUS_UNAVAILABLE,
                             CELL_DIRECTORY_LOST "%.128s is unavailable: %s", m->target,
                             answers ? "its mount has changed" : strerror(errno));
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

/* Replaces *fd by its subdirectory, or by -1 with errno set. A new directory gets its parent's
 * owner, unless that is root. A filesystem that squashes root refuses this, and does not need
 * it. */
static void child_enter(int *fd, const char *name, mode_t mode, bool create)
{
    const struct open_how how = {.flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC,
                                 .resolve = RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS};
    const bool made = *fd >= 0 && create && mkdirat(*fd, name, 0700) == 0;
    const int child = *fd >= 0 && (made || !create || errno == EEXIST)
                          ? (int)syscall(SYS_openat2, *fd, name, &how, sizeof how)
                          : -1;
    const int error = errno;
    struct stat st, parent;
    if (child >= 0 && fstat(child, &st) == 0 && (made || st.st_uid == 0) &&
        fstat(*fd, &parent) == 0) {
        (void)fchmod(child, mode);
        (void)!fchown(child, parent.st_uid != 0 ? parent.st_uid : NOBODY,
                      parent.st_gid != 0 ? parent.st_gid : NOBODY);
    }
    cleanup_close(fd);
    *fd = child;
    errno = error;
}

/* *out is -1 with errno set if the source cannot be opened. The mode of a namespace's directory
 * keeps the host's users out. */
static struct status mount_source_open(const struct cell_mount *m, int *out, struct errmsg *msg)
{
    char root[sizeof m->source], *parts[2] = {NULL, NULL};
    memcpy(root, m->source, sizeof root);
    const size_t count = (size_t)((m->volume & CELL_VOLUME_NAMESPACE) != 0) +
                         ((m->volume & CELL_VOLUME_SHARED) != 0);
    for (size_t i = count; i-- > 0 && (parts[i] = strrchr(root, '/')) != NULL;) {
        *parts[i]++ = '\0';
    }
    *out = source_open(root, (m->volume & CELL_VOLUME_DIRECTORY) == 0);
    TRY(m->mount_id != 0 ? mount_verify(m, root, *out, msg) : status_ok());
    for (size_t i = 0; i < count; i++) {
        child_enter(out, parts[i] != NULL ? parts[i] : "", i == 0 ? 0700 : 0777,
                    i == 0 || (m->volume & CELL_VOLUME_EXISTING) == 0);
    }
    return status_ok();
}

static struct status tree_open(const struct cell_mount *m, uint32_t uid, int *out,
                               struct errmsg *msg)
{
    const bool directory = (m->volume & CELL_VOLUME_DIRECTORY) != 0;
    struct mount_attr attributes = {.attr_set = MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV,
                                    .propagation = MS_PRIVATE};
    attributes.attr_set |= (m->volume & CELL_VOLUME_WRITE) == 0 ? MOUNT_ATTR_RDONLY : 0;
    attributes.attr_set |= (m->volume & CELL_VOLUME_EXEC) == 0 ? MOUNT_ATTR_NOEXEC : 0;
    AUTO_CLOSE int source = -1;
    TRY(mount_source_open(m, &source, msg));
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

struct status volume_shared_make(const struct cell_spec *spec, struct errmsg *msg)
{
    for (const struct cell_mount *m = spec->mounts; m < spec->mounts + spec->mounts_count; m++) {
        AUTO_CLOSE int source = -1;
        if ((m->volume & CELL_VOLUME_NAMESPACE) == 0) {
            continue;
        }
        TRY(mount_source_open(m, &source, msg));
        if (source < 0) {
            return status_fail(msg, status_from_errno(errno), "step volume %.200s: %s", m->target,
                               strerror(errno));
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
