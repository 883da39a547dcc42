/* Copies the files of an erofs image into a directory, for a node that cannot mount the image. It
 * reads what Skep has mkfs.erofs write: blocks of 4 KiB, without compression or shared data.
 *
 * The image is not trusted. Each entry is created anew in its open parent, and no link is followed,
 * so nothing outside the directory is touched. The files together are no larger than the image.
 * Modes, times and hard links are kept. Owners, extended attributes, setuid bits and special files
 * are dropped, and the owner can always read a file and empty a directory.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_ARTIFACT_EROFS_UNPACK_H
#define AGENT_ARTIFACT_EROFS_UNPACK_H

#include "common/status.h"

#include <stdint.h>

enum { EROFS_DEPTH_MAX = 128 };

struct erofs_unpacking {
    int image;
    int root;  /* an empty directory, which receives the files */
    int links; /* another one on the same filesystem, for temporary names */
    /* Called before each write with the disk space that it takes. An error ends the unpacking. */
    struct status (*admit)(void *data, uint64_t bytes, struct errmsg *msg);
    void *data;
};

/* CORRUPT, UNSUPPORTED (another variant of erofs), LIMIT, IO, NOMEM. After a failure, the caller
 * removes what was written. */
struct status erofs_unpack(const struct erofs_unpacking *how, struct errmsg *msg);

#endif
