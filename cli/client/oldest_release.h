/* What the CLI says about daemons from before VERSION_OLDEST (proto/version.h). */
#ifndef CLI_CLIENT_OLDEST_RELEASE_H
#define CLI_CLIENT_OLDEST_RELEASE_H

#define OLDEST_RELEASE "0.3.0" /* the release of VERSION_OLDEST */

/* The two ways to upgrade such a cluster. */
#define OLDEST_RELEASE_THROUGH                                                                     \
    "upgrade the cluster to " OLDEST_RELEASE " with the skep of that release, and finalize it"
#define OLDEST_RELEASE_DIRECTLY                                                                    \
    "or stop all daemons and instances, copy the data directories, install the new release, and "  \
    "start it"

#endif
