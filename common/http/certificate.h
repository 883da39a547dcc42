/* A certificate chain with its key, ready to be shown to HTTPS clients. The library is
 * skep_http_certificate.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_HTTP_CERTIFICATE_H
#define COMMON_HTTP_CERTIFICATE_H

#include "common/status.h"

#include <openssl/types.h>
#include <stdint.h>

enum { HTTP_CERTIFICATE_NAME_BYTES = 254 };

struct http_certificate {
    SSL_CTX *context;
};

/* INVALID with the reason, NOMEM. */
struct status http_certificate_new(const char *chain_pem, const char *key_pem,
                                   struct http_certificate **out, struct errmsg *msg);
/* Connections that use it stay open. NULL is fine. */
void http_certificate_free(struct http_certificate *c);
/* Whether a client accepts it for the host, by its alternative names. For "*.NAME": whether it has
 * that wildcard. */
bool http_certificate_covers(const struct http_certificate *c, const char *host);
/* Writes at most max of its alternative DNS names, without wildcards. Returns their number. */
size_t http_certificate_names(const struct http_certificate *c,
                              char (*out)[HTTP_CERTIFICATE_NAME_BYTES], size_t max);
/* The Unix time at which it expires. */
int64_t http_certificate_expiry_s(const struct http_certificate *c);

#endif
