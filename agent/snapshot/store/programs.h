/* What functions without an image see of the machine, or of cells.root: its programs, libraries,
 * packages, and the files that these read once and keep: time zones, certificates, locales.
 *
 * Each file counts by its path, its size and
 *     what its package's RECORD says, when nobody has changed it since pip wrote that
 *     its content, when it is small and was made on this machine
 *     its time otherwise, since packages of the system bring the times of their files
 * so machines with equal packages have equal sums, whenever these were installed.
 *
 * Thread: any, blocking: milliseconds for thousands of files; no shared state. */
#ifndef AGENT_SNAPSHOT_STORE_PROGRAMS_H
#define AGENT_SNAPSHOT_STORE_PROGRAMS_H

#include "common/ids.h"
#include "common/status.h"

enum {
    PROGRAMS_FILES_MAX = 1 << 20,
    PROGRAMS_FOLDERS_MAX = 32,         /* one in the other; what is deeper does not count */
    PROGRAMS_READ_BYTES_MAX = 4 << 20, /* of a file whose content counts */
    PROGRAMS_READ_ALL_BYTES_MAX = 16 << 20,
    PROGRAMS_READ_BYTES_MIN = 4 << 10, /* a smaller file takes as long, and counts as much */
};

/* root: of cells, or NULL. IO, NOMEM; LIMIT: over files_max. *out is written only on success. */
struct status programs_sum(const char *root, size_t files_max, struct digest *out,
                           struct errmsg *msg);

#endif
