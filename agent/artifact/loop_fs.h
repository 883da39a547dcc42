/* ext4 in a file on a loop device: formatting it, growing it, and limiting its use.
 *
 * A sparse file takes its blocks from the disk only when they are written. If the disk has none
 * left, the loop device loses the write. loop_fs_limit has writers get ENOSPC before that.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_ARTIFACT_LOOP_FS_H
#define AGENT_ARTIFACT_LOOP_FS_H

#include "common/status.h"

#include <stdint.h>

#define MKFS_PROGRAM "/sbin/mkfs.ext4"
constexpr uint64_t LOOP_FS_BYTES_MAX = UINT64_C(8) << 40; /* A file on ext4 has less than 16 TiB. */

/* meta_bg, and no sparse_super2, so that the filesystem can grow while it is mounted. */
#define LOOP_FS_FEATURES                                                                           \
    "none,ext_attr,filetype,extent,dir_index,dir_nlink,flex_bg,meta_bg,sparse_super,large_file,"   \
    "huge_file,extra_isize,metadata_csum,64bit"

enum { LOOP_FS_BLOCK_BYTES = 4096, LOOP_FS_INODE_BYTES = 256 };

/* Makes ext4 in a file of zeros. List its features in full, so that the host's mke2fs.conf adds
 * none that the kernel lacks. It holds a file per 16 KiB, or inodes_min files if that is more.
 * UNSUPPORTED with the reason. */
struct status loop_fs_format(int file, const char *features, uint64_t inodes_min,
                             struct errmsg *msg);

/* Below, `root` is a directory of the mounted filesystem, and a failure sets errno. */

/* Whether the filesystem is stored in that file. */
bool loop_fs_is_in(int root, int file);

/* Grows the filesystem after its file has grown. The kernel wants CAP_SYS_RESOURCE. */
[[nodiscard]] bool loop_fs_grow(int root, uint64_t bytes);

struct loop_fs_limits {
    uint64_t bytes_max;       /* of the files in the filesystem */
    uint64_t disk_free_bytes; /* that they must leave on the disk of `file` */
};
/* Limits the filesystem until it is unmounted, for root too. Files beyond a lowered limit stay.
 * Repeat the call periodically, since other writers change the disk's free space. It
 * fails where /sys is read-only. */
[[nodiscard]] bool loop_fs_limit(int root, int file, struct loop_fs_limits limits);

#endif
