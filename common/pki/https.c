#include "common/pki/https.h"

#include "common/pki/sign.h"
#include "common/pki/x509.h"

#include <arpa/inet.h>
#include <openssl/err.h>
#include <stdio.h>
#include <string.h>

struct status https_sign(const char *ca_cert_pem, const char *ca_key_pem, const char *csr_pem,
                         const struct https_terms *terms, char **cert_pem, struct errmsg *msg)
{
    AUTO_X509_REQ X509_REQ *request = nullptr;
    TRY(x509_request_read(csr_pem, &request, msg));
    struct signer signer = {};
    TRY(signer_open(&signer, ca_cert_pem, ca_key_pem, terms->not_before_s, msg));
    AUTO_X509 X509 *cert = nullptr;
    const struct status s =
        signer_sign_https(&signer, X509_REQ_get0_pubkey(request), terms, &cert, msg);
    signer_close(&signer);
    TRY(s);
    return x509_cert_text(cert, cert_pem, msg);
}

static bool subject_has(const X509 *cert, int nid, const char *text)
{
    char found[NAME_BYTES_MAX + 2];
    return X509_NAME_get_text_by_NID(X509_get_subject_name(cert), nid, found, sizeof found) > 0 &&
           strcmp(found, text) == 0;
}

static bool is_signed(X509 *cert, STACK_OF(X509) * cas)
{
    bool found = false;
    for (int i = 0; i < sk_X509_num(cas) && !found; i++) {
        found = X509_verify(cert, X509_get0_pubkey(sk_X509_value(cas, i))) == 1;
    }
    ERR_clear_error();
    return found;
}

static void hosts_read(const X509 *cert, struct host_list *out)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(cert, NID_subject_alt_name, nullptr, nullptr);
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        const ASN1_STRING *value = name->type == GEN_DNS     ? name->d.dNSName
                                   : name->type == GEN_IPADD ? name->d.iPAddress
                                                             : nullptr;
        const int size = value != nullptr ? ASN1_STRING_length(value) : 0;
        char host[HOST_LIST_ENTRY_BYTES] = "";
        if (name->type == GEN_DNS) {
            (void)snprintf(host, sizeof host, "%.*s", size, ASN1_STRING_get0_data(value));
        } else if (size == sizeof(struct in_addr) || size == sizeof(struct in6_addr)) {
            (void)inet_ntop(size == sizeof(struct in_addr) ? AF_INET : AF_INET6,
                            ASN1_STRING_get0_data(value), host, sizeof host);
        }
        host_list_add(out, host);
    }
    GENERAL_NAMES_free(names);
}

struct status https_read(const char *ca_pem, const char *cert_pem, const struct name *gateway,
                         int64_t now_s, struct https_terms *out, struct errmsg *msg)
{
    AUTO_CERTS STACK_OF(X509) *cas = nullptr;
    AUTO_X509 X509 *cert = nullptr;
    TRY(x509_read_all("CA certificate", ca_pem, &cas, msg));
    TRY(x509_read("HTTPS certificate", cert_pem, &cert, msg));
    if (!is_signed(cert, cas) || !subject_has(cert, NID_organizationalUnitName, SIGN_HTTPS_UNIT) ||
        !subject_has(cert, NID_commonName, gateway->text)) {
        return status_fail(msg, STATUS_DENIED,
                           "the cluster's CA has not signed this HTTPS certificate for %s",
                           gateway->text);
    }
    struct https_terms found = {.gateway = *gateway};
    TRY(x509_time(X509_get0_notBefore(cert), &found.not_before_s, msg));
    TRY(x509_time(X509_get0_notAfter(cert), &found.not_after_s, msg));
    if (now_s < found.not_before_s || now_s > found.not_after_s) {
        return status_fail(msg, STATUS_DENIED,
                           "the HTTPS certificate is not valid now; check this machine's clock");
    }
    hosts_read(cert, &found.hosts);
    *out = found;
    return status_ok();
}
