/* What OpenSSL is told for HTTPS. tls_context_new does not fit: it demands a certificate of the
 * client and an identity of Skep in ours, which a public CA does not give. */
#include "common/http/certificate.h"

#include "common/mem.h"

#include <ctype.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <string.h>
#include <time.h>

enum { CHAIN_CERTIFICATES_MAX = 8 };

static struct status openssl_fail(struct errmsg *msg, enum status_code code, const char *what)
{
    const char *text = ERR_reason_error_string(ERR_get_error());
    return status_fail(msg, code, "%s: %s", what, text != nullptr ? text : "unknown error");
}

/* A key with a passphrase is refused instead of asking on the terminal. */
static int no_passphrase(char *, int, int, void *)
{
    return -1;
}

static int on_alpn(SSL *, const unsigned char **chosen, unsigned char *chosen_size,
                   const unsigned char *offered, unsigned offered_size, void *)
{
    static const unsigned char ours[] = "\x02h2\x08http/1.1\x08http/1.0";
    unsigned char *found = nullptr;
    if (offered_size == 0 ||
        SSL_select_next_proto(&found, chosen_size, ours, sizeof ours - 1, offered, offered_size) !=
            OPENSSL_NPN_NEGOTIATED) {
        return SSL_TLSEXT_ERR_ALERT_FATAL;
    }
    *chosen = found;
    return SSL_TLSEXT_ERR_OK;
}

static struct status settings_apply(SSL_CTX *ctx, struct errmsg *msg)
{
    SSL_CTX_set_options(ctx, SSL_OP_NO_TICKET | SSL_OP_NO_COMPRESSION);
    SSL_CTX_set_mode(ctx, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
    (void)SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_alpn_select_cb(ctx, on_alpn, nullptr);
    bool ok = SSL_CTX_set_min_proto_version(ctx, TLS1_3_VERSION) == 1 &&
              SSL_CTX_set_num_tickets(ctx, 0) == 1 &&
              SSL_CTX_set1_groups_list(ctx, "X25519:P-256:P-384") == 1 &&
              SSL_CTX_set_ciphersuites(ctx, "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:"
                                            "TLS_CHACHA20_POLY1305_SHA256") == 1;
    return ok ? status_ok() : openssl_fail(msg, STATUS_INTERNAL, "OpenSSL refuses TLS 1.3");
}

static struct status chain_load(SSL_CTX *ctx, BIO *pem, struct errmsg *msg)
{
    for (unsigned count = 0;; count++) {
        X509 *certificate = PEM_read_bio_X509(pem, nullptr, no_passphrase, nullptr);
        if (certificate == nullptr && count > 0 &&
            ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE) {
            ERR_clear_error();
            return status_ok();
        }
        bool ok =
            certificate != nullptr && (count == 0 ? SSL_CTX_use_certificate(ctx, certificate)
                                                  : SSL_CTX_add1_chain_cert(ctx, certificate));
        X509_free(certificate);
        if (!ok) {
            return openssl_fail(msg, STATUS_INVALID,
                                count == 0 ? "the certificate cannot be used"
                                           : "the certificate's chain cannot be used");
        }
        if (count == CHAIN_CERTIFICATES_MAX) {
            return status_fail(msg, STATUS_INVALID, "the chain has more than %d certificates",
                               CHAIN_CERTIFICATES_MAX);
        }
    }
}

static struct status key_load(SSL_CTX *ctx, BIO *pem, struct errmsg *msg)
{
    EVP_PKEY *key = PEM_read_bio_PrivateKey(pem, nullptr, no_passphrase, nullptr);
    if (key == nullptr) {
        return openssl_fail(msg, STATUS_INVALID, "the key cannot be read");
    }
    bool ok = SSL_CTX_use_PrivateKey(ctx, key) == 1 && SSL_CTX_check_private_key(ctx) == 1;
    EVP_PKEY_free(key);
    return ok ? status_ok()
              : status_fail(msg, STATUS_INVALID, "the key does not belong to the certificate");
}

static struct status context_fill(SSL_CTX *ctx, BIO *chain, BIO *key, struct errmsg *msg)
{
    if (ctx == nullptr || chain == nullptr || key == nullptr) {
        return openssl_fail(msg, STATUS_NOMEM, "OpenSSL");
    }
    TRY(settings_apply(ctx, msg));
    TRY(chain_load(ctx, chain, msg));
    return key_load(ctx, key, msg);
}

struct status http_certificate_new(const char *chain_pem, const char *key_pem,
                                   struct http_certificate **out, struct errmsg *msg)
{
    struct http_certificate *c = mem_zalloc(1, sizeof *c);
    if (c == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    ERR_clear_error();
    c->context = SSL_CTX_new(TLS_server_method());
    BIO *chain = BIO_new_mem_buf(chain_pem, -1), *key = BIO_new_mem_buf(key_pem, -1);
    struct status s = context_fill(c->context, chain, key, msg);
    BIO_free(chain);
    BIO_free(key);
    ERR_clear_error();
    if (status_is_ok(s)) {
        *out = c;
    } else {
        http_certificate_free(c);
    }
    return s;
}

void http_certificate_free(struct http_certificate *c)
{
    if (c != nullptr) {
        SSL_CTX_free(c->context); /* Each connection has a reference of its own. */
        mem_free(c);
    }
}

/* To OpenSSL, a name that begins with a dot stands for any name below it. */
bool http_certificate_covers(const struct http_certificate *c, const char *host)
{
    const unsigned flags = X509_CHECK_FLAG_NEVER_CHECK_SUBJECT |
                           X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS |
                           (host[0] == '*' ? X509_CHECK_FLAG_NO_WILDCARDS : 0);
    return host[0] != '.' && host[0] != '\0' &&
           X509_check_host(SSL_CTX_get0_certificate(c->context), host, 0, flags, nullptr) == 1;
}

size_t http_certificate_names(const struct http_certificate *c,
                              char (*out)[HTTP_CERTIFICATE_NAME_BYTES], size_t max)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(SSL_CTX_get0_certificate(c->context),
                                            NID_subject_alt_name, nullptr, nullptr);
    size_t count = 0;
    for (int i = 0; i < sk_GENERAL_NAME_num(names) && count < max; i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        const int size = name->type == GEN_DNS ? ASN1_STRING_length(name->d.dNSName) : 0;
        const uint8_t *text = size > 0 ? ASN1_STRING_get0_data(name->d.dNSName) : nullptr;
        if (text != nullptr && size < HTTP_CERTIFICATE_NAME_BYTES && text[0] != '*') {
            for (int k = 0; k < size; k++) {
                out[count][k] = (char)tolower(text[k]);
            }
            out[count++][size] = '\0';
        }
    }
    GENERAL_NAMES_free(names);
    return count;
}

int64_t http_certificate_expiry_s(const struct http_certificate *c)
{
    struct tm end;
    return ASN1_TIME_to_tm(X509_get0_notAfter(SSL_CTX_get0_certificate(c->context)), &end) == 1
               ? (int64_t)timegm(&end)
               : 0;
}
