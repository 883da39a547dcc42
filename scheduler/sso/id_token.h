/* The bounded decoder of OpenID Connect ID tokens and UserInfo. cjose verifies the signature; this
 * module chooses the key and checks the claims.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_SSO_ID_TOKEN_H
#define SCHEDULER_SSO_ID_TOKEN_H

#include "scheduler/state/sso.h"

enum {
    ID_TOKEN_BYTES_MAX = 128 << 10,
    ID_TOKEN_KEYS_BYTES_MAX = 512 << 10,
    ID_TOKEN_KEYS_TRIED_MAX = 16,
    ID_TOKEN_GROUPS_MAX = 2048,
    ID_TOKEN_SKEW_S = 60, /* between the provider's clock and ours */
    ID_TOKEN_AGE_S_MAX = 300,
};

struct id_token_rules {
    const struct sso_options *options;
    struct bytes keys; /* the provider's JSON Web Key Set */
    const char *nonce;
    int64_t now_s;
    /* Fetches the provider's UserInfo, which stays valid until the verification ends. It is called
     * only if the token lacks the name, the groups or the address. May be NULL. */
    struct status (*userinfo)(void *data, struct bytes *out, struct errmsg *msg);
    void *data;
};

struct id_token {
    struct name user; /* the name claim as a user name */
    char subject[SSO_TEXT_BYTES];
    char email[SSO_TEXT_BYTES];        /* empty unless the provider has verified it */
    char strength[SSO_STRENGTH_BYTES]; /* such as "acr:phr;amr:hwk,user"; "none" without claims */
    struct name *groups;               /* as sso_group_name gives them */
    size_t groups_count;
    bool groups_unknown; /* the token has no groups, and UserInfo has failed */
};

/* DENIED with the cause. out must be zeros, and be closed in any case. After a refusal, out->user
 * is set if the provider signed the token for this client. */
struct status id_token_verify(struct bytes text, const struct id_token_rules *rules,
                              struct id_token *out, struct errmsg *msg);
void id_token_close(struct id_token *t);

#endif
