/* Names the lock files of a manifest. Sets of packages that resolve alike share a lock file. If two
 * other sets would get the same name, the function whose name sorts first keeps it, so the
 * manifest's order does not matter:
 *
 *     deps.lock           the usual name for deps.txt
 *     deps.txt.lock       if another file, such as deps.yml, has that name
 *     train.deps.lock     if the function train installs the same file, or a list, differently
 *     deps.arm64.lock     on arm64, if the lock file fits only one architecture
 *
 * Thread: any; no I/O. */
#ifndef CLI_PACKAGES_LOCK_NAMES_H
#define CLI_PACKAGES_LOCK_NAMES_H

#include "cli/packages/build.h"
#include "common/manifest/load.h"

/* In the order of their builds: the image, Debian and conda decide which Python pip installs
 * for. */
enum package_set {
    SET_IMAGE,
    SET_DEBIAN,
    SET_CONDA,
    SET_PIP,
    SET_NPM,
    SET_MODELS,
    SET_FILES,
    PACKAGE_SETS
};

/* The manifest's entries of a set. SET_MODELS and SET_FILES have all of packages.models if any
 * entry is of their kind. */
const struct text *package_set_list(const struct function_spec *spec, enum package_set set,
                                    size_t *count);
/* Whether the set must bring a Python, even if its list names none. */
bool package_set_adds_python(const struct function_spec *spec, enum package_set set);
/* Whether the set gives both functions the same layer. */
bool package_set_equals(const struct function_spec *x, const struct function_spec *y,
                        enum package_set set);
/* The lock file of a set of m->specs[place], relative to the directory, in the project's arena.
 * NULL for SET_FILES. */
const char *lock_name_of(struct build *b, const struct manifest_functions *m, size_t place,
                         enum package_set set);
/* The name that a lock file for only one architecture has there. `usual` ends in .lock. */
const char *lock_name_for(struct build *b, const char *usual,
                          const struct architecture *architecture);

#endif
