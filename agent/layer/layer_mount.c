#include "agent/layer/layer_mount.h"

#include "agent/artifact/loop_device.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/formats/layer_image.h"

#include <dirent.h>
#include <linux/loop.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/stat.h>

/* Opens the block device of that name if it is attached to the file. An open device stays so. */
static int device_try(const char *name, const struct stat *file,
                      char device[LOOP_DEVICE_PATH_BYTES])
{
    static const char memory[] = "/memfd:";
    char path[64], backing[sizeof memory];
    struct loop_info64 info;
    (void)snprintf(path, sizeof path, "/sys/block/%.16s/loop/backing_file", name);
    if (!file_read_text(AT_FDCWD, path, 0, backing, sizeof backing) ||
        strcmp(backing, memory) != 0) {
        return -1;
    }
    (void)snprintf(device, LOOP_DEVICE_PATH_BYTES, "/dev/%.16s", name);
    AUTO_CLOSE int fd = open(device, O_RDONLY | O_CLOEXEC);
    const bool same = fd >= 0 && ioctl(fd, LOOP_GET_STATUS64, &info) == 0 &&
                      info.lo_device == file->st_dev && info.lo_inode == file->st_ino;
    return same ? fd_steal(&fd) : -1;
}

static int device_find(const struct stat *file, char device[LOOP_DEVICE_PATH_BYTES])
{
    DIR *devices = opendir("/sys/block");
    if (devices == nullptr) {
        return -1;
    }
    int fd = -1;
    for (const struct dirent *e; fd < 0 && (e = readdir(devices)) != nullptr;) {
        fd = device_try(e->d_name, file, device);
    }
    (void)closedir(devices);
    return fd;
}

/* The lock makes simultaneous starts share one device. It needs an open file of its own. */
static struct status device_open(int memory_fd, int *fd, char device[LOOP_DEVICE_PATH_BYTES],
                                 struct errmsg *msg)
{
    char path[32];
    struct stat file;
    (void)snprintf(path, sizeof path, "/proc/self/fd/%d", memory_fd);
    AUTO_CLOSE int lock = open(path, O_RDONLY | O_CLOEXEC);
    if (lock < 0 || flock(lock, LOCK_EX) != 0 || fstat(lock, &file) != 0) {
        return file_error(msg, "lock", "the layer");
    }
    *fd = device_find(&file, device);
    if (*fd < 0) {
        uint64_t bytes = 0;
        TRY(layer_image_verify(memory_fd, &bytes, msg));
        *fd = loop_device_attach_head(memory_fd, bytes, device);
    }
    return *fd >= 0 ? status_ok() : file_error(msg, "attach", "a loop device");
}

struct status layer_mount(int memory_fd, int *tree, struct errmsg *msg)
{
    const int needed = F_SEAL_SHRINK | F_SEAL_WRITE, seals = fcntl(memory_fd, F_GET_SEALS);
    if (seals < 0 || (seals & needed) != needed) {
        return status_fail(msg, STATUS_INVALID, "the layer's file can still change");
    }
    char device[LOOP_DEVICE_PATH_BYTES];
    AUTO_CLOSE int attached = -1;
    TRY(device_open(memory_fd, &attached, device, msg));
    AUTO_CLOSE int context = fsopen("erofs", FSOPEN_CLOEXEC);
    const bool created = context >= 0 &&
                         fsconfig(context, FSCONFIG_SET_STRING, "source", device, 0) == 0 &&
                         fsconfig(context, FSCONFIG_SET_FLAG, "ro", nullptr, 0) == 0 &&
                         fsconfig(context, FSCONFIG_CMD_CREATE, nullptr, nullptr, 0) == 0;
    const unsigned attributes = MOUNT_ATTR_RDONLY | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV;
    const int fd = created ? fsmount(context, FSMOUNT_CLOEXEC, attributes) : -1;
    if (fd < 0) {
        return file_error(msg, "mount", "the layer");
    }
    *tree = fd;
    return status_ok();
}
