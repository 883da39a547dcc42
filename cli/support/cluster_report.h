/* The part of a support bundle that the schedulers give. Without a leader, it is what each
 * scheduler says of itself. No request waits longer than CLIENT_CONNECT_MS, and none follows the
 * first that the cluster leaves unanswered.
 *
 * Thread: one, blocking. */
#ifndef CLI_SUPPORT_CLUSTER_REPORT_H
#define CLI_SUPPORT_CLUSTER_REPORT_H

#include "cli/evidence/bundle.h"
#include "cli/remote/remote_host.h"

struct cluster_report {
    struct errmsg health;      /* one line, as skep cluster status ends with */
    struct remote_hosts hosts; /* that the answers name, without the machines of pools */
    bool lists_nodes;          /* the hosts include those of the agents */
    bool is_local;             /* the schedulers listen on loopback */
};

/* Adds the files, or their gaps, to the bundle. c may be NULL. Fails only if the bundle cannot be
 * written. user: of ssh; may be NULL. The caller closes r->hosts, also after a failure. */
struct status cluster_report_write(struct cluster_report *r, struct bundle *b, struct client *c,
                                   const char *user, struct errmsg *msg);

#endif
