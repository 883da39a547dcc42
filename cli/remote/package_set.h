/* One build for hosts, and its installation there: a release archive, or the Debian packages in a
 * local directory.
 *
 * Thread: one, blocking. */
#ifndef CLI_REMOTE_PACKAGE_SET_H
#define CLI_REMOTE_PACKAGE_SET_H

#include "cli/common/child.h"
#include "cli/common/cli.h"
#include "cli/remote/host_facts.h"

#define PACKAGE_BIT(package) (1U << (package))

enum package_source {
    SOURCE_DEBS,
    SOURCE_ARCHIVE, /* counts as all packages; its bytes are files[PACKAGE_CLI] */
    /* the unpacked archive that this program runs from; packed at the first use */
    SOURCE_DIRECTORY,
    SOURCE_HOSTS, /* a version of the archive that the hosts have kept */
    SOURCE_NONE,  /* only hosts that need no installation can be served */
};

struct package_set {
    enum package_source source;
    char version[FACT_BYTES], architecture[FACT_BYTES]; /* architecture: empty with SOURCE_HOSTS */
    unsigned cluster_version; /* the highest that the build reads; 0: not known */
    unsigned present;         /* PACKAGE_BITs */
    struct buffer files[PACKAGES];
    int bundles[1 << PACKAGES]; /* by PACKAGE_BITs: those files in a row; -1: not made yet */
};

/* Opens what the options name: --packages DIR, whose files dpkg-deb reads; --archive FILE;
 * --version; or else this program's own release, if it has one. INVALID, also unless the packages
 * have at least skep, and are of one version and architecture. */
struct status package_set_open(struct package_set *p, const struct options *o, struct errmsg *msg);
/* Only after package_set_open has succeeded. */
void package_set_close(struct package_set *p);

#define PACKAGE_SET_MISSING                                                                        \
    "give --archive FILE or --packages DIR; deploy/build-archive.py and deploy/build-packages.sh " \
    "make them"
/* NOT_FOUND names a package among the bits that the set lacks. */
struct status package_set_check(const struct package_set *p, unsigned bits, struct errmsg *msg);

/* Begins to copy these packages to the host and to install them, which restarts their
 * services. A package that has the version already is installed again. */
struct status package_set_install(struct package_set *p, unsigned bits, const char *destination,
                                  struct child *c, struct errmsg *msg);

/* The first line of a script that changes a host. An interrupted command leaves its script running,
 * and the next one waits for it. */
#define HOST_LOCK "umask 077; exec 9>/run/skep-cluster.lock && flock 9 || exit 1; umask 022\n"

#endif
