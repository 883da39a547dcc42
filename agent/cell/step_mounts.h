/* The mounts of a build step. The supervisor attaches them to the writable root before the sandbox
 * gets that root, so a cell and gVisor need no code for them.
 *
 * The functions on struct step_mounts run in a temporary mount namespace (mount_staging.h), with
 * the root's storage as the working directory.
 *
 * Thread: the only one of its process, which forks. */
#ifndef AGENT_CELL_STEP_MOUNTS_H
#define AGENT_CELL_STEP_MOUNTS_H

#include "agent/cell/common/cell.h"
#include "agent/layer/host_ids.h"

/* The caller sets the first three members, and zeros the others. */
struct step_mounts {
    const struct cell_spec *spec;
    int ids; /* this and the next: as in struct image_overlay */
    struct host_ids owners;
    int trees[CELL_STEP_MOUNTS_MAX]; /* by the index in the specification; 0: none */
};

/* Opens the sources. Close the mounts in every case. */
struct status step_mounts_open(struct step_mounts *s, struct errmsg *msg);
struct status step_mounts_points_make(const struct step_mounts *s, int root_fd, struct errmsg *msg);
/* INVALID if a mount would cover the root, or one of the sandbox's other mount points. */
struct status step_mounts_attach(const struct step_mounts *s, const char *root, struct errmsg *msg);
void step_mounts_close(struct step_mounts *s);

/* Writes the content of the file mount with that index, before or after step_mounts_open. False
 * with errno. */
bool step_mounts_write(size_t index, struct bytes content);

#endif
