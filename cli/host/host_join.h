/* Gives this host the role of a join token. Each step looks at what is there, so a run completes an
 * interrupted one:
 *
 *     ask the leader for the token's role -> member already? -> else stop the unit and run the
 *     daemon's own join -> addresses and labels -> start the unit -> wait for the cluster
 *
 * Thread: one, blocking. */
#ifndef CLI_HOST_HOST_JOIN_H
#define CLI_HOST_HOST_JOIN_H

#include "cli/host/host.h"

/* Texts are NULL unless given. */
struct host_wish {
    struct bytes token;
    const char *name, *address;
    const char *cluster_key; /* its text */
    const char *key_ca;      /* the CA that the cluster key came with */
    const struct text_pair *labels;
    size_t labels_count;
    const char *allow_faults; /* as fault_set_parse reads it; NULL: unchanged */
};

struct host_joined {
    const struct host_role *role;
    struct name cluster, name;
    char address[CONFIG_ADDRESS_BYTES_MAX + 1];
    bool already; /* the host was a member before */
    bool changed;
};

/* The caller holds the host's lock. */
struct status host_join(const struct host *h, const struct host_wish *wish, struct host_joined *out,
                        struct errmsg *msg);

#endif
