#include "agent/cell/volume_tree.h"

#include "agent/cell/common/id_range.h"
#include "agent/cell/id_map.h"
#include "agent/cell/namespace_user.h"
#include "agent/cell/shared_disk.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/hash.h"
#include "proto/volumes.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <linux/seccomp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <unistd.h>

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

static struct status shared_disk_order_obey(const char *path, const char *marker,
                                            uint64_t *bound_bytes, struct errmsg *msg)
{
    const char *bound = getenv(CELL_BOUND_VARIABLE);
    if (marker == nullptr || bound == nullptr) {
        return status_ok();
    }
    char *rest = nullptr;
    struct shared_disk_order order = {.cluster = marker, .bytes = strtoull(bound, &rest, 10)};
    order.disk_free_bytes = strtoull(rest, nullptr, 10);
    return shared_disk_keep(path, &order, bound_bytes, msg);
}

static bool space_find(int fd, struct cell_directory *out)
{
    struct stat st;
    struct statfs fs;
    if (fstatfs(fd, &fs) != 0 || fstat(fd, &st) != 0) {
        return false;
    }
    const uint64_t block_bytes = (uint64_t)fs.f_frsize;
    out->device = st.st_dev;
    out->total_bytes = fs.f_blocks * block_bytes;
    out->used_bytes = (fs.f_blocks - fs.f_bfree) * block_bytes;
    out->free_bytes = fs.f_bavail * block_bytes;
    out->files = fs.f_files;
    out->free_files = fs.f_ffree;
    out->is_local = shared_disk_is_local(fd);
    return true;
}

int volume_directory_check(const char *path, int report_fd)
{
    struct cell_directory found = {};
    struct errmsg why = {.text = ""};
    const char *marker = getenv(CELL_MARKER_VARIABLE);
    if (!status_is_ok(shared_disk_order_obey(path, marker, &found.bound_bytes, &why))) {
        (void)snprintf(found.problem, sizeof found.problem, "%.95s", why.text);
        return file_write(report_fd, bytes_of(&found, sizeof found)) ? 0 : errno;
    }
    AUTO_CLOSE int fd = source_open(path, false);
    const bool answers =
        fd >= 0 && space_find(fd, &found) &&
        (marker != nullptr ? marker_check(fd, marker) && shared_root_find(fd, path, &found)
                           : mount_find(fd, path, &found));
    return answers && file_write(report_fd, bytes_of(&found, sizeof found)) ? 0 : errno;
}

/* The mount may have changed since the agent's last check. source is -1 with errno set if the
 * directory could not be opened. */
static struct status mount_verify(const struct cell_mount *m, const char *path, int source,
                                  struct errmsg *msg)
{
    struct cell_directory found = {};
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

/* A process can have only one filter that notifies, so the two become one program. */
struct sock_fprog volume_set_id_filter(const struct filter *next)
{
    static struct sock_filter code[BPF_MAXINSNS];
    const struct filter *f = filter_of_set_id();
    const uint32_t size = f->size, more = next->size;
    CHECK(size + more <= BPF_MAXINSNS);
    for (uint32_t i = 0; i < size; i++) {
        code[i] = f->code[i];
        const bool returns = code[i].code == (BPF_RET | BPF_K);
        if (returns && code[i].k == SECCOMP_RET_ALLOW) {
            code[i] = (struct sock_filter)BPF_STMT(BPF_JMP | BPF_JA, size - i - 1);
        }
    }
    memcpy(code + size, next->code, more * sizeof *code);
    return (struct sock_fprog){.len = (unsigned short)(size + more), .filter = code};
}

/* The instance may have given the top directory to another of its users. The owner is then the one
 * that the volume had at first. */
static uint32_t owner_of(uint32_t top, uint32_t first_owner, uint32_t user)
{
    const bool given = top - ID_RANGE_STORED < CELL_IDS && top != ID_RANGE_STORED + user;
    const uint32_t owner = given ? first_owner : top;
    return owner != 0 ? owner : ID_NOBODY;
}

/* A shared volume begins with the owner of its namespace's directory. */
static bool first_owner_find(const struct cell_mount *m, int source, struct stat *out)
{
    const uint32_t owner = (m->volume & CELL_VOLUME_DIRECTORY) != 0 ? ID_NOBODY : CELL_INSIDE_UID;
    *out = (struct stat){.st_uid = owner, .st_gid = owner};
    return (m->volume & CELL_VOLUME_SHARED) == 0 || fstatat(source, "..", out, 0) == 0;
}

static bool owners_map(const struct cell_spec *spec, const struct cell_mount *m, int source,
                       int tree, uint32_t id)
{
    struct stat top, first;
    struct id_map users, groups;
    if (fstat(source, &top) != 0) { /* A subdirectory of another user gives no further rights. */
        return false;
    }
    if (cell_has_users(spec)) {
        /* A squashed root cannot look up ".." in a volume with mode 0700. */
        namespace_user_enter(spec->namespace_user);
        const bool found = first_owner_find(m, source, &first);
        namespace_user_leave(spec->namespace_user);
        if (!found) {
            return false;
        }
        users = id_map_of_users(owner_of(top.st_uid, first.st_uid, spec->user), id, spec->user);
        groups = id_map_of_users(owner_of(top.st_gid, first.st_gid, spec->group), id, spec->group);
        users = id_map_share(users, id + spec->user, spec->namespace_user);
        groups = id_map_share(groups, id + spec->group, spec->namespace_user);
    } else if (top.st_uid == id && top.st_gid == id) {
        return true;
    } else {
        users = id_map_of_owner(top.st_uid != 0 ? top.st_uid : ID_NOBODY, id);
        groups = id_map_of_owner(top.st_gid != 0 ? top.st_gid : ID_NOBODY, id);
    }
    AUTO_CLOSE int ids = id_map_open(&users, &groups);
    return ids >= 0 && id_map_apply(ids, tree);
}

/* Replaces *fd by its subdirectory, or by -1 with errno set. A new directory gets its parent's
 * owner, unless that is root. A filesystem that squashes root refuses this, and does not need
 * it. */
static void child_enter(int *fd, const char *name, mode_t mode, bool create)
{
    const struct open_how how = {.flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC,
                                 .resolve = RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS};
    int child = *fd >= 0 ? (int)syscall(SYS_openat2, *fd, name, &how, sizeof how) : -1;
    const bool missing = *fd >= 0 && child < 0 && errno == ENOENT && create;
    const bool made = missing && mkdirat(*fd, name, 0700) == 0;
    if (made || (missing && errno == EEXIST)) {
        child = (int)syscall(SYS_openat2, *fd, name, &how, sizeof how);
    }
    const int error = errno;
    struct stat st, parent;
    if (child >= 0 && fstat(child, &st) == 0 && (made || st.st_uid == 0) &&
        fstat(*fd, &parent) == 0) {
        (void)fchmod(child, mode);
        (void)!fchown(child, parent.st_uid != 0 ? parent.st_uid : ID_NOBODY,
                      parent.st_gid != 0 ? parent.st_gid : ID_NOBODY);
    }
    cleanup_close(fd);
    *fd = child;
    errno = error;
}

/* Opens what the sandbox gets of the volume, or returns -1 with errno set. A new subdirectory has
 * the owner and mode of the volume. An operator's read-only directory gets none. */
static int part_open(const struct cell_mount *m, int volume)
{
    const struct open_how how = {.flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC,
                                 .resolve =
                                     RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};
    const char *name = basename(m->source);
    struct stat top;
    if (volume < 0 || fstat(volume, &top) != 0) {
        return -1;
    }
    if ((m->volume & CELL_VOLUME_SUBDIRECTORY) == 0) {
        return fcntl(volume, F_DUPFD_CLOEXEC, 0);
    }
    const bool creates = (m->volume & (CELL_VOLUME_WRITE | CELL_VOLUME_NAMESPACE)) != 0;
    const bool made = creates && mkdirat(volume, name, 0700) == 0;
    const int fd = made || !creates || errno == EEXIST
                       ? (int)syscall(SYS_openat2, volume, name, &how, sizeof how)
                       : -1;
    if (fd >= 0 && made) {
        (void)fchmod(fd, top.st_mode & 07777);
        (void)!fchown(fd, top.st_uid != 0 ? top.st_uid : ID_NOBODY,
                      top.st_gid != 0 ? top.st_gid : ID_NOBODY);
    }
    return fd;
}

/* A mount's source, as a directory that exists and the parts below it that may be missing. */
struct volume_source {
    char root[CELL_STRING_BYTES_MAX];
    const char *parts[2]; /* the namespace's directory, and the volume */
    size_t count;
};

/* *out is -1 with errno set if the directory cannot be opened. */
static struct status source_root_open(const struct cell_mount *m, struct volume_source *s, int *out,
                                      struct errmsg *msg)
{
    memcpy(s->root, m->source, sizeof s->root);
    char *last = strrchr(s->root, '/');
    if ((m->volume & CELL_VOLUME_SUBDIRECTORY) != 0 && last != nullptr) {
        *last = '\0';
    }
    s->count = (size_t)((m->volume & CELL_VOLUME_NAMESPACE) != 0) +
               ((m->volume & CELL_VOLUME_SHARED) != 0);
    s->parts[0] = s->parts[1] = "";
    for (size_t i = s->count; i-- > 0 && (last = strrchr(s->root, '/')) != nullptr;) {
        *last = '\0';
        s->parts[i] = last + 1;
    }
    *out = source_open(s->root, (m->volume & CELL_VOLUME_DIRECTORY) == 0);
    return m->mount_id != 0 ? mount_verify(m, s->root, *out, msg) : status_ok();
}

static struct status volume_fail(const struct cell_mount *m, struct errmsg *msg)
{
    return status_fail(msg, status_from_errno(errno), "step volume %.200s: %s", m->target,
                       strerror(errno));
}

/* For a namespace's directory that was refused. */
static struct status refusal_explain(const struct cell_mount *m, const struct volume_source *s,
                                     struct errmsg *msg)
{
    struct stat st;
    if (errno == EROFS) {
        return status_fail(msg, STATUS_DENIED,
                           "step volume %.40s: " SHARED_SETTING " is read-only; export and mount "
                           "it with rw",
                           m->target);
    }
    AUTO_CLOSE int root = source_open(s->root, false);
    if (fstatat(root, s->parts[0], &st, AT_SYMLINK_NOFOLLOW) == 0) {
        return status_fail(msg, STATUS_DENIED,
                           "step volume %.40s: user %u owns %.90s; export with all_squash to that "
                           "user, or give the directory to a user from %u on",
                           m->target, st.st_uid, s->parts[0], ID_NAMESPACES_FIRST);
    }
    return status_fail(msg, STATUS_DENIED,
                       "step volume %.40s: the top directory of " SHARED_SETTING " is not "
                       "writable; on the file server, run chown nobody on it (with all_squash: "
                       "chown to the export's anonuid)",
                       m->target);
}

/* Opens the whole volume, and what the sandbox gets of it. The mode of a namespace's directory
 * keeps the host's users out. The caller closes both, also after a failure. */
static struct status mount_open(const struct cell_spec *spec, const struct cell_mount *m,
                                int *volume, int *part, struct errmsg *msg)
{
    struct volume_source s;
    TRY(source_root_open(m, &s, volume, msg));
    const uint32_t user = s.count > 0 ? spec->namespace_user : 0;
    bool refused = false;
    namespace_user_enter(user);
    if (s.count > 0 && *volume >= 0) {
        child_enter(volume, s.parts[0], 0700, true);
        refused = *volume < 0 && (errno == EACCES || errno == EROFS) && geteuid() == 0;
    }
    if (s.count > 1) {
        child_enter(volume, s.parts[1], 0777, (m->volume & CELL_VOLUME_EXISTING) == 0);
    }
    *part = part_open(m, *volume);
    namespace_user_leave(user);
    return *part >= 0 ? status_ok() : refused ? refusal_explain(m, &s, msg) : volume_fail(m, msg);
}

/* All shared volumes of an instance are in one directory. */
struct status volume_user_find(struct cell_spec *spec, struct errmsg *msg)
{
    for (const struct cell_mount *m = spec->mounts; m < spec->mounts + spec->mounts_count; m++) {
        if ((m->volume & CELL_VOLUME_NAMESPACE) != 0 && geteuid() == 0) {
            struct volume_source s;
            AUTO_CLOSE int root = -1;
            TRY(source_root_open(m, &s, &root, msg));
            TRY(root >= 0 ? status_ok() : volume_fail(m, msg));
            return status_prefix(msg,
                                 namespace_user_find(root, s.parts[0], &spec->namespace_user, msg),
                                 "step volume");
        }
    }
    return status_ok();
}

static struct status tree_open(const struct cell_spec *spec, size_t index, uint32_t uid,
                               struct volume_trees *out, struct errmsg *msg)
{
    const struct cell_mount *m = &spec->mounts[index];
    const bool directory = (m->volume & CELL_VOLUME_DIRECTORY) != 0;
    struct mount_attr attributes = {.attr_set = MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV,
                                    .propagation = MS_PRIVATE};
    attributes.attr_set |= (m->volume & CELL_VOLUME_WRITE) == 0 ? MOUNT_ATTR_RDONLY : 0;
    attributes.attr_set |= (m->volume & CELL_VOLUME_EXEC) == 0 ? MOUNT_ATTR_NOEXEC : 0;
    AUTO_CLOSE int source = -1;
    AUTO_CLOSE int part = -1;
    TRY(mount_open(spec, m, &source, &part, msg));
    AUTO_CLOSE int tree = open_tree(part, "", AT_EMPTY_PATH | OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
    const bool made =
        tree >= 0 && mount_setattr(tree, "", AT_EMPTY_PATH, &attributes, sizeof attributes) == 0;
    const bool mapped = made && owners_map(spec, m, source, tree, uid);
    if (!mapped && !(made && directory && (errno == EINVAL || errno == EPERM))) {
        return volume_fail(m, msg);
    }
    out->unmapped |= !mapped;
    out->fds[index] = fd_steal(&tree);
    return status_ok();
}

struct status volume_trees_open(struct volume_trees *out, const struct cell_spec *spec,
                                uint32_t uid, struct errmsg *msg)
{
    *out = (struct volume_trees){.unmapped = false};
    for (size_t i = 0; i < spec->mounts_count; i++) {
        if (spec->mounts[i].volume != 0) {
            TRY(tree_open(spec, i, uid, out, msg));
        }
    }
    return status_ok();
}

struct status volume_shared_make(const struct cell_spec *spec, struct errmsg *msg)
{
    for (const struct cell_mount *m = spec->mounts; m < spec->mounts + spec->mounts_count; m++) {
        AUTO_CLOSE int source = -1;
        AUTO_CLOSE int part = -1;
        if ((m->volume & (CELL_VOLUME_NAMESPACE | CELL_VOLUME_SUBDIRECTORY)) != 0) {
            TRY(mount_open(spec, m, &source, &part, msg));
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
