/* Names of payload files that tell nothing of the payload: its digest, encrypted. Who knows the
 * digest of a guess, and not the key, cannot look whether the payload is there; who has the key can
 * read the digest back out of the name.
 *
 * The key comes out of the first data key, so that a rotation renames nothing.
 *
 * Thread: any; a lock inside. */
#ifndef COMMON_SEAL_PAYLOAD_NAME_H
#define COMMON_SEAL_PAYLOAD_NAME_H

#include "common/ids.h"
#include "common/seal/keyring.h"

#include <pthread.h>

enum { PAYLOAD_NAME_BYTES = DIGEST_BYTES + 8 };

struct payload_names {
    struct keyring *ring; /* borrowed */
    pthread_mutex_t lock; /* of what follows */
    struct seal_key key;
    bool known;
};

void payload_names_init(struct payload_names *n, struct keyring *ring);
void payload_names_close(struct payload_names *n); /* wipes */

/* The same name for the same digest. UNAVAILABLE: there is no data key yet. NOMEM. */
struct status payload_name_make(struct payload_names *n, const struct digest *digest,
                                uint8_t out[PAYLOAD_NAME_BYTES]);
/* CORRUPT: no name of this cluster's. UNAVAILABLE, NOMEM as above. */
struct status payload_name_open(struct payload_names *n, const uint8_t name[PAYLOAD_NAME_BYTES],
                                struct digest *out);

#endif
