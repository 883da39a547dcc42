/* Folders: those that a program is told to use and that may not be there yet, and what is in one.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_FOLDERS_H
#define COMMON_FOLDERS_H

#include "common/status.h"

#include <dirent.h>

/* Makes the folders above the path that are missing, for everybody to pass through whatever the
 * umask. What is there stays as it is. What mkdir answers; LIMIT. */
NODISCARD struct status folders_make_above(const char *path, struct errmsg *msg);
/* And the folder itself, for its owner only. */
NODISCARD struct status folders_make(const char *path, struct errmsg *msg);

/* As root, gives the entry `name` of a folder, and what is directly in that entry, to the folder's
 * owner. No link is followed, and a missing entry is fine. Does nothing for other users. */
NODISCARD struct status folders_give_to_owner(const char *folder, const char *name,
                                              struct errmsg *msg);

/* Opens the folder `name` of the folder `at`, "." for that one itself, to be read from its
 * beginning. No link is followed. NULL, with errno. */
DIR *folders_list(int at, const char *name);

#endif
