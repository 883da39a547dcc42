/* Measures a file, or a directory with everything in it. No link is followed.
 *
 * Thread: any, blocking; no shared state. */
#ifndef CLI_PACKAGES_FILE_TREE_H
#define CLI_PACKAGES_FILE_TREE_H

#include "common/ids.h"
#include "common/status.h"

/* The sizes of the regular files that can be found. */
uint64_t file_tree_bytes(const char *path);
/* Hashes the names below the path, the content, the targets of links, and which files are
 * executable. It is no SHA-256 digest. Adds to the progress. */
struct status file_tree_hash(const char *path, struct digest *out, struct errmsg *msg);

#endif
