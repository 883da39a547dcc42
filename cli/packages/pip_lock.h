/* Turns pip's installation report into a requirements file that pins every package. */
#ifndef CLI_PACKAGES_PIP_LOCK_H
#define CLI_PACKAGES_PIP_LOCK_H

#include "cli/packages/build.h"

/* Sets b->lock: b->options, then the packages. CORRUPT for a file that is no such report. */
NODISCARD struct status pip_lock_of_report(struct build *b, const char *path);

#endif
