/* The shares of a group of functions, summed for progressive filling (Ghodsi and others, NSDI
 * 2011): how much would the others hold at the moment when one function reaches a given level?
 *
 * Updates and queries take logarithmic time. Shares are kept in buckets, eight for each power of
 * two, so a query may overestimate those in the level's own bucket by an eighth.
 *
 * Thread: the owner's. */
#ifndef SCHEDULER_PLACEMENT_SHARE_SUMS_H
#define SCHEDULER_PLACEMENT_SHARE_SUMS_H

#include <stdint.h>

#define SHARE_MAX (INT64_C(1) << 42) /* of one function */
enum { SHARE_BUCKETS = 8 * 41 + 2 };

/* One function's share, in the order in which it is allocated. */
struct share_parts {
    int64_t first;   /* its first instance */
    int64_t base;    /* the first instance, and all within scaling.min */
    int64_t surplus; /* the rest */
};

struct share_bucket {
    int64_t count, sum;
};

/* One part of all functions' shares. */
struct share_tree {
    int64_t count;                              /* functions whose part is not 0 */
    struct share_bucket buckets[SHARE_BUCKETS]; /* a Fenwick tree */
};

/* All zeros: no functions. */
struct share_sums {
    int64_t base;
    struct share_tree first, surplus;
};

/* Adds a function's parts (times 1), or removes them (times -1). */
void share_sums_add(struct share_sums *s, struct share_parts parts, int64_t times);
/* Returns the sum of min(part, level) over all functions except one, whose part in the tree is
 * own. */
int64_t share_tree_filled(const struct share_tree *t, int64_t level, int64_t own);

#endif
