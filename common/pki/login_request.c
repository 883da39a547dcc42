#include "common/pki/login_request.h"

#include "common/base64.h"
#include "common/hex.h"
#include "common/mem.h"

#include <openssl/evp.h>
#include <openssl/rand.h>
#include <stdio.h>
#include <string.h>

enum { BYTES = LOGIN_HEX_DIGITS / 2 };

static void sha256(const char *text, uint8_t out[BYTES])
{
    (void)mem_must(
        EVP_Digest(text, strlen(text), out, nullptr, EVP_sha256(), nullptr) == 1 ? out : nullptr);
}

void login_digest(const char *text, char out[LOGIN_HEX_BYTES])
{
    uint8_t digest[BYTES];
    sha256(text, digest);
    hex_format(bytes_of(digest, sizeof digest), out);
}

struct status login_secret_draw(char out[LOGIN_HEX_BYTES], struct errmsg *msg)
{
    uint8_t bytes[BYTES];
    if (RAND_priv_bytes(bytes, sizeof bytes) != 1) {
        return status_fail(msg, STATUS_IO, "cannot get random numbers");
    }
    hex_format(bytes_of(bytes, sizeof bytes), out);
    mem_wipe(bytes, sizeof bytes);
    return status_ok();
}

bool login_is_hex(const char *text)
{
    return strspn(text, "0123456789abcdef") == LOGIN_HEX_DIGITS;
}

struct status login_request_make(const char *base, const char *csr, struct login_request *out,
                                 struct errmsg *msg)
{
    uint8_t of_verifier[BYTES];
    char nonce[LOGIN_HEX_BYTES], challenge[BASE64_TEXT_BYTES(BYTES)];
    TRY(login_secret_draw(out->state, msg));
    TRY(login_secret_draw(out->verifier, msg));
    login_digest(csr != nullptr ? csr : out->verifier, nonce);
    sha256(out->verifier, of_verifier);
    (void)base64_format(bytes_of(of_verifier, BYTES), BASE64_URL, challenge);
    const int size = snprintf(out->url, sizeof out->url, "%s&state=%s&nonce=%s&code_challenge=%s",
                              base, out->state, nonce, challenge);
    return size > 0 && size < LOGIN_URL_BYTES
               ? status_ok()
               : status_fail(msg, STATUS_LIMIT, "the provider's login address is too long");
}
