/* The build of a layer in the cluster. A package's own scripts can replace anything in their
 * sandbox, so the tools run in an installer, and the builder (proto/builders.h) only unpacks and
 * packs their files:
 *
 *     the builder sends an order (a line of JSON) and the directory -> skep in the installer runs
 *     ecosystem_install -> the tree comes back as a tar archive, and the lock in the result file
 *
 * Thread: one, blocking. */
#ifndef CLI_PACKAGES_INSTALLER_H
#define CLI_PACKAGES_INSTALLER_H

#include "cli/deploy/deployment.h"
#include "cli/packages/lock_names.h"

/* In a builder, before the work directory is made. Exits through builder_rerun if this builder has
 * no disk, or if no installer gets capacity beside it. UNSUPPORTED for Debian packages. */
NODISCARD struct status installer_open(struct deployment *d, struct build *b, enum package_set set);
/* As ecosystem_install. */
NODISCARD struct status installer_run(struct deployment *d, struct build *b, enum package_set set);

/* The other end: the whole work of skep in an installer. Returns the exit code. */
int installer_main(void);

#endif
