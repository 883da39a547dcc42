/* An encrypted filesystem that lasts as long as it is mounted: ext4 with fscrypt (AES-256-XTS), on
 * a loop device over an unlinked sparse file. Its key is random, and only the kernel holds it.
 * Because it is never mounted a second time, it needs no journal, no barriers and no check.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_ARTIFACT_EPHEMERAL_FS_H
#define AGENT_ARTIFACT_EPHEMERAL_FS_H

#include "common/status.h"

#include <stdint.h>

/* The encrypted directory in the filesystem's root. ext4 cannot encrypt the root itself. */
#define EPHEMERAL_FS_DIRECTORY "data"

/* Makes the filesystem on the disk of `directory`, as large as that disk. *mount_fd is a mount that
 * is attached nowhere (see move_mount); closing it before that discards the filesystem. UNSUPPORTED
 * with the reason. */
struct status ephemeral_fs_make(const char *directory, int *mount_fd, struct errmsg *msg);

/* Checks that the disk of `directory` has that many bytes free, and the reserve. The filesystem's
 * own figures do not tell, because its file is sparse. LIMIT. */
struct status ephemeral_fs_room(const char *directory, uint64_t bytes, struct errmsg *msg);

/* Keeps that many bytes of the disk of `directory` from other writers, in an unnamed file. Before
 * writing to the filesystem, give as much back with ftruncate. *fd is -1 where the disk cannot
 * reserve. LIMIT, as ephemeral_fs_room. */
struct status ephemeral_fs_reserve(const char *directory, uint64_t bytes, int *fd,
                                   struct errmsg *msg);

/* Makes the encrypted directory in a mount, with a new key. UNSUPPORTED with the reason. */
struct status ephemeral_fs_encrypt(int mount_fd, struct errmsg *msg);

#endif
