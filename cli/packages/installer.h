/* The build of a layer in the cluster. A package's own scripts can replace anything in their
 * sandbox, so the tools run in an installer, and the builder (proto/builders.h) only unpacks and
 * packs their files:
 *
 *     the builder sends an order (a line of JSON) and the directory -> skep in the installer runs
 *     parts_install -> the tree comes back as a tar archive, and the lock and the parts in the
 *     result file -> a second order names the missing parts -> each comes back as an archive
 *
 * Models get a second order for each part.
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_INSTALLER_H
#define CLI_PACKAGES_INSTALLER_H

#include "cli/deploy/deployment.h"
#include "cli/packages/lock_names.h"

/* In a builder, before the work directory is made. Exits through builder_rerun if this builder has
 * no disk, or if no installer gets capacity beside it. UNSUPPORTED for Debian packages. */
struct status installer_open(struct deployment *d, struct build *b, enum package_set set);
/* As parts_install and parts_make, but each tree is still in its archive. */
struct status installer_run(struct deployment *d, struct build *b, enum package_set set);
struct status installer_parts_fetch(struct deployment *d, struct build *b, enum package_set set);
const char *installer_archive(struct build *b, const char *tree);
/* Replaces the archive of b->tree by that tree. */
struct status installer_unpack(struct build *b);

/* b->parts and b->python in an order or a result. The caller releases the object. */
json_t *installer_parts_encode(const struct build *b);
struct status installer_parts_decode(struct build *b, json_t *object);
/* b->work in an installer. That of conda stays, since pip runs on the environment's Python. */
const char *installer_work(const struct build *b);

/* The other end: the whole work of skep in an installer. Returns the exit code. */
int installer_main(void);

#endif
