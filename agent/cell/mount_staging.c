#include "agent/cell/mount_staging.h"

#include "common/cleanup.h"

#include <fcntl.h>
#include <inttypes.h>
#include <sched.h>
#include <stdio.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

static bool enter(struct mount_staging *s, mode_t mask, unsigned long propagation)
{
    AUTO_CLOSE int directory = open(".", O_PATH | O_DIRECTORY | O_CLOEXEC);
    AUTO_CLOSE int mounts = open("/proc/self/ns/mnt", O_RDONLY | O_CLOEXEC);
    if (directory < 0 || mounts < 0 || unshare(CLONE_NEWNS) != 0 ||
        mount(nullptr, "/", nullptr, MS_REC | propagation, nullptr) != 0) {
        return false;
    }
    *s = (struct mount_staging){fd_steal(&directory), fd_steal(&mounts), umask(mask)};
    return true;
}

bool mount_staging_enter(struct mount_staging *s, mode_t mask)
{
    return enter(s, mask, MS_PRIVATE);
}

bool mount_staging_follow(struct mount_staging *s, mode_t mask)
{
    return enter(s, mask, MS_SLAVE);
}

int mount_staging_clone(const char *path, unsigned flags)
{
    return open_tree(AT_FDCWD, path, flags | OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
}

bool mount_staging_leave(const struct mount_staging *s)
{
    AUTO_CLOSE int directory = s->directory_fd;
    AUTO_CLOSE int mounts = s->namespace_fd;
    (void)umask(s->mask);
    return setns(mounts, CLONE_NEWNS) == 0 && fchdir(directory) == 0;
}

bool mount_staging_attach(int tree)
{
    return tree >= 0 && move_mount(tree, "", AT_FDCWD, "/", MOVE_MOUNT_F_EMPTY_PATH) == 0 &&
           fchdir(tree) == 0;
}

static bool tmpfs_configure(int context, unsigned command, uint64_t bytes, uint64_t inodes)
{
    char size[24], count[24];
    (void)snprintf(size, sizeof size, "%" PRIu64, bytes);
    (void)snprintf(count, sizeof count, "%" PRIu64, inodes);
    return context >= 0 && fsconfig(context, FSCONFIG_SET_STRING, "size", size, 0) == 0 &&
           fsconfig(context, FSCONFIG_SET_STRING, "nr_inodes", count, 0) == 0 &&
           fsconfig(context, command, nullptr, nullptr, 0) == 0;
}

int tmpfs_open(uint64_t bytes, uint64_t inodes)
{
    AUTO_CLOSE int context = fsopen("tmpfs", FSOPEN_CLOEXEC);
    return tmpfs_configure(context, FSCONFIG_CMD_CREATE, bytes, inodes)
               ? fsmount(context, FSMOUNT_CLOEXEC, MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV)
               : -1;
}

bool tmpfs_resize(int tree, uint64_t bytes, uint64_t inodes)
{
    AUTO_CLOSE int context = fspick(tree, "", FSPICK_EMPTY_PATH | FSPICK_CLOEXEC);
    return tmpfs_configure(context, FSCONFIG_CMD_RECONFIGURE, bytes, inodes);
}
