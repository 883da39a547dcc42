#include "scheduler/core/stats/usage_spread.h"

void usage_spread_add(struct usage_spread *s, uint64_t us, uint64_t times)
{
    s->counts[duration_bucket(us)] += times;
    s->count += times;
}

void usage_spread_merge(struct usage_spread *into, const struct usage_spread *from)
{
    if (from->count == 0) {
        return;
    }
    for (uint32_t i = 0; i < DURATION_BUCKETS; i++) {
        into->counts[i] += from->counts[i];
    }
    into->count += from->count;
}

/* The place of a percentile among `count` sorted durations, from 1. */
static uint64_t rank_of(uint64_t count, unsigned percent)
{
    return count / 100 * percent + (count % 100 * percent + 99) / 100;
}

uint64_t usage_spread_percentile(const struct usage_spread *s, unsigned percent)
{
    const uint64_t rank = rank_of(s->count, percent);
    uint64_t seen = 0;
    for (uint32_t i = 0; i < DURATION_BUCKETS && rank > 0; i++) {
        seen += s->counts[i];
        if (seen >= rank) {
            return i > 0 ? duration_bucket_middle_us(i) : 1;
        }
    }
    return 0;
}

void usage_spread_add_estimate(struct usage_spread *s, uint64_t count, uint64_t p50_us,
                               uint64_t p99_us)
{
    if (count == 0 || p50_us == 0) {
        return;
    }
    const uint64_t faster = rank_of(count, 99) - 1;
    usage_spread_add(s, p50_us, faster);
    usage_spread_add(s, p99_us > p50_us ? p99_us : p50_us, count - faster);
}
