/* The HTTPS certificates that the cluster's CA signs for this gateway (common/pki/https.h): the
 * main certificate for the gateway's own names, and another for each domain that has none. A
 * scheduler decides their hosts, and whether they need a replacement.
 *
 * The main certificate is also kept in DATA/https.pem, for the clients that come after a restart
 * and before the leader's answer.
 *
 * Thread: the loop's; reads and writes that file. */
#ifndef SCHEDULER_WEB_PROXY_SIGNED_CERTIFICATES_H
#define SCHEDULER_WEB_PROXY_SIGNED_CERTIFICATES_H

#include "common/config/config_web.h"
#include "common/pki/https.h"
#include "scheduler/web/proxy/route_follower.h"

struct signed_certificate {
    char domain[WEB_HOST_BYTES_MAX + 1]; /* empty for the main certificate */
    char *pem;                           /* NULL until it is signed, like the next */
    struct http_certificate *certificate;
    int64_t ask_at_s;
    bool answered; /* a request has ended, even if it has failed */
    bool listed;
    UT_hash_handle hh;
};

/* Set the first six members, and zero the rest. */
struct signed_certificates {
    const struct web_config *config;
    struct upstream *upstream;
    struct http_server *const *http; /* points to NULL after the server has stopped */
    char *const *ca_pem;
    void (*on_answer)(void *data); /* after each request */
    void *data;
    struct signed_certificate main, *domains;
    struct https_terms terms; /* of the main certificate */
    struct host_list addresses;
    struct upstream_request request; /* its turn counts the schedulers that have not signed */
    struct signed_certificate *asked;
    char *key; /* of that request */
    struct errmsg logged;
};

/* Loads the file. Without http.certificate, the main certificate becomes the server's default, now
 * and after each replacement. */
void signed_certificates_start(struct signed_certificates *s);
/* Once a second: looks at the machine's addresses, and asks for what is due. */
void signed_certificates_look(struct signed_certificates *s);
/* After the follower has replaced a list. */
void signed_certificates_follow(struct signed_certificates *s, const struct route_follower *f,
                                bool of_domains);
void signed_certificates_close(struct signed_certificates *s);

/* NULL: no certificate covers the host. */
const struct http_certificate *signed_certificates_find(const struct signed_certificates *s,
                                                        const char *host);
/* Whether the first request for the host's domain is still to be answered, and the leader is
 * connected. */
bool signed_certificates_await(const struct signed_certificates *s, const char *host);
/* Whether the main certificate exists, and is valid now. */
bool signed_certificates_have_main(const struct signed_certificates *s);
/* Writes the gateway's best host for URLs; "" if none is known. */
void signed_certificates_url_host(const struct signed_certificates *s,
                                  char out[HOST_LIST_ENTRY_BYTES]);
/* Lists the hosts by which clients may reach a gateway: the certificate's first names, which come
 * from an operator, and last this gateway's best IP address. Empty if that address is not known. */
void signed_certificates_client_hosts(const struct signed_certificates *s, struct host_list *out);

#endif
