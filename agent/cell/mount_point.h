/* Creates mount points in a root whose links are not trusted. No path leads out of that root.
 *
 * Thread: any; no state. */
#ifndef AGENT_CELL_MOUNT_POINT_H
#define AGENT_CELL_MOUNT_POINT_H

#include "agent/layer/host_ids.h"

/* Creates the absolute path and its parents, and replaces files of another type. With O_NOFOLLOW
 * in `flags`, it also replaces a final link. New files belong to user 0 of `ids`, or with NULL to
 * the caller. False with errno. */
bool mount_point_make(int root_fd, const char *path, bool is_file, uint64_t flags,
                      const struct host_ids *ids);

#endif
