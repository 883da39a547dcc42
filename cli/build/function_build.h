/* Builds all that a function needs besides its code, in this order:
 *
 *     image or Dockerfile -> packages.debian -> early steps -> package layers -> other steps
 *
 * So Python packages are installed for the image's Python, and commands can use them.
 *
 * Thread: one, blocking. */
#ifndef CLI_BUILD_FUNCTION_BUILD_H
#define CLI_BUILD_FUNCTION_BUILD_H

#include "cli/deploy/deployment.h"

/* As packages_build, which it calls. */
bool function_build(struct deployment *d, int *code);

#endif
