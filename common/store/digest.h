/* SHA-256, by OpenSSL.
 *
 * Thread: any; no shared state. */
#ifndef COMMON_STORE_DIGEST_H
#define COMMON_STORE_DIGEST_H

#include "common/buffer.h"
#include "common/ids.h"
#include "common/status.h"

/* The digest of the parts, one behind the other. NOMEM when OpenSSL has none. */
struct status digest_of(const struct bytes *parts, size_t count, struct digest *out);

/* The same for bytes that come in parts. Zeros are a digester that has seen nothing, and so is one
 * that has finished. NOMEM. */
struct digester {
    struct evp_md_ctx_st *sha;
};
struct status digester_add(struct digester *d, struct bytes part);
struct status digester_finish(struct digester *d, struct digest *out);
void digester_close(struct digester *d);

#endif
