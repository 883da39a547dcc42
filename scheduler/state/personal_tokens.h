/* Personal tokens: short-lived bearer tokens that stand for a person at skep-web. A login through
 * skep-web creates a token, and so can the holder of a certificate.
 *
 * A token belongs to the family of that login or certificate, and ends with it. The gate treats it
 * as a certificate of that family with fewer permissions. A token with a host is a browser's cookie
 * at a web function; it allows only HTTP requests, and skep-web binds its hash to the host.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_STATE_PERSONAL_TOKENS_H
#define SCHEDULER_STATE_PERSONAL_TOKENS_H

#include "common/function/web_address.h"
#include "scheduler/state/catalog.h"

/* An owner can still manage a namespace, but a token that leaks creates no certificate. */
#define RIGHTS_OF_PERSONAL_TOKENS (RIGHTS_OF_TOKENS | MAY(ACCESS_GRANT))

/* At either limit, the oldest token ends. */
enum {
    PERSONAL_TOKENS_MAX = 50000,
    PERSONAL_TOKENS_USER_MAX = 64,
    PERSONAL_TOKEN_MS_MAX = 24 * 3600 * 1000,
};

struct personal_token {
    struct digest hash;
    char user[NAME_BYTES_MAX + 1];
    char family[SERIAL_FAMILY_DIGITS + 1];
    char host[WEB_HOST_BYTES_MAX + 1];
    uint64_t time_ms, until_ms;
    UT_hash_handle hh;
};

/* NULL too if the token has expired, or its login has ended. */
const struct personal_token *personal_token_shown(const struct access *a, const struct digest *hash,
                                                  uint64_t now_ms);
/* The certificate that the token stands for. The cluster's name is left empty. */
struct identity personal_token_identity(const struct personal_token *k);

/* ---- For scheduler/state ---- */

/* Also if it has ended: a snapshot must not have two tokens with one hash. */
bool personal_token_is_stored(const struct access *a, const struct digest *hash);
/* EXISTS, INVALID. After OK, personal_token_put cannot fail. */
struct status personal_token_check(const struct access *a, const struct state_personal_token *k,
                                   struct errmsg *msg);
void personal_token_put(struct catalog *c, const struct state_personal_token *k);
struct status personal_tokens_apply(struct catalog *c, const struct command *cmd,
                                    struct errmsg *msg);
/* Ends the tokens that a revocation covers. */
void personal_tokens_revoke(struct access *a, const struct catalog_revoked *r);

void personal_tokens_close(struct access *a);
/* As the functions of access.h. */
struct status personal_tokens_export(const struct access *a, struct arena *arena,
                                     struct state *out);
struct status personal_tokens_import(struct access *a, const struct state *s, struct errmsg *msg);
uint64_t personal_tokens_digest(uint64_t h, const struct access *a);

/* False: no API token, login or personal token has that hash at that time. */
bool token_holder_find(const struct access *a, const struct digest *hash, uint64_t at_ms,
                       struct identity *out);

#endif
