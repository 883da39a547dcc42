/* The certificates that the cluster's CA signs for a gateway to show to HTTPS clients. They name
 * hosts, have no identity, and are for servers only, so no connection between Skep's programs
 * accepts them.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_PKI_HTTPS_H
#define COMMON_PKI_HTTPS_H

#include "common/pki/host_list.h"
#include "common/pki/identity.h"

struct https_terms {
    struct name gateway;
    struct host_list hosts;
    int64_t not_before_s, not_after_s;
};

/* Signs the request. The certificate is dated back like all others, and the caller frees it with
 * mem_free. Errors as in pki_sign. */
struct status https_sign(const char *ca_cert_pem, const char *ca_key_pem, const char *csr_pem,
                         const struct https_terms *terms, char **cert_pem, struct errmsg *msg);
/* Reads a certificate that is valid now, and that a CA of ca_pem has signed for that gateway.
 * INVALID, DENIED, NOMEM. */
struct status https_read(const char *ca_pem, const char *cert_pem, const struct name *gateway,
                         int64_t now_s, struct https_terms *out, struct errmsg *msg);

#endif
