/* Reads the erofs files that Skep has mkfs.erofs write: blocks of 4 KiB, without compression or
 * shared data. The file is not trusted. Errors are CORRUPT, UNSUPPORTED (another variant) or IO.
 *
 * Thread: any, blocking; no shared state. */
#ifndef COMMON_FORMATS_EROFS_H
#define COMMON_FORMATS_EROFS_H

#include "common/status.h"

#include <stdint.h>
#include <sys/types.h>
#include <time.h>

enum { EROFS_BLOCK_BYTES = 4096, EROFS_INODE_BYTES_MIN = 32 };

struct erofs {
    int fd;
    struct errmsg *msg; /* receives the errors of all functions */
    uint64_t bytes, inodes_at;
    uint64_t seconds, nanoseconds; /* the time of short inodes */
};

/* The first head_bytes of the content are at head_at, and the rest is at tail_at. */
struct erofs_inode {
    mode_t mode;
    uint32_t uid, gid;
    bool linked, is_long;
    uint64_t at;
    uint64_t bytes, head_bytes, head_at, tail_at;
    struct timespec times[2];
};

/* Borrows fd and msg; there is nothing to close. */
struct status erofs_open(struct erofs *e, int fd, struct erofs_inode *root, struct errmsg *msg);
struct status erofs_corrupt(const struct erofs *e, const char *what);

struct status erofs_content_read(const struct erofs *e, const struct erofs_inode *n, uint64_t at,
                                 uint8_t *out, size_t size);

typedef struct status (*erofs_visit)(void *data, const char *name, const struct erofs_inode *n);
/* Visits each entry except "." and "..", until a visit fails. A name has no slash. Also NOMEM. */
struct status erofs_list(const struct erofs *e, const struct erofs_inode *directory,
                         erofs_visit visit, void *data);

/* Overwrites an inode's owner and permission bits. The superblock must have no checksum, since a
 * checksum covers the first inodes. */
struct status erofs_owner_write(const struct erofs *e, const struct erofs_inode *n, uint16_t uid,
                                uint16_t gid, mode_t permissions);

#endif
