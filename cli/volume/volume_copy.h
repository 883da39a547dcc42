/* Copies files and directories into and out of a shared volume, with progress on standard error. A
 * file gets its name only when it is complete.
 *
 * Thread: one, blocking. */
#ifndef CLI_VOLUME_VOLUME_COPY_H
#define CLI_VOLUME_VOLUME_COPY_H

#include "cli/volume/volume_batch.h"

struct volume_copy {
    struct volume_tool *tool;
    struct errmsg *msg;
    uint64_t files, bytes, left_out; /* so far */
    uint64_t shown_ms;
    bool line_open;
    json_t *stored; /* during a put: the paths of the large files in the volume, by local inode */
    struct volume_batch batch;
    /* During a get of a directory: the requests that are still to be made, and its two paths. */
    json_t *waiting;
    const char *remote, *local;
};

/* local may be "-". remote is VOLUME/PATH. The message names the file. */
struct status volume_copy_put(struct volume_copy *c, const char *local, const char *remote);
struct status volume_copy_get(struct volume_copy *c, const char *remote, const char *local);

#endif
