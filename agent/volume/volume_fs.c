#include "agent/volume/volume_fs.h"

#include "agent/artifact/loop_device.h"
#include "agent/artifact/loop_fs.h"
#include "common/cleanup.h"
#include "common/function/package.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

enum { FULL_TRIES_MAX = 20, FULL_PAUSE_US = 100 * 1000 };
enum { SCRATCH_INODES = 256 << 10 };

/* Every failure here is the node's, so the leader tries another node. */
static struct status fail(const char *step, struct errmsg *msg)
{
    return status_fail(msg, errno == ENOSPC ? STATUS_LIMIT : STATUS_UNAVAILABLE, "%s: %s", step,
                       strerror(errno));
}

static struct status of_node(struct status s)
{
    return status_is_ok(s) ? s : status_of(STATUS_UNAVAILABLE);
}

bool volume_fs_is_sized(void)
{
    return geteuid() == 0;
}

struct status volume_fs_able(struct errmsg *msg)
{
    if (access(MKFS_PROGRAM, X_OK) != 0) {
        return status_fail(msg, STATUS_UNSUPPORTED, MKFS_PROGRAM " (package e2fsprogs) is missing");
    }
    AUTO_CLOSE int control = open("/dev/loop-control", O_RDWR | O_CLOEXEC);
    AUTO_CLOSE int context = control < 0 ? -1 : fsopen("ext4", FSOPEN_CLOEXEC);
    return context >= 0
               ? status_ok()
               : status_fail(msg, STATUS_UNSUPPORTED, "%s: %s",
                             control < 0 ? "/dev/loop-control" : "mount ext4", strerror(errno));
}

bool volume_fs_reserves(const char *directory)
{
    struct statfs fs;
    return volume_fs_is_sized() && statfs(directory, &fs) == 0 && fs.f_type != TMPFS_MAGIC;
}

bool volume_fs_can_grow(void)
{
    return !volume_fs_is_sized() || prctl(PR_CAPBSET_READ, CAP_SYS_RESOURCE, 0, 0, 0) == 1;
}

static bool allocates(const struct volume_fs *fs)
{
    return !fs->sparse && volume_fs_reserves(fs->home);
}

static int disk_open(const struct volume_fs *fs, int flags)
{
    char path[VOLUME_PATH_BYTES + sizeof VOLUME_DISK];
    (void)snprintf(path, sizeof path, "%s/" VOLUME_DISK, fs->home);
    return open(path, O_RDWR | O_CLOEXEC | O_NOFOLLOW | flags, 0600);
}

/* The blocks of an evicted cache come back a moment after its loop device has closed. A disk that
 * cannot allocate ahead gets a sparse file. A failed fallocate keeps the blocks that it got, which
 * may be all that the node had. */
static struct status disk_size(const struct volume_fs *fs, int disk, struct errmsg *msg)
{
    const off_t bytes = (off_t)(fs->bytes / LOOP_FS_BLOCK_BYTES * LOOP_FS_BLOCK_BYTES);
    unsigned tries = 0;
    struct stat before;
    if (fstat(disk, &before) != 0) {
        return fail("size its file", msg);
    }
    while (allocates(fs) && fallocate(disk, 0, 0, bytes) != 0 && errno != EOPNOTSUPP) {
        const int error = errno;
        (void)!ftruncate(disk, before.st_size);
        errno = error;
        if ((errno != ENOSPC && errno != EINTR) || ++tries == FULL_TRIES_MAX) {
            return fail("allocate its file", msg);
        }
        (void)usleep(FULL_PAUSE_US);
    }
    return ftruncate(disk, bytes) == 0 ? status_ok() : fail("size its file", msg);
}

static struct status disk_mount(const struct volume_fs *fs, int disk, struct errmsg *msg)
{
    char device[LOOP_DEVICE_PATH_BYTES], options[96];
    (void)snprintf(options, sizeof options, "errors=remount-ro,noinit_itable%s%s",
                   fs->journal ? "" : ",nobarrier", allocates(fs) ? "" : ",discard");
    AUTO_CLOSE int loop = loop_device_attach(disk, true, device);
    if (loop < 0) {
        return fail("attach a loop device", msg);
    }
    return mount(device, fs->mount, "ext4", MS_NOSUID | MS_NODEV | MS_NOATIME, options) == 0
               ? status_ok()
               : fail("mount ext4", msg);
}

static struct status files_make(const struct volume_fs *fs, struct errmsg *msg)
{
    AUTO_CLOSE int root = open(fs->mount, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (root < 0 || fchmod(root, 0700) != 0) {
        return fail("open its root", msg);
    }
    if (fs->encrypted) {
        TRY(of_node(ephemeral_fs_encrypt(root, msg)));
    } else if (mkdirat(root, VOLUME_FILES, 0700) != 0) {
        return fail("create its directory", msg);
    }
    if (fchmodat(root, VOLUME_FILES, 0755, 0) != 0 ||
        (volume_fs_is_sized() &&
         fchownat(root, VOLUME_FILES, VOLUME_OWNER, VOLUME_OWNER, 0) != 0)) {
        return fail("hand over its directory", msg);
    }
    return !fs->journal || fsync(root) == 0 ? status_ok() : fail("sync it", msg);
}

/* An inode for each block costs a sixteenth of the disk, so larger disks get no more of them. */
static uint64_t inodes_min(const struct volume_fs *fs)
{
    const uint64_t blocks = fs->scratch ? fs->bytes / LOOP_FS_BLOCK_BYTES : 0;
    return blocks < SCRATCH_INODES ? blocks : SCRATCH_INODES;
}

struct status volume_fs_make(const struct volume_fs *fs, struct errmsg *msg)
{
    if (mkdir(fs->home, 0700) != 0 || mkdir(fs->mount, 0700) != 0) {
        return fail("create its directory", msg);
    }
    if (volume_fs_is_sized()) {
        const char *features = fs->encrypted ? LOOP_FS_FEATURES ",encrypt"
                               : fs->journal ? LOOP_FS_FEATURES ",has_journal"
                                             : LOOP_FS_FEATURES;
        AUTO_CLOSE int disk = disk_open(fs, O_CREAT | O_EXCL);
        TRY(disk < 0 ? fail("create its file", msg) : disk_size(fs, disk, msg));
        TRY(of_node(loop_fs_format(disk, features, inodes_min(fs), msg)));
        TRY(disk_mount(fs, disk, msg));
    }
    return files_make(fs, msg);
}

struct status volume_fs_mount(const struct volume_fs *fs, struct errmsg *msg)
{
    if (!volume_fs_is_sized() || path_is_mounted(fs->mount)) {
        return status_ok();
    }
    if (fs->encrypted) {
        return status_fail(msg, STATUS_UNAVAILABLE, "its key was lost when it was unmounted");
    }
    AUTO_CLOSE int disk = disk_open(fs, 0);
    return disk < 0 ? fail("open its file", msg) : disk_mount(fs, disk, msg);
}

struct status volume_fs_grow(const struct volume_fs *fs, struct errmsg *msg)
{
    if (!volume_fs_is_sized()) {
        return status_ok();
    }
    AUTO_CLOSE int disk = disk_open(fs, 0);
    TRY(disk < 0 ? fail("open its file", msg) : disk_size(fs, disk, msg));
    AUTO_CLOSE int root = open(fs->mount, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (root < 0 || !loop_fs_grow(root, fs->bytes)) {
        return fail("grow it", msg);
    }
    return status_ok();
}

uint64_t volume_fs_allocated(const struct volume_fs *fs)
{
    struct stat st;
    char path[VOLUME_PATH_BYTES + sizeof VOLUME_DISK];
    (void)snprintf(path, sizeof path, "%s/" VOLUME_DISK, fs->home);
    return stat(path, &st) == 0 ? (uint64_t)st.st_blocks * 512 : 0;
}

void volume_fs_limit(const struct volume_fs *fs, uint64_t free_bytes)
{
    AUTO_CLOSE int disk = disk_open(fs, 0);
    AUTO_CLOSE int root = open(fs->mount, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    (void)!loop_fs_limit(root, disk, (struct loop_fs_limits){UINT64_MAX, free_bytes});
}

struct status volume_fs_unmount(const struct volume_fs *fs, struct errmsg *msg)
{
    return !path_is_mounted(fs->mount) || umount2(fs->mount, MNT_DETACH | UMOUNT_NOFOLLOW) == 0
               ? status_ok()
               : fail("unmount it", msg);
}

/* Removing the mount point also ends the copies of the mount in other mount namespaces. */
struct status volume_fs_remove(const struct volume_fs *fs, struct errmsg *msg)
{
    TRY(volume_fs_unmount(fs, msg));
    (void)rmdir(fs->mount);
    return package_remove(fs->home, msg);
}
