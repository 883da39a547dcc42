/* Compares the native programs and libraries in a function's code with the cluster's architecture.
 *
 * Thread: one, blocking. */
#ifndef CLI_DEPLOY_NATIVE_CODE_H
#define CLI_DEPLOY_NATIVE_CODE_H

#include "cli/deploy/deployment.h"

/* For the selected function, whose handler or program is the file `entry`; NULL: it has none in the
 * directory. INVALID if that file is for another architecture. If only other files are, and none is
 * for the cluster's architecture, it prints a warning. */
struct status native_code_check(const struct deployment *d, const char *entry, struct errmsg *msg);

#endif
