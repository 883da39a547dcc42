/* Opens a path inside a root file system that may change meanwhile. No link leads out of it.
 *
 * Thread: any; no state. */
#ifndef COMMON_ROOTFS_ROOT_OPEN_H
#define COMMON_ROOTFS_ROOT_OPEN_H

#include <linux/openat2.h>
#include <stdint.h>

/* Returns an O_PATH descriptor, or -1 with errno. The flags are further ones for openat2(2). */
int root_open_path(int root_fd, const char *path, uint64_t flags, uint64_t resolve);

#endif
