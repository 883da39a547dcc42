/* Which paths and symbolic links a package may hold. The CLI checks them when it packs, and the
 * agent checks them again when it unpacks.
 *
 * A link's target is accepted when it is relative, climbs with ".." only at its start, and not
 * above the top. Since entries are made only below real directories, no chain of such links leads
 * out.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_FUNCTION_PACKAGE_PATH_H
#define COMMON_FUNCTION_PACKAGE_PATH_H

#include "common/status.h"

enum {
    PACKAGE_FILES_MAX = 50000,     /* files, folders and links together */
    PACKAGE_BYTES_MAX = 256 << 20, /* of the archive, and of what it unpacks to */
    PACKAGE_PATH_BYTES_MAX = 1024,
    PACKAGE_DEPTH_MAX = 64,
};

/* Is this the path of an entry: relative, clean (no empty, "." or ".." parts), of printable UTF-8,
 * within the limits? */
bool package_path_ok(const char *path, size_t size);
/* May a link at path point to target? */
bool package_link_ok(const char *path, const char *target);

/* Fail with "PATH: what", with the path made printable. */
struct status package_fail(struct errmsg *msg, enum status_code code, const char *path,
                           const char *what);
struct status package_fail_errno(struct errmsg *msg, const char *path, int error);

#endif
