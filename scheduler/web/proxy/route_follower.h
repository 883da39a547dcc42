/* Follows the leader's routes and domains (scheduler/core/access/gateways.h). One request for each
 * list is always under way, and goes to each new leader. The lists stay in force while there is no
 * leader.
 *
 *     ask -> (the leader waits for a change) -> page* -> the list is replaced -> ask
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_PROXY_ROUTE_FOLLOWER_H
#define SCHEDULER_WEB_PROXY_ROUTE_FOLLOWER_H

#include "common/function/web_address.h"
#include "common/http/certificate.h"
#include "proto/gateway_header.h"
#include "scheduler/state/values/sso_options.h"
#include "scheduler/web/proxy/route_table.h"
#include "scheduler/web/upstream/upstream.h"

struct followed_list {
    struct upstream_request request;
    uint64_t index;      /* of the list in force; 0: there is none yet */
    uint64_t pass_index; /* of the first page of the list that is arriving; 0: none is */
};

/* Set the first four members, and zero the rest. */
struct route_follower {
    struct upstream *upstream;
    struct web_gateway *gateway; /* borrowed; goes with each request */
    /* After a list was replaced, and before *gateway is sent again. May be NULL. */
    void (*on_list)(void *data, bool of_domains);
    void *data;
    struct followed_list route_list, domain_list;
    struct route_table routes, arriving;
    struct followed_domain *domains;
    uint64_t domain_pass;
    char functions_domain[WEB_HOST_BYTES_MAX + 1]; /* the cluster's setting; may be empty */
    char sandboxes_domain[WEB_HOST_BYTES_MAX + 1]; /* likewise */
    char login_url[SSO_TEXT_BYTES]; /* the dashboard's address; empty: browsers cannot log in */
    char gateways[GATEWAY_HEADER_BYTES]; /* empty until the routes have arrived */
};

/* Starts the requests that are not under way: at first, and once a second after a failure. */
void route_follower_ask(struct route_follower *f);
/* Asks anew, so that the leader learns of a change of *gateway. */
void route_follower_announce(struct route_follower *f);
void route_follower_close(struct route_follower *f);

/* Have both lists arrived? */
bool route_follower_is_ready(const struct route_follower *f);
/* Whether a domain covers the host, or a route has it. */
bool route_follower_knows(const struct route_follower *f, const char *host);
/* Calls fn for each domain without a certificate of its own. */
void route_follower_bare_domains(const struct route_follower *f,
                                 void (*fn)(void *data, const char *domain), void *data);
/* Finds the certificate of the host's domain, else of the wildcard above it; NULL: there is
 * none. */
const struct http_certificate *route_follower_certificate(const struct route_follower *f,
                                                          const char *host);

#endif
