/* The API token that stands behind an invitation. It is derived from the invitation's secret and
 * from the lifetime of the login, so the leader stores only a token that expires soon. Whoever
 * shows both values proves that the token is an invitation, and which lifetime its creator chose.
 * clients/python/skep/_cli/invitation.py derives it in the same way.
 *
 * Thread: any; no state. */
#ifndef PROTO_INVITATION_TOKEN_H
#define PROTO_INVITATION_TOKEN_H

#include "common/pki/token_form.h"
#include "common/store/digest.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <stdio.h>

/* hash is the token's SHA-256. NOMEM. */
static inline struct status invitation_token(const struct digest *secret, uint64_t for_ms,
                                             char token[TOKEN_STRING_BYTES], struct digest *hash)
{
    char label[sizeof "skep-invitation:18446744073709551615:"];
    const int size = snprintf(label, sizeof label, "skep-invitation:%" PRIu64 ":", for_ms);
    const struct bytes parts[] = {bytes_of(label, (size_t)size),
                                  bytes_of(secret->v, sizeof secret->v)};
    TRY(digest_of(parts, countof(parts), hash));
    memcpy(token, TOKEN_PREFIX, sizeof TOKEN_PREFIX);
    digest_format(hash, token + strlen(TOKEN_PREFIX));
    const struct bytes text = bytes_of(token, TOKEN_STRING_BYTES - 1);
    return digest_of(&text, 1, hash);
}

#endif
