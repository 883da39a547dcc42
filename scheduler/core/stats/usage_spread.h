/* How durations are spread, for percentiles that are at most 1/16 off. */
#ifndef SCHEDULER_CORE_STATS_USAGE_SPREAD_H
#define SCHEDULER_CORE_STATS_USAGE_SPREAD_H

#include <stdint.h>

enum { USAGE_SPREAD_BUCKETS = 240 }; /* eight for each doubling, up to 71 minutes */

struct usage_spread {
    uint32_t counts[USAGE_SPREAD_BUCKETS];
    uint64_t count;
};

void usage_spread_add(struct usage_spread *s, uint64_t us, uint32_t times);
/* 0 when it is empty, and at least 1 otherwise. */
uint32_t usage_spread_percentile(const struct usage_spread *s, unsigned percent);

#endif
