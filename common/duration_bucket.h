/* The buckets in which statistics keep durations: eight for each doubling, so the middle of a
 * bucket is at most 1/16 from any duration in it. Whoever reports several calls by their mean keeps
 * the buckets apart. Stored statistics have these numbers.
 *
 * Thread: any; no state. */
#ifndef COMMON_DURATION_BUCKET_H
#define COMMON_DURATION_BUCKET_H

#include <stdint.h>

enum {
    DURATION_SUB_BITS = 3,
    DURATION_SUBS = 1 << DURATION_SUB_BITS,
    DURATION_BITS = 40, /* 12 days; a longer duration is in the last bucket */
    DURATION_BUCKETS = (DURATION_BITS - DURATION_SUB_BITS + 1) * DURATION_SUBS,
};

static inline uint32_t duration_bucket(uint64_t us)
{
    if (us >> DURATION_BITS != 0) {
        return DURATION_BUCKETS - 1;
    }
    const uint32_t shift =
        us < DURATION_SUBS ? 0 : (uint32_t)(63 - DURATION_SUB_BITS - __builtin_clzll(us));
    return shift * DURATION_SUBS + (uint32_t)(us >> shift);
}

static inline uint64_t duration_bucket_middle_us(uint32_t bucket)
{
    const uint32_t shift = bucket < DURATION_SUBS ? 0 : bucket / DURATION_SUBS - 1;
    return ((uint64_t)(bucket - shift * DURATION_SUBS) << shift) + (UINT64_C(1) << shift) / 2;
}

#endif
