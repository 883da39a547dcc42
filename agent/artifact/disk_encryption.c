#include "agent/artifact/disk_encryption.h"

#include "common/cleanup.h"
#include "common/file.h"

#include <dirent.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

enum { STACK_DEPTH_MAX = 16 };

/* cryptsetup also names its verity and integrity devices CRYPT-, and these encrypt nothing. */
static bool is_dm_crypt(int device)
{
    static const char *const types[] = {"CRYPT-LUKS", "CRYPT-PLAIN-", "CRYPT-TCRYPT-",
                                        "CRYPT-BITLK-", "CRYPT-LOOPAES-"};
    char uuid[32] = "";
    if (!file_read_text(device, "dm/uuid", 0, uuid, sizeof uuid)) {
        return false;
    }
    for (size_t i = 0; i < countof(types); i++) {
        if (strncmp(uuid, types[i], strlen(types[i])) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_encrypted(int at, const char *name, unsigned depth)
{
    AUTO_CLOSE int device = openat(at, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (device < 0 || depth == STACK_DEPTH_MAX) {
        return false;
    }
    if (is_dm_crypt(device)) {
        return true;
    }
    if (faccessat(device, "partition", F_OK, 0) == 0) {
        return is_encrypted(device, "..", depth + 1);
    }
    AUTO_CLOSE int slaves = openat(device, "slaves", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *dir = slaves < 0 ? nullptr : fdopendir(slaves);
    if (dir == nullptr) {
        return false;
    }
    fd_steal(&slaves);
    bool some = false, all = true;
    for (const struct dirent *e = readdir(dir); e != nullptr && all; e = readdir(dir)) {
        if (e->d_name[0] != '.') {
            some = true;
            all = is_encrypted(dirfd(dir), e->d_name, depth + 1);
        }
    }
    (void)closedir(dir);
    return some && all;
}

bool disk_encryption_below(const char *device)
{
    return is_encrypted(AT_FDCWD, device, 0);
}

const char *disk_encryption_of(const char *directory)
{
    struct statx x;
    struct statfs fs;
    char device[64];
    if (statx(AT_FDCWD, directory, 0, STATX_TYPE, &x) != 0 || statfs(directory, &fs) != 0) {
        return nullptr;
    }
    if ((x.stx_attributes & STATX_ATTR_ENCRYPTED) != 0) {
        return "fscrypt";
    }
    if (fs.f_type == TMPFS_MAGIC) {
        return "memory";
    }
    (void)snprintf(device, sizeof device, "/sys/dev/block/%u:%u", x.stx_dev_major, x.stx_dev_minor);
    return disk_encryption_below(device) ? "dm-crypt" : nullptr;
}
