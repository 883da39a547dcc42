/* Decides which hosts the CA signs for a gateway. Every name comes from an operator. Of the
 * addresses that the gateway reports, a public address counts only if a scheduler has confirmed it.
 * Pure. */
#ifndef SCHEDULER_SERVER_MEMBERS_GATEWAY_HOSTS_H
#define SCHEDULER_SERVER_MEMBERS_GATEWAY_HOSTS_H

#include "common/pki/host_list.h"
#include "scheduler/state/catalog.h"

struct gateway_claim {
    const char *gateway;   /* its name, from its certificate */
    const char *peer;      /* "ADDRESS:PORT" of its connection */
    const char *own;       /* the addresses of this scheduler's machine */
    const char *certified; /* the hosts of its valid HTTPS certificate; may be empty */
    const char *domain;    /* as in struct renew, like the next */
    const char *addresses;
};

/* Lists the hosts, the best for URLs first. DENIED for a domain that the cluster lacks. */
struct status gateway_hosts_list(const struct catalog *c, const struct gateway_claim *claim,
                                 struct host_list *out, struct errmsg *msg);

#endif
