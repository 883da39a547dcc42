/* The mounts of a sandbox's volumes, made by its supervisor while that is root.
 *
 * Each cell has its own user outside, but a volume's files outlive it and are shared. So the mount
 * is id-mapped: the sandbox's user and the owner of the volume's top directory swap their IDs. For
 * a directory of root that owner is nobody, so that no function makes files of root. A filesystem
 * without id-mapping, such as NFS, sees the sandbox's host ID, which for shared volumes is the
 * namespace's user (namespace_user.h). A sandbox's further users get fixed
 * IDs on the disk (id_map.h).
 *
 * These calls wait as long as the filesystem does, which is why the agent makes none of them.
 *
 * Thread: the only one of its process, which forks. */
#ifndef AGENT_CELL_VOLUME_TREE_H
#define AGENT_CELL_VOLUME_TREE_H

#include "agent/cell/common/cell.h"
#include "agent/cell/filter/filter.h"

/* A descriptor for each mount of the specification that is a volume, else 0. */
struct volume_trees {
    int fds[CELL_MOUNTS_MAX];
    bool unmapped; /* a directory's filesystem has no ID-mapped mounts */
};

/* Sets spec->namespace_user, and may create the namespace's directory. Call it before the start. */
struct status volume_user_find(struct cell_spec *spec, struct errmsg *msg);
/* Makes mounts that are attached nowhere (see move_mount). uid: the sandbox's user and group
 * outside; with cell_has_users, the first of its range. Close *out in every case. */
struct status volume_trees_open(struct volume_trees *out, const struct cell_spec *spec,
                                uint32_t uid, struct errmsg *msg);
void volume_trees_close(struct volume_trees *t);
/* Without root, only creates the directories of shared volumes. The cell mounts them by path. */
struct status volume_shared_make(const struct cell_spec *spec, struct errmsg *msg);

/* Whether the sandbox can write to an operator's directory, and so needs filter_of_set_id. */
bool volume_directory_is_written(const struct cell_spec *spec);
/* Returns that filter, followed by a cell's filter, whose sentry then decides about chmod. The
 * result is valid until the next call. */
struct sock_fprog volume_set_id_filter(const struct filter *next);

/* Whether the directory's filesystem answers: 0 or an errno, ELOOP for a path with a symbolic
 * link. On success, writes a struct cell_directory to report_fd. */
int volume_directory_check(const char *path, int report_fd);

#endif
