/* Signs ID tokens with a fresh key, for the test and the fuzz target of their decoder. */
#ifndef TESTS_LIB_ID_TOKEN_SIGNER_H
#define TESTS_LIB_ID_TOKEN_SIGNER_H

#include "common/buffer.h"
#include "common/check.h"

#include <cjose/cjose.h>
#include <string.h>

/* Appends a key set with the key's public part. */
static inline void signer_keys(const cjose_jwk_t *key, struct buffer *out)
{
    char *text = cjose_jwk_to_json(key, false, nullptr);
    CHECK(text != nullptr && status_is_ok(buffer_printf(out, "{\"keys\":[%s]}", text)));
    cjose_get_dealloc()(text);
}

/* Appends a token. The header names the key if the key has an ID. */
static inline void signer_sign(const cjose_jwk_t *key, const char *alg, struct bytes claims,
                               struct buffer *out)
{
    cjose_header_t *header = cjose_header_new(nullptr);
    const char *id = cjose_jwk_get_kid(key, nullptr), *text = nullptr;
    CHECK(cjose_header_set(header, "alg", alg, nullptr));
    CHECK(id == nullptr || cjose_header_set(header, "kid", id, nullptr));
    cjose_jws_t *jws = cjose_jws_sign(key, header, claims.data, claims.size, nullptr);
    CHECK(jws != nullptr && cjose_jws_export(jws, &text, nullptr));
    CHECK(status_is_ok(buffer_append(out, text, strlen(text))));
    cjose_jws_release(jws);
    cjose_header_release(header);
}

#endif
