/* BLAKE2b (RFC 7693) with a digest of 256 bits, for the static runner, which cannot link OpenSSL.
 * Without special instructions, it is several times as fast as SHA-256.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_RUNNERS_EXEC_BLAKE2B_H
#define AGENT_RUNNERS_EXEC_BLAKE2B_H

#include <stddef.h>
#include <stdint.h>

enum { BLAKE2B_BYTES = 32, BLAKE2B_BLOCK_BYTES = 128 };

struct blake2b {
    uint64_t state[8];
    uint64_t bytes; /* of the input so far */
    uint8_t block[BLAKE2B_BLOCK_BYTES];
    size_t used; /* of the block */
};

void blake2b_init(struct blake2b *b);
void blake2b_add(struct blake2b *b, const void *data, size_t size);
void blake2b_finish(struct blake2b *b, uint8_t out[static BLAKE2B_BYTES]);

#endif
