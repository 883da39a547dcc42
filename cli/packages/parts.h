/* The directories of a build's parts, on the machine or in the installer that runs the tools.
 *
 *     parts_install -> (the deployer looks for each part's layer) -> parts_make
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_PARTS_H
#define CLI_PACKAGES_PARTS_H

#include "cli/packages/build.h"

/* How many parts the build may have. The layers of all kinds together fit into LAYERS_MAX. */
size_t parts_max(const struct build *b);
/* The directory of a part, below b->work. */
const char *parts_tree(struct build *b, size_t index);

/* Runs ecosystem_install, and sets b->parts. Afterwards, b->tree has the finished files that belong
 * to no part. */
struct status parts_install(struct build *b);
/* Finishes the directory of each part that is `missing`. */
struct status parts_make(struct build *b);

#endif
