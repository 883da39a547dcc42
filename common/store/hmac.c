#include "common/store/hmac.h"

#include "common/mem.h"

#include <openssl/crypto.h>
#include <openssl/hmac.h>
#include <string.h>

struct digest hmac_of(const char *key, const char *text)
{
    struct digest d;
    (void)mem_must(HMAC(EVP_sha256(), key, (int)strlen(key), (const uint8_t *)text, strlen(text),
                        d.v, nullptr));
    return d;
}

bool hmac_equal(const uint8_t *a, const uint8_t *b, size_t size)
{
    return CRYPTO_memcmp(a, b, size) == 0;
}
