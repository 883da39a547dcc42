/* Decides how many instances a function should gain or lose. Pure functions over a view of the
 * function, so that another policy can replace this one behind the same interface.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_PLACEMENT_AUTOSCALE_H
#define SCHEDULER_PLACEMENT_AUTOSCALE_H

#include <stdint.h>

/* A function as the autoscaler sees it. */
struct autoscale_view {
    uint32_t queued;      /* calls that wait for a slot */
    uint32_t starting;    /* instances of the current revision on their way */
    uint32_t ready;       /* instances of the current revision that serve */
    uint32_t concurrency; /* slots of one instance */
    uint32_t scale_min;
    uint32_t scale_max;
};

/* Returns how many instances to start. While calls are queued: enough that every queued call has a
 * slot, less the instances on their way; at least up to scale_min, never above scale_max. */
uint32_t autoscale_start(const struct autoscale_view *v);

/* Whether an instance that has been idle for idle_ms may stop. */
bool autoscale_may_stop(const struct autoscale_view *v, uint64_t idle_ms, uint64_t idle_ms_max);

#endif
