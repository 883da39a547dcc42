/* Writes an inventory as an image of one layer, in the form of `docker save`. The layer holds the
 * files in which scanners look for installed packages. Scanners read an image more completely than
 * a directory or an SBOM.
 *
 * Thread: any, blocking; no shared state. */
#ifndef CLI_VULN_SCAN_ARCHIVE_H
#define CLI_VULN_SCAN_ARCHIVE_H

#include "common/architecture.h"
#include "common/buffer.h"

/* inventory: a checked text. UNSUPPORTED without libarchive, IO, NOMEM. */
struct status scan_archive_write(struct bytes inventory, const struct architecture *architecture,
                                 int fd, struct errmsg *msg);

#endif
