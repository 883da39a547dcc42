#include "agent/artifact/loop_fs.h"

#include "agent/artifact/loop_device.h"
#include "common/child_spawn.h"
#include "common/cleanup.h"
#include "common/file.h"

#include <errno.h>
#include <inttypes.h>
#include <linux/loop.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#define EXT4_IOC_RESIZE_FS _IOW('f', 16, uint64_t) /* Debian 12's headers lack it. */

enum {
    DEVICE_NAME_BYTES = 32,
    /* ext4's own reserve, for metadata: a fiftieth of the blocks, up to this number. */
    RESERVE_FRACTION = 50,
    RESERVE_BLOCKS_MAX = 4096,
};

struct status loop_fs_format(int file, const char *features, uint64_t inodes_min,
                             struct errmsg *msg)
{
    struct stat st;
    char inodes[32] = "-i16384";
    if (fstat(file, &st) == 0 && (uint64_t)st.st_size / 16384 < inodes_min) {
        (void)snprintf(inodes, sizeof inodes, "-N%" PRIu64, inodes_min);
    }
    const char *const args[] = {
        MKFS_PROGRAM,
        "-qF",
        "-b4096",
        "-I256",
        inodes,
        "-m0",
        "-O",
        features,
        "-Enum_backup_sb=0,lazy_itable_init=1,lazy_journal_init=1,nodiscard",
        "/proc/self/fd/0",
        nullptr};
    char *const env[] = {nullptr};
    const struct child_options options = {.fds = {file, -1, -1},
                                          .count = 3,
                                          .keep_mask = true,
                                          .reset = CHILD_RESET_NONE,
                                          .env = env};
    pid_t pid = 0;
    if (!status_is_ok(child_spawn(args[0], args, &options, &pid, nullptr))) {
        return status_fail(msg, STATUS_UNSUPPORTED, "run " MKFS_PROGRAM " (package e2fsprogs): %s",
                           strerror(errno));
    }
    if (child_wait(pid) != 0) {
        return status_fail(msg, STATUS_UNSUPPORTED, MKFS_PROGRAM " failed; the disk may be full");
    }
    return status_ok();
}

/* Writes the name of the directory's block device, such as loop3. */
static bool device_name_find(int root, char out[DEVICE_NAME_BYTES])
{
    struct stat st;
    char path[64], link[PATH_MAX];
    if (fstat(root, &st) != 0) {
        return false;
    }
    (void)snprintf(path, sizeof path, "/sys/dev/block/%u:%u", major(st.st_dev), minor(st.st_dev));
    const ssize_t size = readlink(path, link, sizeof link - 1);
    if (size < 0) {
        return false;
    }
    link[size] = '\0';
    (void)snprintf(out, DEVICE_NAME_BYTES, "%.31s", basename(link));
    return true;
}

static int device_open(int root)
{
    char name[DEVICE_NAME_BYTES], path[DEVICE_NAME_BYTES + 8];
    if (!device_name_find(root, name)) {
        return -1;
    }
    (void)snprintf(path, sizeof path, "/dev/%s", name);
    return open(path, O_RDONLY | O_CLOEXEC);
}

bool loop_fs_is_in(int root, int file)
{
    AUTO_CLOSE int loop = file < 0 ? -1 : device_open(root);
    return loop >= 0 && loop_device_has(loop, file);
}

bool loop_fs_grow(int root, uint64_t bytes)
{
    const uint64_t blocks = bytes / LOOP_FS_BLOCK_BYTES;
    AUTO_CLOSE int loop = device_open(root);
    return loop >= 0 && ioctl(loop, LOOP_SET_CAPACITY, 0) == 0 &&
           ioctl(root, EXT4_IOC_RESIZE_FS, &blocks) == 0;
}

/* ext4 gives no file the last so many of its free blocks. */
static bool reserve_set(int root, uint64_t blocks)
{
    char name[DEVICE_NAME_BYTES], path[DEVICE_NAME_BYTES + 32], number[24];
    if (!device_name_find(root, name)) {
        return false;
    }
    (void)snprintf(path, sizeof path, "/sys/fs/ext4/%s/reserved_clusters", name);
    (void)snprintf(number, sizeof number, "%" PRIu64, blocks);
    return file_write_setting(AT_FDCWD, path, number);
}

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t less(uint64_t from, uint64_t amount)
{
    return from - smaller(from, amount);
}

/* After an unmount, the directory is on the host's filesystem, which must never get the limit. */
static bool is_still_mounted(int root, int file)
{
    if (loop_fs_is_in(root, file)) {
        return true;
    }
    errno = ESTALE;
    return false;
}

bool loop_fs_limit(int root, int file, struct loop_fs_limits limits)
{
    struct stat st;
    struct statvfs disk, fs;
    if (!is_still_mounted(root, file) || fstat(file, &st) != 0 || fstatvfs(file, &disk) != 0 ||
        fstatvfs(root, &fs) != 0) {
        return false;
    }
    /* Inodes are outside the blocks that the filesystem counts, but take space in the file. */
    const uint64_t inode_bytes = (fs.f_files - fs.f_ffree) * LOOP_FS_INODE_BYTES;
    const uint64_t used_bytes = (fs.f_blocks - fs.f_bfree) * fs.f_frsize + inode_bytes;
    /* Cached writes are not in the file yet. The file's other blocks, such as the journal and those
     * of deleted files, are no space for new data. */
    const uint64_t stored_bytes = smaller((uint64_t)st.st_blocks * 512, used_bytes);
    const uint64_t reachable = stored_bytes + disk.f_bavail * disk.f_frsize;
    uint64_t bytes = smaller(limits.bytes_max, less(reachable, limits.disk_free_bytes));
    bytes = less(bytes, inode_bytes);
    const uint64_t own_reserve = smaller(fs.f_blocks / RESERVE_FRACTION, RESERVE_BLOCKS_MAX);
    const uint64_t usable = smaller(bytes / LOOP_FS_BLOCK_BYTES, fs.f_blocks - own_reserve);
    return reserve_set(root, fs.f_blocks - usable);
}
