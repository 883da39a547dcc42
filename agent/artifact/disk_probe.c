#include "agent/artifact/disk_probe.h"

#include "common/cleanup.h"

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <sys/statvfs.h>
#include <sys/xattr.h>

enum { FREE_BYTES_MIN = 1 << 20, FREE_INODES_MIN = 16 };

/* After an error, recent kernels refuse writes to ext4 without marking the mount read-only.
 * Removing an attribute that does not exist passes the same checks as a write, but needs no space
 * and changes no block. */
int disk_probe_damage(const char *directory)
{
    const int error = removexattr(directory, "user.skep-probe") == 0 ? 0 : errno;
    if (error == EIO || error == EUCLEAN || error == EBADMSG) {
        return EIO;
    }
    return error == EROFS || error == ENOENT ? error : 0;
}

bool disk_probe_is_full(const char *directory)
{
    struct statvfs disk;
    if (statvfs(directory, &disk) != 0) {
        return false;
    }
    if (disk.f_files > 0 && disk.f_ffree < FREE_INODES_MIN) {
        return true;
    }
    if ((uint64_t)disk.f_bavail * disk.f_frsize >= FREE_BYTES_MIN) {
        return false;
    }
    /* Only a trial shows whether the blocks that are reserved for root are gone too. */
    AUTO_CLOSE int file = open(directory, O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600);
    const int error = file < 0 ? errno : posix_fallocate(file, 0, FREE_BYTES_MIN);
    return error == ENOSPC || error == EDQUOT;
}
