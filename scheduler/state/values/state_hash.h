/* The hash of catalog_digest. No file or message holds its values, so it may change. */
#ifndef SCHEDULER_STATE_VALUES_STATE_HASH_H
#define SCHEDULER_STATE_VALUES_STATE_HASH_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* One to one in h and in the word: no single difference gets lost. */
static inline uint64_t state_hash_word(uint64_t h, uint64_t word)
{
    h = (h ^ word) * UINT64_C(0x9e3779b97f4a7c15);
    return h ^ h >> 32;
}

/* Goes on from h, eight bytes at a time: the simulator takes a digest after every command. */
static inline uint64_t state_hash(uint64_t h, const void *data, size_t size)
{
    const uint8_t *at = data;
    uint64_t word;
    for (; size >= sizeof word; at += sizeof word, size -= sizeof word) {
        memcpy(&word, at, sizeof word);
        h = state_hash_word(h, word);
    }
    if (size == 0) {
        return h;
    }
    word = size;
    for (size_t i = 0; i < size; i++) {
        word = word << 8 | at[i];
    }
    return state_hash_word(h, word);
}

#endif
