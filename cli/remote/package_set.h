/* The Debian packages of one build in a local directory, and their installation on a host.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_PACKAGE_SET_H
#define CLI_REMOTE_PACKAGE_SET_H

#include "cli/common/child.h"
#include "cli/remote/host_facts.h"

#define PACKAGE_BIT(package) (1U << (package))

struct package_set {
    char version[FACT_BYTES], architecture[FACT_BYTES];
    unsigned cluster_version; /* the highest that the build reads; 0: its packages do not say */
    unsigned present;         /* PACKAGE_BITs */
    struct buffer files[PACKAGES];
    int bundles[1 << PACKAGES]; /* by PACKAGE_BITs: those files in a row; -1: not made yet */
};

/* Reads NAME_*.deb with dpkg-deb. INVALID unless there is at least skep, and all are of one version
 * and architecture. */
NODISCARD struct status package_set_open(struct package_set *p, const char *directory,
                                         struct errmsg *msg);
/* Only after package_set_open has succeeded. */
void package_set_close(struct package_set *p);

/* NOT_FOUND names a package among the bits that the set lacks. */
NODISCARD struct status package_set_check(const struct package_set *p, unsigned bits,
                                          struct errmsg *msg);

/* Begins to copy these packages to the host and to install them with apt-get, which restarts their
 * services. A package that has the version already is installed again. */
NODISCARD struct status package_set_install(struct package_set *p, unsigned bits,
                                            const char *destination, struct child *c,
                                            struct errmsg *msg);

/* The first line of a script that changes a host. An interrupted command leaves its script running,
 * and the next one waits for it. */
#define HOST_LOCK "umask 077; exec 9>/run/skep-cluster.lock && flock 9 || exit 1; umask 022\n"

#endif
