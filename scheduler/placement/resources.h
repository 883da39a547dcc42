/* An amount of CPU, memory and GPUs, and the number of instances that hold it. Differences may be
 * negative.
 *
 * Thread: any; no state. */
#ifndef SCHEDULER_PLACEMENT_RESOURCES_H
#define SCHEDULER_PLACEMENT_RESOURCES_H

#include <stdint.h>

/* Of one instance or node. More counts as this much, so that sums cannot overflow. */
constexpr int64_t RESOURCES_BYTES_MAX = INT64_C(1) << 44;

struct resources {
    int64_t cpu_millis, memory_bytes, gpu_millis, instances;
    int64_t idle_cpu_millis; /* the part of cpu_millis that idle instances have released */
    int64_t lent_cpu_millis; /* the part of that whose instances wait for children */
};

/* The CPU that is reserved on nodes. */
static inline int64_t resources_cpu_reserved(struct resources r)
{
    return r.cpu_millis - r.idle_cpu_millis;
}

static inline int64_t resources_bytes(uint64_t bytes)
{
    return bytes < RESOURCES_BYTES_MAX ? (int64_t)bytes : RESOURCES_BYTES_MAX;
}

/* Returns a + b * times. */
static inline struct resources resources_add(struct resources a, struct resources b, int64_t times)
{
    return (struct resources){.cpu_millis = a.cpu_millis + b.cpu_millis * times,
                              .memory_bytes = a.memory_bytes + b.memory_bytes * times,
                              .gpu_millis = a.gpu_millis + b.gpu_millis * times,
                              .instances = a.instances + b.instances * times,
                              .idle_cpu_millis = a.idle_cpu_millis + b.idle_cpu_millis * times,
                              .lent_cpu_millis = a.lent_cpu_millis + b.lent_cpu_millis * times};
}

static inline int64_t resources_times_in(int64_t most, int64_t amount, int64_t one)
{
    const int64_t times = one <= 0 ? most : amount > 0 ? amount / one : 0;
    return times < most ? times : most;
}

/* How many times `one` fits into `amount`. */
static inline int64_t resources_times(struct resources amount, struct resources one)
{
    const int64_t by_cpu = resources_times_in(INT32_MAX, amount.cpu_millis, one.cpu_millis);
    const int64_t by_gpus = resources_times_in(by_cpu, amount.gpu_millis, one.gpu_millis);
    return resources_times_in(by_gpus, amount.memory_bytes, one.memory_bytes);
}

#endif
