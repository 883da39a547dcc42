/* The shares of a group of functions, summed for progressive filling (Ghodsi and others, NSDI
 * 2011): how much would the others hold at the moment when one function reaches a given level?
 *
 * Updates and queries take logarithmic time. First instances are kept in buckets, eight for each
 * power of two, so a query may overestimate those in the level's own bucket by an eighth. The sums
 * of surplus instances are exact, because the order of evictions depends on them (fair_share.h).
 *
 * Thread: the owner's. Out of memory ends the process. */
#ifndef SCHEDULER_PLACEMENT_SHARE_SUMS_H
#define SCHEDULER_PLACEMENT_SHARE_SUMS_H

#include <stddef.h>
#include <stdint.h>

constexpr int64_t SHARE_MAX = INT64_C(1) << 42; /* of one function */
enum { SHARE_BUCKETS = 8 * 41 + 2 };

/* One function's share, in the order in which it is allocated. */
struct share_parts {
    int64_t first;   /* its first instance */
    int64_t base;    /* the first instance, and all within scaling.min */
    int64_t surplus; /* the rest */
    /* The surplus consists of instances of this size. The k-th has level k * step. */
    int64_t step;
};

struct share_bucket {
    int64_t count, sum;
};

/* One part of all functions' shares. */
struct share_tree {
    int64_t count;                              /* functions whose part is not 0 */
    struct share_bucket buckets[SHARE_BUCKETS]; /* a Fenwick tree */
};

/* The surplus instances of all functions: a trie by the hexadecimal digits of their levels. */
struct share_levels {
    struct share_node *nodes; /* The first is the root. */
    size_t count, capacity;
    uint32_t free; /* the first unused node; 0: none */
};

/* All zeros: no functions. */
struct share_sums {
    int64_t base;
    struct share_tree first;
    struct share_levels surplus;
};

/* Replaces a function's parts; all zeros stand for none. While the step stays the same, only the
 * instances that differ take time. */
void share_sums_change(struct share_sums *s, struct share_parts from, struct share_parts to);
void share_sums_close(struct share_sums *s);
/* Returns the sum of min(part, level) over all functions except one, whose part in the tree is
 * own. */
int64_t share_tree_filled(const struct share_tree *t, int64_t level, int64_t own);
/* The sum of the surplus instances up to and including that level: of one function, and of all. */
int64_t share_parts_through(struct share_parts parts, int64_t level);
int64_t share_levels_through(const struct share_levels *t, int64_t level);

#endif
