/* The filesystem of one cache or scratch disk: ext4 on a loop device over a file, which gives it a
 * hard size without quotas. The file's blocks are allocated at once, because a loop device loses
 * writes when its disk is full. The cache of a build step is sparse instead, since its size is
 * only a guess of the leader; volume_fs_limit then protects the disk.
 *
 * An encrypted filesystem has its own key, as in ephemeral_fs.h, and is mounted in the vault. It
 * does not lie in the vault: a loop device cannot bypass the page cache of an encrypted file, so
 * mapped weights would be in memory twice.
 *
 * An agent that is not root has plain directories instead, of any size.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_VOLUME_VOLUME_FS_H
#define AGENT_VOLUME_VOLUME_FS_H

#include "agent/artifact/ephemeral_fs.h"
#include "common/config/config.h"
#include "common/status.h"

enum {
    VOLUME_PATH_BYTES = CONFIG_PATH_BYTES_MAX + 128,
    VOLUME_OWNER = 1000, /* the user and group of the files on the disk */
};

struct volume_fs {
    char home[VOLUME_PATH_BYTES];  /* DATA/volumes/ID */
    char mount[VOLUME_PATH_BYTES]; /* the mount point; the files are in VOLUME_FILES below it */
    uint64_t bytes;
    bool encrypted;
    bool scratch; /* it never grows, so a small one can have more inodes */
    bool sparse;  /* its file takes blocks only for what is written */
    bool journal; /* it is to survive a crash of the machine */
};

#define VOLUME_FILES EPHEMERAL_FS_DIRECTORY
#define VOLUME_DISK "disk" /* the file in `home` */

/* Whether volumes are filesystems here. */
bool volume_fs_is_sized(void);
/* Whether the machine has what that takes. UNSUPPORTED with the reason. */
struct status volume_fs_able(struct errmsg *msg);
/* Whether the files of volumes in that directory take their space at once. In memory they do
 * not. */
bool volume_fs_reserves(const char *directory);

/* Whether volume_fs_grow can work: the kernel wants CAP_SYS_RESOURCE, which containers may lack. */
bool volume_fs_can_grow(void);

/* Makes and mounts it. After a failure, volume_fs_remove cleans up. LIMIT: the disk is full. */
struct status volume_fs_make(const struct volume_fs *fs, struct errmsg *msg);
/* Mounts it again where it is not mounted, as after a reboot. */
struct status volume_fs_mount(const struct volume_fs *fs, struct errmsg *msg);
/* Grows it to fs->bytes while it is mounted. */
struct status volume_fs_grow(const struct volume_fs *fs, struct errmsg *msg);
/* The space that its file takes on the disk. */
uint64_t volume_fs_allocated(const struct volume_fs *fs);
/* Keeps a mounted, sparse filesystem from taking the disk's last free_bytes. Repeat it while the
 * filesystem is in use. */
void volume_fs_limit(const struct volume_fs *fs, uint64_t free_bytes);
struct status volume_fs_unmount(const struct volume_fs *fs, struct errmsg *msg);
struct status volume_fs_remove(const struct volume_fs *fs, struct errmsg *msg);

#endif
