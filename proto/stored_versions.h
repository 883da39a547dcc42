/* The cluster versions that releases have stored. A stored log must replay by the rules that wrote
 * it, so the code that applies commands compares the state's version with all of these. Lint keeps
 * other code from naming VERSION_OLDEST (proto/version.h) or less, which each cluster has.
 *
 * Thread: any; no shared state. */
#ifndef PROTO_STORED_VERSIONS_H
#define PROTO_STORED_VERSIONS_H

enum {
    /* The first build has version 1, and its states lack the number. */
    VERSION_5 = 5,   /* Namespaces, access control, the audit log and retention. */
    VERSION_10 = 10, /* The cluster ID, limits per namespace, revision histories, layers, pools. */
    VERSION_19 = 19, /* Restores of the whole state, functions' bindings and builders. */
    VERSION_20 = 20, /* Release 0.2.0: ports of functions, stacks of layers and monthly usage. */
    VERSION_21 = 21, /* Release 0.3.0: invited users, and images over 32 GiB. */
    VERSION_22 = 22, /* Release 0.4.0: the migration of a state from before version 20. */
};

#endif
