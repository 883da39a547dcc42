#include "scheduler/core/stats/usage_spread.h"

enum { SUB_BITS = 3, SUBS = 1 << SUB_BITS };

void usage_spread_add(struct usage_spread *s, uint64_t us, uint32_t times)
{
    uint32_t value = us < UINT32_MAX ? (uint32_t)us : UINT32_MAX;
    uint32_t shift = value < SUBS ? 0 : (uint32_t)(31 - SUB_BITS - __builtin_clz(value));
    s->counts[shift * SUBS + (value >> shift)] += times;
    s->count += times;
}

uint32_t usage_spread_percentile(const struct usage_spread *s, unsigned percent)
{
    uint64_t rank = (s->count * percent + 99) / 100, seen = 0;
    for (uint32_t i = 0; i < USAGE_SPREAD_BUCKETS && rank > 0; i++) {
        seen += s->counts[i];
        if (seen >= rank) {
            uint32_t shift = i < SUBS ? 0 : i / SUBS - 1;
            uint32_t middle = ((i - shift * SUBS) << shift) + (UINT32_C(1) << shift) / 2;
            return middle > 0 ? middle : 1;
        }
    }
    return 0;
}
