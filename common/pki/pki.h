/* The cluster's certificate authority: keys, certificates, requests and join tokens. P-256 keys,
 * X.509 v3, the identity in one URI subject alternative name. Only OpenSSL does cryptography here.
 *
 * A join token carries a short-lived certificate of role join (so that even a first connection is
 * mutually authenticated), its key, the CA and the addresses of the schedulers:
 * skep-join-v1.BASE64URL. It is a secret. The replicated token list makes it single use.
 *
 * Thread: any; no shared state; pki_read and pki_write block on the disk. Times are Unix seconds.
 * PEM results are heap texts, written only on success: the caller frees certificates and requests
 * with mem_free, private keys and tokens with pki_key_free, which wipes them. Input texts are
 * untrusted; only files we are given by path may be refused by their mode. */
#ifndef COMMON_PKI_PKI_H
#define COMMON_PKI_PKI_H

#include "common/buffer.h"
#include "common/pki/identity.h"
#include "common/status.h"

enum {
    PKI_PEM_BYTES_MAX = 16 << 10,
    PKI_TOKEN_BYTES_MAX = 16 << 10,
    PKI_ADDRESSES_MAX = 16,
    PKI_ADDRESS_BYTES_MAX = 255,
    /* Certificates are valid from this long before they are signed, for peers whose clock is
       behind. */
    PKI_BACKDATE_S = 300,
    PKI_VALID_S = 45 * 24 * 3600, /* of the certificates that schedulers sign */
    /* The lifetime of some certificates from before cluster version 20. A shorter lifetime is an
     * operator's choice. */
    PKI_WEEK_S = 7 * 24 * 3600,
};
constexpr int64_t PKI_VALID_S_MAX = INT64_C(100) * 366 * 86400;

/* Makes a CA for the cluster, valid for valid_s from now_s. INVALID (times out of range), NOMEM. */
struct status pki_ca_create(const struct name *cluster, int64_t now_s, int64_t valid_s,
                            char **cert_pem, char **key_pem, struct errmsg *msg);

/* Can the first CA of ca_cert_pem sign with that key now? INVALID (unreadable, not a CA's, the key
 * of another), DENIED (the CA has expired), NOMEM. */
struct status pki_ca_check(const char *ca_cert_pem, const char *ca_key_pem, int64_t now_s,
                           struct errmsg *msg);

/* A fresh P-256 key and a request for it. The request carries no name: the signer decides who it is
 * for. NOMEM. */
struct status pki_request_create(char **csr_pem, char **key_pem, struct errmsg *msg);

/* Signs the request for id (cluster, role, name): the request's own signature is checked, its names
 * are ignored. Extended key usage: scheduler, agent and web both, user and join client only.
 * One of role web also names its name, and loopback, as hosts; no other passes for a host. Serial:
 * 126 random bits. The certificate ends with the CA at the latest. INVALID (not a request, not
 * P-256, no identity, times out of range), DENIED (not signed by its own key; the CA has expired),
 * NOMEM. */
struct status pki_sign(const char *ca_cert_pem, const char *ca_key_pem, const char *csr_pem,
                       const struct identity *id, int64_t now_s, int64_t valid_s, char **cert_pem,
                       struct errmsg *msg);

/* Signs the request for the holder of a certificate, whose identity is `old`: the new one lives as
 * long as the old one was to, at most valid_s, and is revoked with the old one's serial. Whether
 * the old one may still be renewed is the caller's question. As pki_sign. */
struct status pki_renew(const char *ca_cert_pem, const char *ca_key_pem, const char *csr_pem,
                        const struct identity *old, int64_t now_s, int64_t valid_s, char **cert_pem,
                        struct errmsg *msg);

/* Draws a serial of a new family. Who signs a first certificate by pki_renew for an identity that
 * has this serial, and no end, knows its family beforehand. INTERNAL. */
struct status pki_serial_draw(char out[SERIAL_STRING_BYTES], struct errmsg *msg);

/* What the first certificate of the text says, whoever signed it. INVALID, NOMEM. */
struct status pki_identity_of(const char *cert_pem, struct identity *out, struct errmsg *msg);

/* Is a certificate to be renewed? When two thirds of its life are over, and when it starts in the
 * future: the clock was ahead when it was signed, and nobody accepts it now. */
bool pki_due(int64_t not_before_s, int64_t not_after_s, int64_t now_s);
/* Is a certificate of between a week and PKI_VALID_S due for its daily renewal? That is at an age
 * of 12 to 24 hours, by its serial, so that machines that started together do not ask together. */
bool pki_due_daily(const struct identity *id, int64_t now_s);

/* Does the key belong to the certificate, and does a CA of ca_pem vouch for it now? For start-up,
 * where the message tells people the cure. INVALID (unreadable, or key and certificate do not
 * match), DENIED (expired, not yet valid, of another CA), NOMEM. */
struct status pki_check(const char *ca_pem, const char *cert_pem, const char *key_pem,
                        int64_t now_s, struct errmsg *msg);

struct pki_token {
    char id[SERIAL_STRING_BYTES]; /* the join certificate's serial */
    char *ca_pem;
    char *cert_pem;
    char *key_pem;
    char addresses[PKI_ADDRESSES_MAX][PKI_ADDRESS_BYTES_MAX + 1];
    size_t addresses_count;
};

/* Makes a token's text (freed with pki_key_free) and its id; addresses are HOST:PORT, at least one.
 * What the joiner will become is kept by the replicated token list under the id, not in the text.
 * ca_cert_pem may hold further CAs after the one that signs; the joiner will trust them all.
 * INVALID, LIMIT, DENIED (the CA has expired), NOMEM. */
struct status pki_token_create(const char *ca_cert_pem, const char *ca_key_pem,
                               const struct name *cluster, const char *const *addresses,
                               size_t addresses_count, int64_t now_s, int64_t valid_s, char **text,
                               char id[SERIAL_STRING_BYTES], struct errmsg *msg);

/* Makes the text of a parsed token again, with the addresses that it has now. Errors as above. */
struct status pki_token_format(const struct pki_token *t, char **text, struct errmsg *msg);

/* Bounded decoder of outside input: size bytes, white space and line ends anywhere are skipped.
 * Behind a byte-order mark the text may be UTF-16. Says nothing about expiry: pki_check does.
 * INVALID (not a token), CORRUPT (cut short or changed on the way), UNSUPPORTED (of another
 * version), LIMIT, NOMEM. */
struct status pki_token_parse(const char *text, size_t size, struct pki_token *out,
                              struct errmsg *msg);
/* Wipes and frees what is inside. Safe on zeroed memory and twice. */
void pki_token_close(struct pki_token *t);

/* Wipes and frees a secret text; NULL is fine. */
void pki_key_free(char *key_pem);

/* Reads a PEM file of at most PKI_PEM_BYTES_MAX; a private key file that group or others may read
 * is refused (DENIED). Also NOT_FOUND, INVALID (not a file, not a text), LIMIT, IO, NOMEM. */
struct status pki_read(const char *path, bool secret, char **pem, struct errmsg *msg);

/* Writes atomically (temporary file beside it, fsync, rename), mode 0600 when secret, 0644
 * otherwise. LIMIT, DENIED, NOT_FOUND (no such folder), IO. */
struct status pki_write(const char *path, bool secret, const char *pem, struct errmsg *msg);
/* A certificate and its private key, each in a file of its own. */
struct pki_pair {
    const char *cert_path, *key_path; /* borrowed */
    char *cert_pem, *key_pem;
};

/* Reads both and checks them as pki_check does; finishes a pki_pair_write that was cut short. What
 * those two answer. */
struct status pki_pair_read(struct pki_pair *p, const char *ca_pem, int64_t now_s,
                            struct errmsg *msg);
/* Whether pki_pair_write has left a file behind. */
bool pki_pair_is_cut_short(const struct pki_pair *p);
/* After a failure s with the three files of an identity: INVALID and a message with its path when
 * one of them does not hold what it should, or cert and key are swapped. Else s, and msg stays. */
struct status pki_files_blame(struct status s, const char *ca_path, const struct pki_pair *p,
                              struct errmsg *msg);
/* Replaces both files: writes KEY.new, then CERT, then moves KEY.new to KEY. Whenever that is cut
 * short, one pair on the disk fits. As pki_write. */
struct status pki_pair_write(const struct pki_pair *p, struct errmsg *msg);
/* The same with the CAs that vouch for the pair, which may be others than before: wherever it is
 * cut short, one pair and the CAs on the disk fit. */
struct status pki_identity_write(const struct pki_pair *p, const char *ca_path, const char *ca_pem,
                                 struct errmsg *msg);
/* Frees the texts. Safe on zeroed memory and twice. */
void pki_pair_close(struct pki_pair *p);

#endif
