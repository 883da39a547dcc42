/* Web endpoints in skep-web: decides whether a request is for the API or for a function, for which
 * function, and who asks, then hands it to function_proxy.h.
 *
 * A host is the API's or a function's, never both, so a function's page never shares an origin with
 * the dashboard. In this order:
 *
 *     any host, on the port of a function               that function
 *     a port of a sandbox                               sandbox_visits.h
 *     an IP address, localhost, `name`, http.hosts      the API
 *     without http.hosts, a name of http.certificate    the API; wildcards do not count
 *     a name below functions.domain                     default hosts
 *     a name that a domain covers                       custom hosts
 *     any other name                                    the API, unless http.hosts is set
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_PROXY_ENDPOINTS_H
#define SCHEDULER_WEB_PROXY_ENDPOINTS_H

#include "scheduler/web/proxy/acme.h"
#include "scheduler/web/proxy/certificate_files.h"
#include "scheduler/web/proxy/port_listeners.h"
#include "scheduler/web/proxy/request_records.h"
#include "scheduler/web/proxy/route_follower.h"
#include "scheduler/web/proxy/signed_certificates.h"

enum { ENDPOINTS_CLIENT_HOSTS_MAX = 32 };

/* Set the first three members, and zero the rest. */
struct endpoints {
    struct front *front;
    const struct web_config *config;
    char *const *ca_pem; /* follows the renewals of the gateway's identity */
    bool preview; /* of `skep run --port`: one function on each loopback name, without a token */
    struct web_gateway gateway;
    struct text api_hosts[CONFIG_WEB_HOSTS_MAX + 1];
    char certified[CONFIG_WEB_HOSTS_MAX][HTTP_CERTIFICATE_NAME_BYTES]; /* api_hosts borrows them */
    struct route_follower follower;
    struct request_records records;
    struct certificate_files files;
    struct signed_certificates signed_by_ca;
    struct port_listeners ports;
    char url_host[HOST_LIST_ENTRY_BYTES], uncertified[HOST_LIST_ENTRY_BYTES]; /* for `gateway` */
    struct host_list client_list; /* the next two hold it for `gateway`, as the hosts of URLs */
    char client_names[ENDPOINTS_CLIENT_HOSTS_MAX][HOST_LIST_ENTRY_BYTES];
    struct text client_hosts[ENDPOINTS_CLIENT_HOSTS_MAX];
    struct acme acme;
};

/* Opens the listeners of functions.listen and acme.listen, and begins to follow the leader. port:
 * of http.listen. Close it after a failure too. */
struct status endpoints_start(struct endpoints *e, uint16_t port, struct errmsg *msg);
/* Serves only that function instead, by the certificate of a user. NOMEM. */
struct status endpoints_preview(struct endpoints *e, const struct web_route *route);
/* Once a second: reports the counts, looks at the certificates, and retries blocked ports. */
void endpoints_look(struct endpoints *e);
/* After http.certificate was read again. */
void endpoints_certificate_changed(struct endpoints *e);
/* After the HTTP server has stopped, and before upstream_close. */
void endpoints_close(struct endpoints *e);

/* From on_head. False: the request is the API's. */
bool endpoints_take(struct endpoints *e, struct http_request *r);
/* The client's address, or behind http.proxies the last address in X-Forwarded-For that is not of
 * such a proxy. e may be NULL. */
void endpoints_caller(const struct endpoints *e, const struct http_request *r,
                      char out[HTTP_ADDRESS_BYTES]);
/* Writes the host by which the client has reached this gateway; "" behind http.proxies, which may
 * not pass other ports. e may be NULL. */
void endpoints_direct_host(const struct endpoints *e, const struct http_request *r,
                           char out[WEB_HOST_BYTES_MAX + 1]);
/* Whether the text is a host that only functions are served on. It does not tell whether a function
 * exists. */
bool endpoints_serves_host(const struct endpoints *e, const char *host);
/* For http_config.certificate_find. */
const struct http_certificate *endpoints_certificate(const struct endpoints *e, const char *name);
/* Whether the name may belong to a domain or a certificate that has not arrived yet. */
bool endpoints_certificate_is_pending(const struct endpoints *e, const char *name);
/* False while the routes that a connected leader has are still to come. */
bool endpoints_are_ready(const struct endpoints *e);

#endif
