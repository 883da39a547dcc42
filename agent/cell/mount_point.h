/* Creates mount points in a root whose links are not trusted. No path leads out of that root.
 *
 * Thread: any; no state. */
#ifndef AGENT_CELL_MOUNT_POINT_H
#define AGENT_CELL_MOUNT_POINT_H

#include <stdbool.h>
#include <stdint.h>

/* Creates the absolute path and its parents, and replaces files of another type. With O_NOFOLLOW
 * in `flags`, it also replaces a final link. False with errno. */
bool mount_point_make(int root_fd, const char *path, bool is_file, uint64_t flags, uint32_t owner);

#endif
