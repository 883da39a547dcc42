/* Folders: those that a program is told to use and that may not be there yet, and what is in one.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_FOLDERS_H
#define COMMON_FOLDERS_H

#include "common/status.h"

#include <dirent.h>
#include <limits.h>
#include <string.h>

/* Whether the path is the directory or lies below it, by their texts alone. */
static inline bool path_is_within(const char *path, const char *directory)
{
    const size_t size = strlen(directory);
    return strncmp(path, directory, size) == 0 && (path[size] == '\0' || path[size] == '/');
}

static inline bool path_is_below(const char *path, const char *directory)
{
    return path_is_within(path, directory) && path[strlen(directory)] == '/';
}

/* Makes the folders above the path that are missing, for everybody to pass through whatever the
 * umask. What is there stays as it is. What mkdir answers; LIMIT. */
struct status folders_make_above(const char *path, struct errmsg *msg);
/* And the folder itself, for its owner only. */
struct status folders_make(const char *path, struct errmsg *msg);

/* As root, gives the entry `name` of a folder, and what is directly in that entry, to the folder's
 * owner. No link is followed, and a missing entry is fine. Does nothing for other users. */
struct status folders_give_to_owner(const char *folder, const char *name, struct errmsg *msg);

struct folders_pin {
    int fd;
    char path[PATH_MAX];
};

/* Creates a private directory if it is missing, and gives a path for writing into it. If root
 * does this in a directory of another user, that user cannot redirect the path: it stays with the
 * directory that was opened, and a symbolic link must lead to a directory of that user (DENIED).
 * Call folders_unpin in any case. */
struct status folders_pin(struct folders_pin *pin, const char *path, struct errmsg *msg);
void folders_unpin(struct folders_pin *pin);
#define AUTO_UNPIN __attribute__((cleanup(folders_unpin)))

/* Opens the folder `name` of the folder `at`, "." for that one itself, to be read from its
 * beginning. No link is followed. NULL, with errno. */
DIR *folders_list(int at, const char *name);

#endif
