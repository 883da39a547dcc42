/* The figures of each pool, for metrics. The edge may include this header.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_POOLS_POOL_TALLY_H
#define SCHEDULER_CORE_POOLS_POOL_TALLY_H

#include "common/status.h"

#include <stdint.h>

struct core;

constexpr uint64_t POOL_NO_FIGURE = UINT64_MAX;

/* wanted and max are POOL_NO_FIGURE for an external pool. The totals begin with each leader. */
struct pool_tally {
    const char *name; /* borrowed until the core's next event */
    uint64_t ready, booting, leaving, lost, cordoned, removing;
    uint64_t wanted, max;
    uint64_t added, removed, join_failures, provider_errors;
};

/* Visits the pools until fn fails. Visits none on a follower. */
struct status pool_tally_each(const struct core *c,
                              struct status (*fn)(void *data, const struct pool_tally *p),
                              void *data);

#endif
