#include "common/pki/browser_key.h"

#include "common/hex.h"
#include "common/pki/pki.h"

#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <string.h>

struct status browser_key_read(const char *token_file, const char *host, struct browser_key *out,
                               struct errmsg *msg)
{
    char *text = nullptr;
    uint8_t mac[EVP_MAX_MD_SIZE];
    TRY(pki_read(token_file, true, &text, msg));
    const char *token = token_form_find(text);
    const bool made =
        token != nullptr && HMAC(EVP_sha256(), token, BROWSER_TOKEN_BYTES, (const uint8_t *)host,
                                 strlen(host), mac, nullptr) != nullptr;
    if (made) {
        hex_format(bytes_of(mac, BROWSER_KEY_DIGITS / 2), out->key);
        memcpy(out->token, token, BROWSER_TOKEN_BYTES);
        out->token[BROWSER_TOKEN_BYTES] = '\0';
    }
    pki_key_free(text);
    return made ? status_ok() : status_fail(msg, STATUS_INVALID, "%s has no token", token_file);
}
