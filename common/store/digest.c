#include "common/store/digest.h"

#include <openssl/evp.h>
#include <pthread.h>

static EVP_MD *fetched;
static pthread_once_t fetch_once = PTHREAD_ONCE_INIT;

static void fetch(void)
{
    fetched = EVP_MD_fetch(nullptr, "SHA256", nullptr);
}

/* With EVP_sha256, OpenSSL looks the algorithm up for each digest, which takes longer than that of
 * a token. */
static const EVP_MD *sha256(void)
{
    return pthread_once(&fetch_once, fetch) == 0 && fetched != nullptr ? fetched : EVP_sha256();
}

struct status digest_of(const struct bytes *parts, size_t count, struct digest *out)
{
    EVP_MD_CTX *ctx = EVP_MD_CTX_new();
    bool good = ctx != nullptr && EVP_DigestInit_ex(ctx, sha256(), nullptr) == 1;
    for (size_t i = 0; good && i < count; i++) {
        good = EVP_DigestUpdate(ctx, parts[i].data, parts[i].size) == 1;
    }
    struct digest d;
    good = good && EVP_DigestFinal_ex(ctx, d.v, nullptr) == 1;
    EVP_MD_CTX_free(ctx);
    if (!good) {
        return status_of(STATUS_NOMEM);
    }
    *out = d;
    return status_ok();
}

struct status digester_add(struct digester *d, struct bytes part)
{
    if (d->sha == nullptr) {
        d->sha = EVP_MD_CTX_new();
        if (d->sha == nullptr || EVP_DigestInit_ex(d->sha, sha256(), nullptr) != 1) {
            digester_close(d);
            return status_of(STATUS_NOMEM);
        }
    }
    return status_of(EVP_DigestUpdate(d->sha, part.data, part.size) == 1 ? STATUS_OK
                                                                         : STATUS_NOMEM);
}

struct status digester_finish(struct digester *d, struct digest *out)
{
    TRY(digester_add(d, bytes_of("", 0)));
    const bool good = EVP_DigestFinal_ex(d->sha, out->v, nullptr) == 1;
    digester_close(d);
    return status_of(good ? STATUS_OK : STATUS_NOMEM);
}

void digester_close(struct digester *d)
{
    EVP_MD_CTX_free(d->sha);
    d->sha = nullptr;
}
