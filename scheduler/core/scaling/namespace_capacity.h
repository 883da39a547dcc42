/* What each namespace holds of the cluster, beside its weight and quotas: for queries and metrics.
 * The edge may include this header.
 *
 * Thread: the core's. */
#ifndef SCHEDULER_CORE_SCALING_NAMESPACE_CAPACITY_H
#define SCHEDULER_CORE_SCALING_NAMESPACE_CAPACITY_H

#include "common/status.h"

#include <stdint.h>

struct core;

constexpr uint64_t CAPACITY_NO_QUOTA = UINT64_MAX;

struct namespace_capacity {
    const char *name; /* borrowed until the core's next event */
    uint64_t weight;
    /* In thousandths: the largest of its parts of the ready nodes' CPU, memory and GPUs; and its
     * part of the weights of all namespaces that hold or wait for capacity, itself included. */
    uint64_t share_milli, fair_share_milli;
    uint64_t cpu_millis, memory_bytes, gpu_millis;
    uint64_t cpu_quota_millis, memory_quota_bytes, gpu_quota_millis;
    double cpu_milli_seconds, memory_byte_seconds, gpu_milli_seconds; /* under this leader */
};

struct namespace_capacity namespace_capacity_of(const struct core *c, const char *space);
/* The same for a list, whose rows share one sum of the weights: it takes a pass over functions. */
uint64_t namespace_active_weight(const struct core *c);
struct namespace_capacity namespace_capacity_among(const struct core *c, const char *space,
                                                   uint64_t active_weight);
/* Visits the namespaces that have functions, until fn fails. Visits none on a follower. */
struct status namespace_capacity_each(const struct core *c,
                                      struct status (*fn)(void *data,
                                                          const struct namespace_capacity *n),
                                      void *data);

#endif
