#include "common/seal/payload_name.h"

#include "common/check.h"

#include <openssl/err.h>
#include <openssl/evp.h>
#include <string.h>

void payload_names_init(struct payload_names *n, struct keyring *ring)
{
    *n = (struct payload_names){.ring = ring};
    CHECK(pthread_mutex_init(&n->lock, nullptr) == 0);
}

void payload_names_close(struct payload_names *n)
{
    if (n->ring != nullptr) {
        seal_key_wipe(&n->key);
        (void)pthread_mutex_destroy(&n->lock);
        *n = (struct payload_names){.ring = nullptr};
    }
}

static struct status key_learn(struct payload_names *n)
{
    AUTO_SEAL_KEY struct seal_key data_key;
    struct status s = keyring_find(n->ring, KEYRING_FIRST, &data_key);
    if (!status_is_ok(s)) {
        return status_of(s.code == STATUS_NOT_FOUND ? STATUS_UNAVAILABLE : s.code);
    }
    TRY(seal_derive(&data_key, "payload names", bytes_of(nullptr, 0), &n->key));
    n->known = true;
    return status_ok();
}

static struct status key_of(struct payload_names *n, struct seal_key *out)
{
    CHECK(pthread_mutex_lock(&n->lock) == 0);
    struct status s = n->known ? status_ok() : key_learn(n);
    if (status_is_ok(s)) {
        *out = n->key;
    }
    CHECK(pthread_mutex_unlock(&n->lock) == 0);
    return s;
}

/* AES key wrap (RFC 3394): deterministic, and it knows its own texts. */
static struct status wrap(struct payload_names *n, bool make, struct bytes from, uint8_t *out,
                          int size)
{
    AUTO_SEAL_KEY struct seal_key key;
    TRY(key_of(n, &key));
    EVP_CIPHER_CTX *ctx = EVP_CIPHER_CTX_new();
    if (ctx == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    EVP_CIPHER_CTX_set_flags(ctx, EVP_CIPHER_CTX_FLAG_WRAP_ALLOW);
    uint8_t text[PAYLOAD_NAME_BYTES + 8];
    int written = 0;
    bool begun = EVP_CipherInit_ex(ctx, EVP_aes_256_wrap(), nullptr, key.v, nullptr, make) == 1;
    bool done = begun && EVP_CipherUpdate(ctx, text, &written, from.data, (int)from.size) == 1 &&
                written == size;
    EVP_CIPHER_CTX_free(ctx);
    ERR_clear_error();
    if (done) {
        memcpy(out, text, (size_t)size);
    }
    return status_of(done ? STATUS_OK : begun && !make ? STATUS_CORRUPT : STATUS_NOMEM);
}

struct status payload_name_make(struct payload_names *n, const struct digest *digest,
                                uint8_t out[PAYLOAD_NAME_BYTES])
{
    return wrap(n, true, bytes_of(digest->v, sizeof digest->v), out, PAYLOAD_NAME_BYTES);
}

struct status payload_name_open(struct payload_names *n, const uint8_t name[PAYLOAD_NAME_BYTES],
                                struct digest *out)
{
    return wrap(n, false, bytes_of(name, PAYLOAD_NAME_BYTES), out->v, DIGEST_BYTES);
}
