/* The mounts in the sandbox of a build step. Neither their content nor their mount points become
 * part of the step's layer.
 *
 * Thread: any; no state. */
#ifndef PROTO_HOLD_MOUNTS_H
#define PROTO_HOLD_MOUNTS_H

#include "proto/message.h"

/* The numbers are stored and sent. */
enum hold_mount_kind {
    HOLD_MOUNT_IMAGE,  /* the file or directory `source` of `image` */
    HOLD_MOUNT_CACHE,  /* the subdirectory `source` of the function's first cache volume */
    HOLD_MOUNT_SECRET, /* the function's secret `source`; the target may be a variable's name */
    HOLD_MOUNT_TMPFS,  /* an empty directory */
    HOLD_MOUNT_ETC,    /* /etc/hosts, /etc/hostname and /etc/resolv.conf; it has no target */
    HOLD_MOUNT_KINDS,
};

enum { HOLD_MOUNTS_MAX = 32, HOLD_MOUNT_PATH_BYTES_MAX = 1024 };

/* INVALID or LIMIT, with a message that names the target. NULL texts are empty. */
struct status hold_mounts_check(const struct hold_mount *mounts, size_t count, struct errmsg *msg);

#endif
