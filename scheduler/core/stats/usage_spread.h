/* How durations are spread, for percentiles that are at most 1/16 off. Spreads add up without a
 * further error. */
#ifndef SCHEDULER_CORE_STATS_USAGE_SPREAD_H
#define SCHEDULER_CORE_STATS_USAGE_SPREAD_H

#include "common/duration_bucket.h"

struct usage_spread {
    uint64_t counts[DURATION_BUCKETS];
    uint64_t count;
};

void usage_spread_add(struct usage_spread *s, uint64_t us, uint64_t times);
void usage_spread_merge(struct usage_spread *into, const struct usage_spread *from);
/* 0 when it is empty, and at least 1 otherwise. */
uint64_t usage_spread_percentile(const struct usage_spread *s, unsigned percent);
/* Adds `count` durations of which only two percentiles are known, so that an empty spread then has
 * these percentiles. */
void usage_spread_add_estimate(struct usage_spread *s, uint64_t count, uint64_t p50_us,
                               uint64_t p99_us);

#endif
