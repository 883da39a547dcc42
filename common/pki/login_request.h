/* The secrets of one login by the authorization code flow with PKCE, and the provider's URL for it.
 * The CLI and skep-web both begin logins.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_PKI_LOGIN_REQUEST_H
#define COMMON_PKI_LOGIN_REQUEST_H

#include "common/status.h"

enum { LOGIN_HEX_DIGITS = 64, LOGIN_HEX_BYTES = LOGIN_HEX_DIGITS + 1, LOGIN_URL_BYTES = 8 << 10 };

struct login_request {
    char state[LOGIN_HEX_BYTES], verifier[LOGIN_HEX_BYTES];
    char url[LOGIN_URL_BYTES];
};

/* base: the URL as the leader gives it. The nonce is the digest of csr, or for NULL that of the
 * verifier. IO, LIMIT. */
struct status login_request_make(const char *base, const char *csr, struct login_request *out,
                                 struct errmsg *msg);

/* 256 random bits. IO. */
struct status login_secret_draw(char out[LOGIN_HEX_BYTES], struct errmsg *msg);
/* The SHA-256 of the text. */
void login_digest(const char *text, char out[LOGIN_HEX_BYTES]);
/* Whether the text begins with LOGIN_HEX_DIGITS digits, and no more. */
bool login_is_hex(const char *text);

#endif
