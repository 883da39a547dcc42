#include "agent/instance/loopback_tls.h"

#include "common/mem.h"
#include "common/pki/https.h"
#include "common/pki/pki.h"

/* The certificates never expire in practice, since a memory snapshot can keep them. */
constexpr int64_t VALID_FROM_S = 1577836800; /* 2020-01-01 */
constexpr int64_t VALID_S = INT64_C(99) * 365 * 86400;

static struct status sign(struct loopback_tls *t, const char *ca_key, const char *hosts,
                          struct errmsg *msg)
{
    struct https_terms terms = {.gateway = {"loopback"},
                                .not_before_s = VALID_FROM_S,
                                .not_after_s = VALID_FROM_S + VALID_S};
    char host[HOST_LIST_ENTRY_BYTES];
    while (host_list_next(&hosts, host)) {
        host_list_add(&terms.hosts, host);
    }
    char *request = nullptr;
    TRY(pki_request_create(&request, &t->key, msg));
    const struct status s = https_sign(t->ca, ca_key, request, &terms, &t->certificate, msg);
    mem_free(request);
    return s;
}

struct status loopback_tls_open(struct loopback_tls *out, const char *hosts, struct errmsg *msg)
{
    struct loopback_tls t = {};
    char *ca_key = nullptr;
    TRY(pki_ca_create(&(struct name){"skep-instance"}, VALID_FROM_S, VALID_S, &t.ca, &ca_key, msg));
    const struct status s = sign(&t, ca_key, hosts, msg);
    pki_key_free(ca_key);
    if (!status_is_ok(s)) {
        loopback_tls_close(&t);
        return status_prefix(msg, s, LOOPBACK_HOSTS_VARIABLE);
    }
    *out = t;
    return status_ok();
}

void loopback_tls_close(struct loopback_tls *t)
{
    mem_free(t->ca);
    mem_free(t->certificate);
    pki_key_free(t->key);
    *t = (struct loopback_tls){};
}
