/* The writable overlays of a gVisor sandbox: its root, and a workstation's /app.
 *
 * They are the same host mounts as a cell's, and runsc's gofer serves them. No IDs are mapped,
 * since the users exist only in gVisor's kernel. Only runsc's mount namespaces have these mounts.
 *
 * Thread: the supervisor's only one. */
#ifndef AGENT_GVISOR_OVERLAYS_H
#define AGENT_GVISOR_OVERLAYS_H

#include "agent/cell/common/cell.h"

/* The mount points, in the instance's directory. */
#define OVERLAYS_ROOT "rootfs"
#define OVERLAYS_APP "app"
#define OVERLAYS_TMP "tmp"

/* Mounts that are attached nowhere, or -1. tmp shares its size with app. */
struct overlays {
    int root, app, tmp;
};
#define OVERLAYS_NONE ((struct overlays){-1, -1, -1})

/* *o starts as OVERLAYS_NONE. Close it in every case. */
struct status overlays_open(struct overlays *o, const struct cell_spec *spec, struct errmsg *msg);
/* Attaches them below the working directory. False with errno. */
bool overlays_attach(const struct overlays *o, const struct cell_spec *spec);
void overlays_close(struct overlays *o);

/* runsc's flag that decides where a writable root's changes go. */
const char *overlays_flag(const struct cell_spec *spec);

#endif
