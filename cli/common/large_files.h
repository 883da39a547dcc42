/* The large files of a function's directory, which a deploy identifies by their digests.
 *
 * Thread: one, blocking. */
#ifndef CLI_COMMON_LARGE_FILES_H
#define CLI_COMMON_LARGE_FILES_H

#include "common/function/package_list.h"
#include "common/ids.h"

#define LARGE_FILE_REFUSAL "is larger than a layer can be (256 GiB); use a volume"

enum { LARGE_FILE_BYTES = 8 << 20 }; /* clients/python/skep/_cli/archive.py has the same number. */

/* Lock files and the like never count as large, since a deploy reads and writes them. */
bool large_file_is(const struct package_entry *e);
/* The SHA-256 digest of a listed file of any size. That of a large file is kept in the user's cache
 * until the file changes. CONFLICT if the file has changed since it was listed; IO. */
struct status large_file_digest(const struct package_list *list, const struct package_entry *e,
                                char hex[DIGEST_STRING_BYTES], struct errmsg *msg);
/* Copies a listed file, and gives it the mode 0644 or 0755. The same errors. */
struct status large_file_copy(const struct package_list *list, const struct package_entry *e,
                              int parent, const char *name, struct errmsg *msg);

#endif
