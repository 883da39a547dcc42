/* The smaller and the larger of two signed amounts or durations.
 *
 * Thread: any; no state. */
#ifndef SCHEDULER_PLACEMENT_MIN_MAX_H
#define SCHEDULER_PLACEMENT_MIN_MAX_H

#include <stdint.h>

static inline int64_t smaller(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static inline int64_t larger(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

#endif
