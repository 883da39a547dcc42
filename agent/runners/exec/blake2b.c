#include "agent/runners/exec/blake2b.h"

#include <endian.h>
#include <stdbool.h>
#include <string.h>

enum { ROUNDS = 12, ORDERS = 10, WORDS = 16 };

static const uint64_t initial[8] = {0x6a09e667f3bcc908, 0xbb67ae8584caa73b, 0x3c6ef372fe94f82b,
                                    0xa54ff53a5f1d36f1, 0x510e527fade682d1, 0x9b05688c2b3e6c1f,
                                    0x1f83d9abfb41bd6b, 0x5be0cd19137e2179};

/* In which each round takes the words of a block. */
static const uint8_t orders[ORDERS][WORDS] = {
    {0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15},
    {14, 10, 4, 8, 9, 15, 13, 6, 1, 12, 0, 2, 11, 7, 5, 3},
    {11, 8, 12, 0, 5, 2, 15, 13, 10, 14, 3, 6, 7, 1, 9, 4},
    {7, 9, 3, 1, 13, 12, 11, 14, 2, 6, 5, 10, 4, 0, 15, 8},
    {9, 0, 5, 7, 2, 4, 10, 15, 14, 1, 11, 12, 6, 8, 3, 13},
    {2, 12, 6, 10, 0, 11, 8, 3, 4, 13, 7, 5, 15, 14, 1, 9},
    {12, 5, 1, 15, 14, 13, 4, 10, 0, 7, 6, 3, 9, 2, 8, 11},
    {13, 11, 7, 14, 12, 1, 3, 9, 5, 0, 15, 4, 8, 6, 2, 10},
    {6, 15, 14, 9, 11, 3, 0, 8, 12, 2, 13, 7, 1, 4, 10, 5},
    {10, 2, 8, 4, 7, 6, 1, 5, 15, 11, 9, 14, 3, 12, 13, 0}};

static inline uint64_t rotated(uint64_t word, unsigned bits)
{
    return word >> bits | word << (64 - bits);
}

/* Mixes two words into a column (lanes 0 to 3) or a diagonal (4 to 7) of the 4 x 4 matrix. */
static inline void mix(uint64_t v[static WORDS], unsigned lane, uint64_t x, uint64_t y)
{
    const unsigned slope = lane / 4, a = lane % 4;
    const unsigned b = 4 + (a + slope) % 4, c = 8 + (a + 2 * slope) % 4;
    const unsigned d = 12 + (a + 3 * slope) % 4;
    v[a] += v[b] + x;
    v[d] = rotated(v[d] ^ v[a], 32);
    v[c] += v[d];
    v[b] = rotated(v[b] ^ v[c], 24);
    v[a] += v[b] + y;
    v[d] = rotated(v[d] ^ v[a], 16);
    v[c] += v[d];
    v[b] = rotated(v[b] ^ v[c], 63);
}

static void compress(struct blake2b *b, bool is_last)
{
    uint64_t words[WORDS], v[WORDS];
    memcpy(words, b->block, sizeof words);
    memcpy(v, b->state, sizeof b->state);
    memcpy(v + 8, initial, sizeof initial);
    v[12] ^= b->bytes;
    v[14] ^= is_last ? UINT64_MAX : 0;
    /* With constant indexes, the matrix stays in registers. */
#pragma GCC unroll 12
    for (unsigned round = 0; round < ROUNDS; round++) {
        const uint8_t *order = orders[round % ORDERS];
#pragma GCC unroll 8
        for (unsigned lane = 0; lane < 8; lane++, order += 2) {
            mix(v, lane, le64toh(words[order[0]]), le64toh(words[order[1]]));
        }
    }
    for (size_t i = 0; i < 8; i++) {
        b->state[i] ^= v[i] ^ v[i + 8];
    }
}

void blake2b_init(struct blake2b *b)
{
    *b = (struct blake2b){0};
    memcpy(b->state, initial, sizeof initial);
    b->state[0] ^= 0x01010000 | BLAKE2B_BYTES; /* the parameters of a plain hash without a key */
}

/* A full block waits for more input, since the last one is compressed differently. */
void blake2b_add(struct blake2b *b, const void *data, size_t size)
{
    for (const uint8_t *next = data; size > 0;) {
        if (b->used == sizeof b->block) {
            compress(b, false);
            b->used = 0;
        }
        const size_t part = size < sizeof b->block - b->used ? size : sizeof b->block - b->used;
        memcpy(b->block + b->used, next, part);
        b->used += part;
        b->bytes += part;
        next += part;
        size -= part;
    }
}

void blake2b_finish(struct blake2b *b, uint8_t out[static BLAKE2B_BYTES])
{
    memset(b->block + b->used, 0, sizeof b->block - b->used);
    compress(b, true);
    for (size_t i = 0; i < BLAKE2B_BYTES; i++) {
        out[i] = (uint8_t)(b->state[i / 8] >> (i % 8 * 8));
    }
}
