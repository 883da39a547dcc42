#include "agent/artifact/loop_device.h"

#include "common/cleanup.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/loop.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    TRIES_MAX = 16, /* Other processes take free devices too. */
    WRITABLE_BLOCK_BYTES = 4096,
};

static int attach(int file, bool writable, uint64_t bytes, char device[LOOP_DEVICE_PATH_BYTES])
{
    const struct loop_config config = {
        .fd = (__u32)file,
        .block_size = writable ? WRITABLE_BLOCK_BYTES : 0,
        .info = {.lo_sizelimit = bytes,
                 .lo_flags =
                     LO_FLAGS_AUTOCLEAR | (writable ? LO_FLAGS_DIRECT_IO : LO_FLAGS_READ_ONLY)}};
    AUTO_CLOSE int control = open("/dev/loop-control", O_RDWR | O_CLOEXEC);
    for (unsigned i = 0; control >= 0 && i < TRIES_MAX; i++) {
        int number = ioctl(control, LOOP_CTL_GET_FREE);
        (void)snprintf(device, LOOP_DEVICE_PATH_BYTES, "/dev/loop%d", number);
        int fd = number < 0 ? -1 : open(device, (writable ? O_RDWR : O_RDONLY) | O_CLOEXEC);
        if (fd < 0) {
            return -1;
        }
        if (ioctl(fd, LOOP_CONFIGURE, &config) == 0) {
            return fd;
        }
        int error = errno;
        (void)close(fd);
        errno = error;
        if (error != EBUSY) {
            return -1;
        }
    }
    return -1;
}

int loop_device_attach(int file, bool writable, char device[LOOP_DEVICE_PATH_BYTES])
{
    return attach(file, writable, 0, device);
}

int loop_device_attach_head(int file, uint64_t bytes, char device[LOOP_DEVICE_PATH_BYTES])
{
    return attach(file, false, bytes, device);
}

bool loop_device_has(int loop, int file)
{
    struct stat st;
    struct loop_info64 info;
    return fstat(file, &st) == 0 && ioctl(loop, LOOP_GET_STATUS64, &info) == 0 &&
           info.lo_inode == st.st_ino && info.lo_device == st.st_dev;
}

static int open_if_attached(const char *device, int file)
{
    AUTO_CLOSE int loop = open(device, O_RDONLY | O_CLOEXEC);
    return loop >= 0 && loop_device_has(loop, file) ? fd_steal(&loop) : -1;
}

int loop_device_find(int file, char device[LOOP_DEVICE_PATH_BYTES])
{
    DIR *dir = opendir("/sys/block");
    if (dir == nullptr) {
        return -1;
    }
    int fd = -1;
    for (const struct dirent *e; fd < 0 && (e = readdir(dir)) != nullptr;) {
        if (strncmp(e->d_name, "loop", strlen("loop")) == 0) {
            (void)snprintf(device, LOOP_DEVICE_PATH_BYTES, "/dev/%.16s", e->d_name);
            fd = open_if_attached(device, file);
        }
    }
    (void)closedir(dir);
    return fd;
}

bool path_is_mounted(const char *path)
{
    struct statx x;
    return statx(AT_FDCWD, path, AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT, STATX_TYPE, &x) == 0 &&
           (x.stx_attributes_mask & STATX_ATTR_MOUNT_ROOT) != 0 &&
           (x.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
}
