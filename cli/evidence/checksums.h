/* The file SHA256SUMS of a directory, in the format of sha256sum. The check computes the whole text
 * again and compares it, so it parses nothing, and no byte of the file can change unnoticed.
 *
 * Thread: any; blocks on the disk. */
#ifndef CLI_EVIDENCE_CHECKSUMS_H
#define CLI_EVIDENCE_CHECKSUMS_H

#include "common/ids.h"
#include "common/status.h"

#define CHECKSUMS_FILE "SHA256SUMS"
enum { CHECKSUMS_FILES_MAX = 1000 };

struct checksums {
    struct digest digest; /* of SHA256SUMS */
    size_t files;
};

/* Both cover every entry of the directory but `subdirectory`, which may be NULL. CORRUPT for an
 * entry that is not a regular file; LIMIT, IO. */
struct status checksums_write(const char *directory, const char *subdirectory,
                              struct checksums *out, struct errmsg *msg);
/* CORRUPT names a file that was changed, added or removed. */
struct status checksums_check(const char *directory, const char *subdirectory,
                              struct checksums *out, struct errmsg *msg);

#endif
