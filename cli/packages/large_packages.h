/* Finds the packages of an installed tree that are worth a layer of their own.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_LARGE_PACKAGES_H
#define CLI_PACKAGES_LARGE_PACKAGES_H

#include "cli/packages/build.h"

enum { LARGE_PACKAGE_BYTES_MIN = 16 << 20 };

/* A package's metadata is not among its paths. It differs between installations, and it gives the
 * tree's own layer the inventory of all packages. */
struct large_package {
    const char *name;
    struct words paths; /* relative to b->tree; another package may have some of them too */
    uint64_t bytes;
    struct large_package *next;
};

/* Returns them in the project's arena, the largest first. */
struct large_package *large_packages_find(struct build *b);

#endif
