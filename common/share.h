/* The rule that keeps one holder (a namespace, or a function) from exhausting a shared resource.
 *
 * A holder may grow only while a part of the resource, in proportion to what it holds, stays free.
 * So no amounts are reserved in advance, and whoever holds little still finds capacity after any
 * number of others have reached their bounds. docs/reference/limits.md lists the resources.
 *
 * Thread: any; no state. */
#ifndef COMMON_SHARE_H
#define COMMON_SHARE_H

#include <stdint.h>

/* What is held once the request is granted, in the resource's unit. own is part of total. */
struct share_use {
    uint64_t own, total;
};

/* For a built-in limit. A lone holder reaches the limit, the next half of it, and so on; all
 * together stay below twice the limit. */
static inline bool share_fits(struct share_use use, uint64_t limit)
{
    return use.own + use.total <= 2 * limit;
}

/* The most that the holder may have under share_fits, while the others keep what they have. */
static inline uint64_t share_bound(struct share_use use, uint64_t limit)
{
    uint64_t others = use.total - use.own;
    return others < 2 * limit ? (2 * limit - others) / 2 : 0;
}

/* For a limit that the total must never exceed, such as a configured disk size. A holder reaches
 * three quarters of what the others leave. */
static inline bool share_fits_within(struct share_use use, uint64_t limit)
{
    return use.total <= limit && (use.own + 2) / 3 <= limit - use.total;
}

/* The same as share_bound, under share_fits_within. */
static inline uint64_t share_bound_within(struct share_use use, uint64_t limit)
{
    uint64_t others = use.total - use.own, left = others < limit ? limit - others : 0;
    return left - (left + 3) / 4;
}

#endif
