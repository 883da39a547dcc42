/* Builds mounts where the host does not see them. Before Linux 6.15, an overlay's directories must
 * be attached. A temporary mount namespace keeps them from the host, even if the process is killed.
 *
 * Each function fails with false or -1, and errno.
 *
 * Thread: to enter or leave, the only one of its process. */
#ifndef AGENT_CELL_MOUNT_STAGING_H
#define AGENT_CELL_MOUNT_STAGING_H

#include <stdint.h>
#include <sys/types.h>

/* What the process had before. */
struct mount_staging {
    int directory_fd, namespace_fd;
    mode_t mask;
};

/* Enters a new mount namespace with private mounts, and sets the umask. */
bool mount_staging_enter(struct mount_staging *s, mode_t mask);
/* The same, but the host's mounts and unmounts still reach the namespace. */
bool mount_staging_follow(struct mount_staging *s, mode_t mask);
/* Returns a mount of the path, attached nowhere. The flags are further ones for open_tree. */
int mount_staging_clone(const char *path, unsigned flags);
/* Restores the namespace, the working directory and the umask. Only cloned trees remain. */
bool mount_staging_leave(const struct mount_staging *s);
/* Attaches a mount on "/", where it hides no absolute path, and makes it the working directory. */
bool mount_staging_attach(int tree);

/* Returns a new tmpfs with nosuid and nodev, attached nowhere. */
int tmpfs_open(uint64_t bytes, uint64_t inodes);
/* Changes the limits of the tmpfs that this mount belongs to. */
bool tmpfs_resize(int tree, uint64_t bytes, uint64_t inodes);

#endif
