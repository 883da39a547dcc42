#include "agent/cell/shared_disk.h"

#include "agent/artifact/loop_device.h"
#include "agent/artifact/loop_fs.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "proto/volumes.h"

#include <dirent.h>
#include <errno.h>
#include <linux/magic.h>
#include <linux/major.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mount.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#define DRAFT SHARED_DISK ".new"
#define ZFS_SUPER_MAGIC 0x2fc12fc1

enum { DEFAULT_FRACTION = 4 };

/* ---- The directory below the mount ---- */

bool shared_disk_is_local(int fd)
{
    struct statfs fs;
    if (fstatfs(fd, &fs) != 0) {
        return false;
    }
    switch (fs.f_type) {
    case BTRFS_SUPER_MAGIC:
    case EXT4_SUPER_MAGIC:
    case F2FS_SUPER_MAGIC:
    case OVERLAYFS_SUPER_MAGIC:
    case TMPFS_MAGIC:
    case XFS_SUPER_MAGIC:
    case ZFS_SUPER_MAGIC:
        return true;
    default:
        return false;
    }
}

static int directory_open(int dir, const char *path)
{
    const struct open_how how = {.flags = O_RDONLY | O_DIRECTORY | O_CLOEXEC,
                                 .resolve = RESOLVE_NO_SYMLINKS};
    return (int)syscall(SYS_openat2, dir, path, &how, sizeof how);
}

/* A copy of the parent's mount lacks the mounts below it. */
static int covered_open(const char *root)
{
    char parent[PATH_MAX];
    const char *name = basename(root);
    (void)snprintf(parent, sizeof parent, "%.*s", (int)(name - root), root);
    AUTO_CLOSE int tree = open_tree(AT_FDCWD, parent, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
    return tree < 0 ? -1 : directory_open(tree, name);
}

/* The kernel parses the file, so only root may have put it there. Other nodes see the same file on
 * a network filesystem, and a second mount would destroy it. */
static bool is_trusted(int directory)
{
    struct stat st;
    return fstat(directory, &st) == 0 && st.st_uid == 0 &&
           (st.st_mode & (S_IWGRP | S_IWOTH)) == 0 && shared_disk_is_local(directory);
}

/* True after an error too, so that no file is replaced by mistake. */
static bool has_file(int directory, const char *name)
{
    return faccessat(directory, name, F_OK, AT_SYMLINK_NOFOLLOW) == 0 || errno != ENOENT;
}

/* Whether a mount on the directory would hide anything but Skep's own files. */
static bool has_data(int directory)
{
    DIR *dir = fdopendir(directory_open(directory, "."));
    if (dir == nullptr) {
        return true;
    }
    bool found = false;
    for (const struct dirent *e; !found && (e = readdir(dir)) != nullptr;) {
        found = strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0 &&
                strncmp(e->d_name, SHARED_MARKER, strlen(SHARED_MARKER)) != 0;
    }
    (void)closedir(dir);
    return found;
}

static int file_open(int directory)
{
    return openat(directory, SHARED_DISK, O_RDWR | O_NOFOLLOW | O_CLOEXEC);
}

/* Opens the directory that holds the file: root, or what a loop mount on root covers. Returns -1 if
 * there is none that can be trusted. */
static int base_open(const char *root)
{
    const int flags = AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC;
    struct statx st;
    AUTO_CLOSE int base = -1;
    if (geteuid() != 0 || statx(AT_FDCWD, root, flags, STATX_TYPE, &st) != 0) {
        return -1;
    }
    if ((st.stx_attributes & STATX_ATTR_MOUNT_ROOT) == 0) {
        base = directory_open(AT_FDCWD, root);
    } else if (st.stx_dev_major == LOOP_MAJOR) {
        base = covered_open(root);
    }
    if (!is_trusted(base) ||
        !(has_file(base, SHARED_DISK_REQUEST) || has_file(base, SHARED_DISK))) {
        return -1;
    }
    return fd_steal(&base);
}

/* Returns the file in `base` if the directory `top` is in that file's filesystem, or else -1. */
static int mounted_file_open(int top, int base)
{
    AUTO_CLOSE int file = file_open(base);
    return loop_fs_is_in(top, file) ? fd_steal(&file) : -1;
}

/* ---- Creating and mounting ---- */

/* Returns 0 if the disk does not tell its size. */
static uint64_t disk_bytes_of(int fd)
{
    struct statfs disk;
    struct rlimit limit;
    if (fstatfs(fd, &disk) != 0 || getrlimit(RLIMIT_FSIZE, &limit) != 0) {
        return 0;
    }
    uint64_t bytes = disk.f_blocks * (uint64_t)disk.f_frsize;
    bytes = bytes < LOOP_FS_BYTES_MAX ? bytes : LOOP_FS_BYTES_MAX;
    bytes = bytes < limit.rlim_cur ? bytes : limit.rlim_cur;
    return bytes - bytes % LOOP_FS_BLOCK_BYTES;
}

/* Instances may still use an earlier mount. A second loop device would destroy the filesystem. */
static struct status file_mount(int directory, int file, bool is_new, struct errmsg *msg)
{
    char device[LOOP_DEVICE_PATH_BYTES], target[32];
    AUTO_CLOSE int loop = is_new ? -1 : loop_device_find(file, device);
    /* A loop device keeps the descriptor, and so this lock, even where we cannot see the device. */
    if (loop < 0 && flock(file, LOCK_EX | LOCK_NB) == 0) {
        loop = loop_device_attach(file, true, device);
    }
    if (loop < 0) {
        return file_error(msg, "attach a loop device to", SHARED_DISK);
    }
    /* A user may own a parent of the directory, and could put a link into its path. */
    (void)snprintf(target, sizeof target, "/proc/self/fd/%d", directory);
    if (mount(device, target, "ext4", MS_NOSUID | MS_NODEV,
              "discard,errors=remount-ro,noinit_itable") != 0) {
        return file_error(msg, "mount", SHARED_DISK);
    }
    return status_ok();
}

/* The caller closes the file. */
static int file_create(int directory)
{
    AUTO_DRAFT struct file_draft draft = {};
    (void)unlinkat(directory, DRAFT, 0);
    const bool made =
        file_draft_open(&draft, directory, SHARED_DISK, DRAFT, 0600) &&
        ftruncate(draft.fd, (off_t)disk_bytes_of(draft.fd)) == 0 &&
        status_is_ok(loop_fs_format(draft.fd, LOOP_FS_FEATURES ",has_journal", 0, nullptr)) &&
        file_draft_commit(&draft, bytes_of("", 0), FILE_SYNCED);
    return made ? file_open(directory) : -1;
}

/* The filesystem admits no data before it has a marker, so a failure can still remove it. */
static bool file_create_and_mount(const char *root, int directory)
{
    AUTO_CLOSE int file = file_create(directory);
    if (file >= 0 && status_is_ok(file_mount(directory, file, true, nullptr))) {
        AUTO_CLOSE int top = directory_open(AT_FDCWD, root);
        if (loop_fs_limit(top, file, (struct loop_fs_limits){UINT64_MAX, 0})) {
            return true;
        }
        (void)umount2(root, MNT_DETACH | UMOUNT_NOFOLLOW);
    }
    (void)unlinkat(directory, SHARED_DISK, 0);
    return false;
}

static bool has_id(int directory, const char *name, const char *cluster)
{
    char text[2 * ID_STRING_BYTES];
    (void)file_read_text(directory, name, O_NOFOLLOW | O_NONBLOCK, text, sizeof text);
    text[strcspn(text, " \r\n")] = '\0';
    return cluster[0] != '\0' && strcmp(text, cluster) == 0;
}

static bool asks_for_file(int directory, const char *cluster)
{
    return has_id(directory, SHARED_DISK_REQUEST, cluster) && !has_file(directory, SHARED_MARKER) &&
           !has_file(directory, SHARED_DISK);
}

/* The directory itself then holds the volumes, without a bound. */
static void request_decline(int directory)
{
    (void)renameat(directory, SHARED_DISK_REQUEST, directory, SHARED_MARKER);
}

static void request_decline_if_unfit(const char *root, const char *cluster)
{
    AUTO_CLOSE int directory = directory_open(AT_FDCWD, root);
    const bool is_fit = geteuid() == 0 && is_trusted(directory) && !path_is_mounted(root);
    if (!is_fit && asks_for_file(directory, cluster)) {
        request_decline(directory);
    }
}

/* With a marker beside the file, functions may have written to the directory itself, as under an
 * agent of an earlier release. */
static struct status file_mount_again(int directory, struct errmsg *msg)
{
    if (has_file(directory, SHARED_MARKER) && has_data(directory)) {
        return status_fail(msg, STATUS_CONFLICT,
                           "a mount of its " SHARED_DISK " would hide its other files; move those "
                           "away");
    }
    AUTO_CLOSE int file = file_open(directory);
    if (file < 0) {
        return file_error(msg, "open", SHARED_DISK);
    }
    return file_mount(directory, file, false, msg);
}

/* Mounts the filesystem if root has one or asks for one. The caller holds the directory's lock. */
static struct status mount_make(const char *root, int directory, const char *cluster,
                                struct errmsg *msg)
{
    if (has_file(directory, SHARED_DISK)) {
        return file_mount_again(directory, msg);
    }
    if (!asks_for_file(directory, cluster)) {
        return status_ok();
    }
    if (has_data(directory) || !file_create_and_mount(root, directory)) {
        request_decline(directory);
    }
    return status_ok();
}

/* ---- The mounted filesystem ---- */

/* A request is used once: afterwards, an operator decides what the marker says. */
static struct status marker_write(int top, int base, const char *cluster, struct errmsg *msg)
{
    char path[64];
    if (!has_id(base, SHARED_DISK_REQUEST, cluster)) {
        return status_ok();
    }
    (void)unlinkat(top, "lost+found", AT_REMOVEDIR);
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d/" SHARED_MARKER, top);
    if (!status_is_ok(file_replace(path, 0644, bytes_of(cluster, strlen(cluster)), nullptr))) {
        return file_error(msg, "write", SHARED_MARKER);
    }
    (void)unlinkat(base, SHARED_DISK_REQUEST, 0);
    return status_ok();
}

/* Follows a disk that was enlarged, once the bound needs that. Returns the bound that fits. */
static uint64_t size_fit(int top, int file, uint64_t bound_bytes)
{
    struct stat st;
    struct statfs fs;
    const uint64_t disk_bytes = disk_bytes_of(file);
    if (fstat(file, &st) != 0 || fstatfs(top, &fs) != 0) {
        return bound_bytes;
    }
    const uint64_t fs_bytes = fs.f_blocks * (uint64_t)fs.f_frsize;
    if (bound_bytes <= fs_bytes) {
        return bound_bytes;
    }
    /* The filesystem's own metadata takes less than an eighth, and its file must never shrink. */
    const bool is_enlarged =
        disk_bytes > fs_bytes + fs_bytes / 8 && disk_bytes >= (uint64_t)st.st_size;
    if (is_enlarged && ftruncate(file, (off_t)disk_bytes) == 0) {
        (void)!loop_fs_grow(top, disk_bytes);
    }
    return fs_bytes;
}

static struct status bound_apply(int top, int file, const struct shared_disk_order *order,
                                 uint64_t *bound_bytes, struct errmsg *msg)
{
    uint64_t bytes = order->bytes;
    if (bytes == 0) {
        bytes = disk_bytes_of(file) / DEFAULT_FRACTION >> 20 << 20;
    }
    bytes = size_fit(top, file, bytes);
    const struct loop_fs_limits limits = {bytes, order->disk_free_bytes};
    if (!loop_fs_limit(top, file, limits)) {
        return file_error(msg, "set the bound of", SHARED_DISK);
    }
    *bound_bytes = bytes;
    return status_ok();
}

struct status shared_disk_keep(const char *root, const struct shared_disk_order *order,
                               uint64_t *bound_bytes, struct errmsg *msg)
{
    *bound_bytes = 0;
    AUTO_CLOSE int base = base_open(root);
    if (base < 0) {
        request_decline_if_unfit(root, order->cluster);
        return status_ok();
    }
    if (flock(base, LOCK_EX) != 0) {
        return file_error(msg, "lock", root);
    }
    if (!path_is_mounted(root)) {
        TRY(mount_make(root, base, order->cluster, msg));
    }
    /* After an unmount, this descriptor is still in the filesystem, and the path is not. */
    AUTO_CLOSE int top = directory_open(AT_FDCWD, root);
    AUTO_CLOSE int file = mounted_file_open(top, base);
    if (file < 0) {
        return status_ok();
    }
    TRY(marker_write(top, base, order->cluster, msg));
    return bound_apply(top, file, order, bound_bytes, msg);
}

struct status shared_disk_unmount(const char *root, struct errmsg *msg)
{
    AUTO_CLOSE int base = base_open(root);
    if (base < 0) {
        return status_ok();
    }
    AUTO_CLOSE int top = directory_open(AT_FDCWD, root);
    AUTO_CLOSE int file = mounted_file_open(top, base);
    if (file >= 0 && umount2(root, MNT_DETACH | UMOUNT_NOFOLLOW) != 0) {
        return file_error(msg, "unmount", root);
    }
    return status_ok();
}
