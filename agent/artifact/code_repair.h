/* Verifies a revision's unpacked code, and unpacks it over a copy that may be damaged.
 *
 * Thread: any, blocking; no shared state. */
#ifndef AGENT_ARTIFACT_CODE_REPAIR_H
#define AGENT_ARTIFACT_CODE_REPAIR_H

#include "common/function/package.h"

/* As package_unpack, but the directory may exist. Its entries that are missing, added or differ
 * from the archive are then repaired one by one, because instances may have the directory mounted.
 * That needs space for a second copy, in the sibling DIRECTORY.fresh. */
struct status code_repair_unpack(package_read_fn read, void *data, const char *directory,
                                 struct errmsg *msg);
/* Compares the files with the digest that the unpacking has recorded in an extended attribute.
 * CORRUPT; UNKNOWN if there is no record, the directory is read-only, or the files cannot be
 * read. */
struct status code_repair_verify(const char *directory);

#endif
