/* Instances that start before any call waits for them, for two reasons:
 *
 * - scaling.buffer: a function that has work gets that many instances more than its attempts fill.
 *   Attempts may be shorter than a round, so the busiest moment of the last scaling.idle counts.
 * - A function with several slots gets what its load asks for (placement/load_target.h).
 *
 * Both are forecasts: they start only in free capacity, and other functions may evict them like any
 * instance. */
#ifndef SCHEDULER_CORE_SCALING_SCALE_BUFFER_H
#define SCHEDULER_CORE_SCALING_SCALE_BUFFER_H

#include "scheduler/core/base/parts.h"

struct busy_peak {
    uint32_t instances;
    uint64_t at_us;
};

struct scale_buffer {
    struct busy_peak peak;
    struct busy_peak next; /* the highest since then, which takes over when `peak` is too old */
    uint64_t again_us;     /* no start is tried before */
};

/* Notes the function's slots in use. */
void scale_buffer_note(struct core *c, struct core_time now, struct function_state *f);
/* How many instances the function keeps for its work and its buffer; 0 without either. A function
 * is awake while this is above 0. */
uint32_t scale_buffer_target(const struct function_state *f);
/* The target, or scaling.min if that is more. */
uint32_t scale_buffer_floor(const struct function_state *f);
/* Forgets a peak that is older than scaling.idle, and follows the load. */
void scale_buffer_round(struct core *c, struct core_time now, struct function_state *f);
/* Starts the instances that the target lacks, after allocation_round. */
void scale_buffer_fill(struct core *c, struct core_time now, struct function_state *f);

#endif
