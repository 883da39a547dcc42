/* The directories above a project that are roots of uv, npm, pnpm or Yarn workspaces. A remote
 * deploy sends their project files and the names of their lock files. The builder places them above
 * the directory, so it recognizes a member of a workspace with the code that a local deploy runs.
 * clients/python/skep/_cli/archive.py collects the same files.
 *
 * Thread: one. */
#ifndef CLI_COMMON_WORKSPACE_ROOTS_H
#define CLI_COMMON_WORKSPACE_ROOTS_H

#include "common/status.h"

#include <jansson.h>
#include <limits.h>

/* folder: absolute, and without links. Returns a list from the outermost root down to the folder's
 * parent, which is empty if there is no root. An entry has `files`, the texts by name, and `child`,
 * the name of the next directory. NULL: a directory's name is not UTF-8. */
json_t *workspace_roots_collect(const char *folder);

/* Creates the directories and files of such a list. folder: a missing directory, which becomes the
 * outermost root; gets the path that the project must have. INVALID, IO. */
struct status workspace_roots_create(json_t *roots, char folder[PATH_MAX], struct errmsg *msg);

#endif
