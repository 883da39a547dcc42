/* Requests to the identity provider: discovery, the code exchange, its keys and UserInfo. Nothing
 * is cached, so a rotated or withdrawn key counts at the next login.
 *
 * Thread: any but a daemon's loop; each function blocks for up to IDP_REQUEST_S per request. */
#ifndef SCHEDULER_SSO_IDP_H
#define SCHEDULER_SSO_IDP_H

#include "scheduler/sso/id_token.h"

#include <stdatomic.h>

enum {
    IDP_REQUEST_S = 10,
    IDP_ANSWER_BYTES_MAX = ID_TOKEN_KEYS_BYTES_MAX,
    IDP_URL_BYTES_MAX = 2048
};

struct idp {
    const struct sso_options *options;
    const atomic_bool *cancelled; /* aborts a request when it is set */
    bool to_dashboard;            /* the redirect URI is that of the option url */
};

/* What the CLI got from the browser, and what proves that it began this login. */
struct idp_code {
    const char *code, *verifier, *nonce;
};

/* Writes the authorization URL with a NUL. The CLI appends state, nonce and code_challenge.
 * UNAVAILABLE: the provider is unreachable or gives no usable answer. NOMEM. */
struct status idp_authorization_url(const struct idp *p, struct buffer *out, struct errmsg *msg);
/* Exchanges the code for an ID token, and verifies the token as id_token_verify does. The same
 * errors, and DENIED. */
struct status idp_redeem(const struct idp *p, const struct idp_code *code, struct id_token *out,
                         struct errmsg *msg);

#endif
