/* Chunks of a snapshot as they lie on a disk: compressed where that pays, and sealed.
 *
 * Equal chunks are stored once, whichever snapshot they are part of, so a chunk's key cannot belong
 * to one snapshot. It comes out of the content, as in convergent encryption, but together with the
 * store's secret:
 *
 *     mac = HMAC-SHA256(secret's, content)      id = HKDF(mac, "id")      key = HKDF(mac, "key")
 *
 * The id names the chunk; without the secret nobody can test a guess of the content against it. The
 * key opens the chunk and stands only in manifests of snapshots that have the chunk: when the last
 * of them is gone, the chunk is noise, also for whoever learns the secret later. A sealed chunk is
 *
 *     key id u32 (0) | nonce 12 | AES-256-GCM of (method u8 | bytes) | tag 16
 *
 * bound to its id. Nonces are random: the same content sealed by another version of zstd is another
 * text under the same key.
 *
 * Thread: a chunk_sealer belongs to one thread at a time; the rest may run on any. */
#ifndef AGENT_SNAPSHOT_STORE_SEALED_H
#define AGENT_SNAPSHOT_STORE_SEALED_H

#include "common/buffer.h"
#include "common/ids.h"
#include "common/seal/seal.h"

enum {
    SNAPSHOT_CHUNK_BYTES = 256 << 10, /* of content; only the last of a sequence is shorter */
    CHUNK_SEALED_BYTES_MIN = SEAL_EXTRA_BYTES + 2,
    CHUNK_SEALED_BYTES_MAX = SEAL_EXTRA_BYTES + 1 + SNAPSHOT_CHUNK_BYTES,
};

/* The keys that are derived from the secret a store is opened with. */
struct snapshot_keys {
    struct seal_key chunks; /* of the MAC above */
    struct seal_key wrap;   /* seals the key of each manifest */
    struct seal_key index;
};

/* Derives the keys. NOMEM. The owner wipes them with snapshot_keys_wipe. */
struct status snapshot_keys_derive(const struct seal_key *secret, struct snapshot_keys *out);
void snapshot_keys_wipe(struct snapshot_keys *keys);

struct chunk_name {
    struct digest id;
    struct seal_key key;
};

/* Computes the name of 1 to SNAPSHOT_CHUNK_BYTES of content. NOMEM. */
struct status chunk_name_of(const struct snapshot_keys *keys, struct bytes content,
                            struct chunk_name *out);
/* Checks a chunk's content against its name. CORRUPT when the name differs: whoever knows a chunk's
 * key can seal anything under it. NOMEM. */
struct status chunk_name_check(const struct snapshot_keys *keys, const struct chunk_name *name,
                               struct bytes content);

/* Buffers and contexts for sealing and opening many chunks: a few MiB. */
struct chunk_sealer;

/* Makes a sealer. NULL when out of memory. */
struct chunk_sealer *chunk_sealer_new(void);
/* Wipes and frees; NULL is fine. */
void chunk_sealer_free(struct chunk_sealer *c);

/* Replaces what out holds by the sealed chunk. NOMEM, IO (no random bytes). */
struct status chunk_seal(struct chunk_sealer *c, const struct chunk_name *name,
                         struct bytes content, struct buffer *out);
/* Writes exactly size bytes to content. CORRUPT (changed, cut, another chunk, another length),
 * NOMEM; content is worthless then. */
struct status chunk_open(struct chunk_sealer *c, const struct chunk_name *name, struct bytes sealed,
                         uint8_t *content, size_t size);
/* The inner half of chunk_open: method and bytes. CORRUPT, NOMEM. */
struct status chunk_unpack(struct chunk_sealer *c, struct bytes packed, uint8_t *content,
                           size_t size);

#endif
