/* Creates the files of a copy in a root file system. Links among a path's parents are followed, and
 * missing parents are created. A path in one of the sandbox's own mounts is skipped.
 *
 * The functions fail with false and errno.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_RUNNERS_EXEC_COPY_TARGET_H
#define AGENT_RUNNERS_EXEC_COPY_TARGET_H

#include "common/buffer.h"

#include <sys/stat.h>

struct copy_target {
    int root;
    uint32_t uid, gid; /* of missing parents, and with has_owner of all files */
    bool has_owner, has_mode;
    mode_t mode;
    struct buffer times; /* a struct timespec and a path for each directory */
};

struct copy_file {
    struct stat st;   /* its type, mode, owner, size and time */
    int content;      /* of a regular file; exactly its size is read */
    const char *link; /* a symbolic link's target, the path of a file's first name, or empty */
};

/* Creates the directory and its parents where they are missing. */
bool copy_target_directory(const struct copy_target *t, const char *path);
/* A directory merges with a directory, also through a link. Anything else at the path is replaced,
 * except a directory (EISDIR). */
bool copy_target_put(struct copy_target *t, const char *path, const struct copy_file *f);
/* Gives the directories their times, and frees the list. */
void copy_target_finish(struct copy_target *t);

#endif
