/* Makes a workstation's /app: the function's code and its layers, writable and private.
 *
 * Code at /opt/code is treated like /app, but only on a read-only root. A writable root has its own
 * /app then, and a save has no place for a second directory.
 *
 * Changes share the storage, and so the size limit, of /tmp or of the writable root. The supervisor
 * calls this module if it is root, and process 1 otherwise.
 *
 * Thread: the only one of its process, which forks. */
#ifndef AGENT_CELL_WORKDIR_H
#define AGENT_CELL_WORKDIR_H

#include "agent/cell/common/cell.h"

/* writable_root_open leaves a workstation an empty directory of the root's storage here, as a mount
 * that is attached nowhere. */
enum { WORKDIR_STORE_FD = CELL_UPPER_FD + 1 };

/* Mounts that are attached nowhere (see move_mount). The caller closes them. */
struct workdir_trees {
    int app;
    int tmp; /* -1 with a writable root */
};

/* Returns the mount that `app` replaces, or NULL if there is none. */
const struct cell_mount *workdir_find(const struct cell_spec *spec);
/* All files get that owner, in the caller's user namespace. Returns 0 or an errno. */
int workdir_open(const struct cell_spec *spec, uint32_t uid, uint32_t gid,
                 struct workdir_trees *out);

#endif
