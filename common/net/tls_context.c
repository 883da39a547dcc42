#include "common/net/tls_context.h"

#include "common/check.h"
#include "common/hex.h"
#include "common/mem.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

enum {
    CERTIFICATES_MAX = 16,           /* in one PEM text of ours */
    PEER_CHAIN_BYTES_MAX = 16 << 10, /* of a peer that is not trusted yet */
    PEER_CHAIN_DEPTH_MAX = 4,
    DATE_BYTES = 32,
};

static const char scheme[] = "skep://";

/* The earliest error of the queue as text; the queue is empty afterwards. */
static const char *error_text(void)
{
    const char *text = ERR_reason_error_string(ERR_get_error());
    ERR_clear_error();
    return text != nullptr ? text : "unknown error";
}

static int64_t asn1_seconds(const ASN1_TIME *t)
{
    struct tm parts = {};
    if (t == nullptr || ASN1_TIME_to_tm(t, &parts) != 1) {
        return 0;
    }
    return (int64_t)timegm(&parts);
}

static void date_format(const ASN1_TIME *t, char out[DATE_BYTES])
{
    time_t seconds = (time_t)asn1_seconds(t);
    struct tm parts = {};
    if (gmtime_r(&seconds, &parts) == nullptr ||
        strftime(out, DATE_BYTES, "%Y-%m-%d %H:%M:%S UTC", &parts) == 0) {
        (void)snprintf(out, DATE_BYTES, "an unknown time");
    }
}

static struct status serial_read(X509 *certificate, char out[SERIAL_STRING_BYTES],
                                 struct errmsg *msg)
{
    const ASN1_INTEGER *serial = X509_get0_serialNumber(certificate);
    size_t size = (size_t)ASN1_STRING_length(serial);
    if (size > (SERIAL_STRING_BYTES - 1) / 2) {
        return status_fail(msg, STATUS_INVALID, "serial number of %zu bytes", size);
    }
    hex_format(bytes_of(ASN1_STRING_get0_data(serial), size), out);
    return status_ok();
}

/* The one skep:// URI among the names; NULL when there is none or more than one. */
static const ASN1_STRING *uri_find(const GENERAL_NAMES *names)
{
    const ASN1_STRING *found = nullptr;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (name->type != GEN_URI) {
            continue;
        }
        const ASN1_STRING *uri = name->d.uniformResourceIdentifier;
        size_t size = (size_t)ASN1_STRING_length(uri);
        if (size < sizeof scheme - 1 ||
            memcmp(ASN1_STRING_get0_data(uri), scheme, sizeof scheme - 1) != 0) {
            continue;
        }
        if (found != nullptr) {
            return nullptr;
        }
        found = uri;
    }
    return found;
}

struct status tls_identity_read(X509 *certificate, struct identity *out, struct errmsg *msg)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr);
    const ASN1_STRING *uri = names == nullptr ? nullptr : uri_find(names);
    struct identity id = {};
    struct status s;
    if (uri == nullptr) {
        s = status_fail(msg, STATUS_INVALID,
                        "the certificate does not carry exactly one skep:// identity");
    } else {
        s = identity_parse((const char *)ASN1_STRING_get0_data(uri),
                           (size_t)ASN1_STRING_length(uri), &id, msg);
    }
    GENERAL_NAMES_free(names);
    ERR_clear_error();
    TRY(s);
    TRY(serial_read(certificate, id.serial, msg));
    id.not_after_s = asn1_seconds(X509_get0_notAfter(certificate));
    id.not_before_s = asn1_seconds(X509_get0_notBefore(certificate));
    *out = id;
    return status_ok();
}

/* --- the policy --- */

__attribute__((format(printf, 3, 4))) static void refuse(struct tls_check *check, enum refusal kind,
                                                         const char *format, ...)
{
    if (check->refusal != REFUSAL_NONE) {
        return;
    }
    check->refusal = kind;
    va_list args;
    va_start(args, format);
    (void)vsnprintf(check->reason, sizeof check->reason, format, args);
    va_end(args);
}

static bool expect_met(const struct identity *expect, const struct identity *peer)
{
    bool role_ok = expect->role == ROLE_NONE || expect->role == peer->role;
    bool name_ok = expect->name.text[0] == '\0' || strcmp(expect->name.text, peer->name.text) == 0;
    return role_ok && name_ok;
}

/* The chain is good: is it somebody we want? Answers the OpenSSL code that gives the alert. */
static int policy_judge(struct tls_check *check, X509 *certificate)
{
    struct errmsg msg = {};
    struct identity peer;
    if (!status_is_ok(tls_identity_read(certificate, &peer, &msg))) {
        refuse(check, REFUSAL_IDENTITY, "%s", msg.text);
        return X509_V_ERR_APPLICATION_VERIFICATION;
    }
    char uri[IDENTITY_URI_BYTES];
    identity_format(&peer, uri);
    if (check->cluster.text[0] != '\0' && strcmp(peer.cluster.text, check->cluster.text) != 0) {
        refuse(check, REFUSAL_IDENTITY, "%s is not a member of cluster %s", uri,
               check->cluster.text);
        return X509_V_ERR_APPLICATION_VERIFICATION;
    }
    if (!expect_met(&check->expect, &peer)) {
        bool named = check->expect.name.text[0] != '\0';
        refuse(check, REFUSAL_IDENTITY, "%s answered where %s%s%s was expected", uri,
               check->expect.role == ROLE_NONE ? "a member" : role_name(check->expect.role),
               named ? " " : "", check->expect.name.text);
        return X509_V_ERR_APPLICATION_VERIFICATION;
    }
    if (check->allow != nullptr && !check->allow(check->data, &peer)) {
        refuse(check, REFUSAL_REVOKED, "certificate %s of %s is revoked", peer.serial, uri);
        return X509_V_ERR_CERT_REVOKED;
    }
    check->peer = peer;
    return X509_V_OK;
}

/* The chain is bad: says so in words of ours. */
static void chain_explain(struct tls_check *check, X509_STORE_CTX *ctx)
{
    int error = X509_STORE_CTX_get_error(ctx);
    X509 *at = X509_STORE_CTX_get_current_cert(ctx);
    X509 *leaf = X509_STORE_CTX_get0_cert(ctx);
    char who[IDENTITY_URI_BYTES] = "the peer";
    char date[DATE_BYTES];
    struct identity id;
    if (leaf != nullptr && status_is_ok(tls_identity_read(leaf, &id, nullptr))) {
        identity_format(&id, who);
    }
    const char *of = at == leaf ? "certificate" : "a CA certificate";
    switch (error) {
    case X509_V_ERR_CERT_HAS_EXPIRED:
        date_format(X509_get0_notAfter(at), date);
        refuse(check, REFUSAL_EXPIRED, "%s of %s expired on %s", of, who, date);
        return;
    case X509_V_ERR_CERT_NOT_YET_VALID:
        date_format(X509_get0_notBefore(at), date);
        refuse(check, REFUSAL_EXPIRED,
               "%s of %s is not valid before %s: is the clock of this machine right?", of, who,
               date);
        return;
    default:
        refuse(check, REFUSAL_UNTRUSTED,
               "certificate of %s is not from the CA of cluster %s (%s): not a member", who,
               check->cluster.text, X509_verify_cert_error_string(error));
    }
}

/* OpenSSL's verification and then ours. In the handshake of one connection. */
static int on_verify(X509_STORE_CTX *ctx, void *)
{
    SSL *ssl = X509_STORE_CTX_get_ex_data(ctx, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct tls_check *check = ssl == nullptr ? nullptr : SSL_get_app_data(ssl);
    CHECK(check != nullptr);
    if (X509_verify_cert(ctx) != 1) {
        if (X509_STORE_CTX_get_error(ctx) == X509_V_OK) {
            X509_STORE_CTX_set_error(ctx, X509_V_ERR_UNSPECIFIED);
        }
        chain_explain(check, ctx);
        if (X509_STORE_CTX_get_error(ctx) == X509_V_ERR_CERT_NOT_YET_VALID) {
            /* OpenSSL has "bad certificate" for it; this alert speaks of dates. */
            X509_STORE_CTX_set_error(ctx, X509_V_ERR_CERT_HAS_EXPIRED);
        }
        return 0;
    }
    int error = policy_judge(check, X509_STORE_CTX_get0_cert(ctx));
    X509_STORE_CTX_set_error(ctx, error);
    return error == X509_V_OK;
}

void tls_check_bind(struct tls_check *check, SSL *ssl)
{
    SSL_set_app_data(ssl, check);
}

struct alert_row {
    int alert;
    const char *reason;
};

static const struct alert_row alerts[] = {
    {SSL_AD_HANDSHAKE_FAILURE, "peer refused our certificate: not who it expected"},
    {SSL_AD_BAD_CERTIFICATE, "peer refused our certificate: bad"},
    {SSL_AD_UNSUPPORTED_CERTIFICATE, "peer refused our certificate: not for this use"},
    {SSL_AD_CERTIFICATE_REVOKED, REFUSED_AS_REVOKED
     " (removed from the cluster, or replaced by a later join "
     "of the same name); to come back, join again with a token from 'skep ca token'"},
    {SSL_AD_CERTIFICATE_UNKNOWN, "peer refused our certificate"},
    {SSL_AD_UNKNOWN_CA, "peer refused our certificate: not from its cluster's CA"},
    {SSL_AD_DECRYPT_ERROR, "peer refused our certificate: signature does not match"},
    {SSL_AD_ACCESS_DENIED, "peer refused our certificate: access denied"},
    {TLS13_AD_CERTIFICATE_REQUIRED, REFUSED_AS_GUEST " and received none"},
};

/* By the peer's clock our certificate has expired or is not valid yet. What does our clock say? */
static void dates_explain(struct tls_check *check, X509 *own)
{
    char from[DATE_BYTES], until[DATE_BYTES];
    if (own == nullptr) {
        refuse(check, REFUSAL_BY_PEER, "peer refused our certificate: expired or not valid yet");
        return;
    }
    date_format(X509_get0_notBefore(own), from);
    date_format(X509_get0_notAfter(own), until);
    if (X509_cmp_current_time(X509_get0_notAfter(own)) < 0) {
        refuse(check, REFUSAL_BY_PEER,
               "peer refused our certificate: expired on %s; join again with a token from "
               "'skep ca token'",
               until);
    } else if (X509_cmp_current_time(X509_get0_notBefore(own)) > 0) {
        refuse(check, REFUSAL_BY_PEER,
               "peer refused our certificate: not valid before %s (the clock was ahead where it "
               "was issued); join again with a token from 'skep ca token'",
               from);
    } else {
        refuse(check, REFUSAL_BY_PEER,
               "peer refused our certificate: expired or not valid yet by its clock, though it is "
               "valid from %s until %s: set the clock that is wrong, the peer's or ours",
               from, until);
    }
}

static void alert_explain(struct tls_check *check, int alert, X509 *own)
{
    if (alert == SSL_AD_CERTIFICATE_EXPIRED) {
        dates_explain(check, own);
        return;
    }
    for (size_t i = 0; i < countof(alerts); i++) {
        if (alerts[i].alert == alert) {
            refuse(check, REFUSAL_BY_PEER, "%s", alerts[i].reason);
            return;
        }
    }
    if (alert == SSL_AD_PROTOCOL_VERSION) {
        refuse(check, REFUSAL_PROTOCOL, "peer does not speak TLS 1.3");
        return;
    }
    refuse(check, REFUSAL_PROTOCOL, "peer ended TLS with alert %d (%s)", alert,
           SSL_alert_desc_string_long(alert));
}

void tls_check_refuse(struct tls_check *check, enum refusal kind, const char *reason)
{
    refuse(check, kind, "%s", reason);
}

void tls_check_explain(struct tls_check *check, const SSL *ssl)
{
    unsigned long error = ERR_get_error();
    int reason = ERR_GET_REASON(error);
    if (ERR_GET_LIB(error) == ERR_LIB_SSL && reason >= SSL_AD_REASON_OFFSET) {
        alert_explain(check, reason - SSL_AD_REASON_OFFSET, SSL_get_certificate(ssl));
    } else if (ERR_GET_LIB(error) == ERR_LIB_SSL &&
               reason == SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE) {
        refuse(check, REFUSAL_NO_CERTIFICATE, "peer presented no certificate");
    } else if (ERR_GET_LIB(error) == ERR_LIB_SSL && reason == SSL_R_UNSUPPORTED_PROTOCOL) {
        refuse(check, REFUSAL_PROTOCOL, "peer does not speak TLS 1.3");
    } else {
        const char *text = ERR_reason_error_string(error);
        refuse(check, REFUSAL_PROTOCOL, "peer does not speak TLS 1.3 correctly (%s)",
               text != nullptr ? text : "no detail");
    }
    ERR_clear_error();
}

/* --- the context --- */

static BIO *text_bio(const char *pem)
{
    return pem == nullptr ? nullptr : BIO_new_mem_buf(pem, -1);
}

/* A key with a passphrase is refused instead of asking on the terminal. */
static int no_passphrase(char *, int, int, void *)
{
    return -1;
}

static struct status anchors_load(SSL_CTX *ctx, const char *pem, struct errmsg *msg)
{
    BIO *bio = text_bio(pem);
    int count = 0;
    X509_STORE *store = SSL_CTX_get_cert_store(ctx);
    X509 *certificate = nullptr;
    while (bio != nullptr && count < CERTIFICATES_MAX &&
           (certificate = PEM_read_bio_X509(bio, nullptr, no_passphrase, nullptr)) != nullptr) {
        count += X509_STORE_add_cert(store, certificate) == 1;
        X509_free(certificate);
    }
    BIO_free(bio);
    ERR_clear_error();
    if (count == 0) {
        return status_fail(msg, STATUS_INVALID, "the CA text holds no certificate");
    }
    return status_ok();
}

static struct status certificate_load(SSL_CTX *ctx, const char *pem, struct identity *own,
                                      struct errmsg *msg)
{
    BIO *bio = text_bio(pem);
    X509 *leaf = bio == nullptr ? nullptr : PEM_read_bio_X509(bio, nullptr, no_passphrase, nullptr);
    struct status s = status_ok();
    if (leaf == nullptr || SSL_CTX_use_certificate(ctx, leaf) != 1) {
        s = status_fail(msg, STATUS_INVALID, "our certificate cannot be used: %s", error_text());
    } else {
        s = status_prefix(msg, tls_identity_read(leaf, own, msg), "our certificate");
    }
    X509 *next = nullptr;
    for (int i = 0; status_is_ok(s) && i < CERTIFICATES_MAX &&
                    (next = PEM_read_bio_X509(bio, nullptr, no_passphrase, nullptr)) != nullptr;
         i++) {
        if (SSL_CTX_add0_chain_cert(ctx, next) != 1) {
            X509_free(next);
            s = status_fail(msg, STATUS_INVALID, "our certificate's chain cannot be used: %s",
                            error_text());
        }
    }
    X509_free(leaf);
    BIO_free(bio);
    ERR_clear_error();
    return s;
}

static struct status key_load(SSL_CTX *ctx, const char *pem, struct errmsg *msg)
{
    BIO *bio = text_bio(pem);
    EVP_PKEY *key =
        bio == nullptr ? nullptr : PEM_read_bio_PrivateKey(bio, nullptr, no_passphrase, nullptr);
    BIO_free(bio);
    struct status s = status_ok();
    if (key == nullptr) {
        s = status_fail(msg, STATUS_INVALID, "our key cannot be read: %s", error_text());
    } else if (SSL_CTX_use_PrivateKey(ctx, key) != 1 || SSL_CTX_check_private_key(ctx) != 1) {
        s = status_fail(msg, STATUS_INVALID, "our key does not belong to our certificate");
    }
    EVP_PKEY_free(key);
    ERR_clear_error();
    return s;
}

static struct status settings_apply(SSL_CTX *ctx, struct errmsg *msg)
{
    SSL_CTX_set_options(ctx, SSL_OP_NO_TICKET | SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION);
    /* Peers have the CA: sending it along would cost a search and a signature's check each time. */
    SSL_CTX_set_mode(ctx, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                              SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
    (void)SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_max_cert_list(ctx, PEER_CHAIN_BYTES_MAX);
    SSL_CTX_set_verify_depth(ctx, PEER_CHAIN_DEPTH_MAX);
    SSL_CTX_set_verify(ctx, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nullptr);
    SSL_CTX_set_cert_verify_callback(ctx, on_verify, nullptr);
    bool ok = SSL_CTX_set_min_proto_version(ctx, TLS1_3_VERSION) == 1 &&
              SSL_CTX_set_max_proto_version(ctx, TLS1_3_VERSION) == 1 &&
              SSL_CTX_set_num_tickets(ctx, 0) == 1 &&
              SSL_CTX_set1_groups_list(ctx, "X25519:P-256") == 1 &&
              SSL_CTX_set_ciphersuites(ctx, "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:"
                                            "TLS_CHACHA20_POLY1305_SHA256") == 1;
    if (!ok) {
        return status_fail(msg, STATUS_INTERNAL, "OpenSSL refuses TLS 1.3: %s", error_text());
    }
    return status_ok();
}

struct status tls_context_new(const struct tls_identity *texts, SSL_CTX **out, struct identity *own,
                              struct errmsg *msg)
{
    ERR_clear_error();
    SSL_CTX *ctx = SSL_CTX_new(TLS_method());
    if (ctx == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "OpenSSL: %s", error_text());
    }
    struct status s = settings_apply(ctx, msg);
    if (status_is_ok(s)) {
        s = anchors_load(ctx, texts->ca_pem, msg);
    }
    if (status_is_ok(s) && !texts->guest) {
        s = certificate_load(ctx, texts->cert_pem, own, msg);
    }
    if (status_is_ok(s) && !texts->guest) {
        s = key_load(ctx, texts->key_pem, msg);
    }
    if (!status_is_ok(s)) {
        SSL_CTX_free(ctx);
        return s;
    }
    *out = ctx;
    return status_ok();
}
