/* Mounts an instance's writable root: an overlay of an upper directory, the root's layers and the
 * image. The supervisor of a cell or of a gVisor sandbox does this while it is root.
 *
 * The lower directories are ID-mapped, so that an image's user N is the host's first_id + N, or the
 * namespace's user (agent/layer/host_ids.h). The upper directory holds those host IDs. The instance
 * never sees that directory, and no mount appears in the caller's mount namespace.
 *
 * Thread: the only one of its process, which forks. */
#ifndef AGENT_CELL_WRITABLE_ROOT_H
#define AGENT_CELL_WRITABLE_ROOT_H

#include "agent/cell/common/cell.h"

/* *root_fd is the overlay, attached nowhere (see move_mount), with nosuid and nodev. It has /tmp,
 * /dev, /proc, /sys and a mount point for each mount of the specification. The upper directory
 * stays open as CELL_UPPER_FD until the process ends. With first_id 0, only the namespace's user is
 * mapped. top_tree is -1, or a mount that is attached nowhere and becomes the top layer; the caller
 * closes it.
 *
 * A build step's root has /tmp only if its image does, and has the step's mounts attached. */
struct status writable_root_open(const struct cell_spec *spec, uint32_t first_id, int top_tree,
                                 int *root_fd, struct errmsg *msg);

/* Creates a mount point and its parents, before the instance runs. Links among the parents resolve
 * inside the root. A link or a file of another type at `path` is replaced. Returns 0 or an
 * errno. */
int writable_root_point(int root_fd, const char *path, bool is_file);

/* Gives an upper directory in memory the size of another specification. */
struct status writable_root_resize(const struct cell_spec *spec, struct errmsg *msg);

#endif
