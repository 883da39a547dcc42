#include "scheduler/placement/share_sums.h"

#include "common/check.h"

/* Counts from 1. Values below 16 have a bucket each. */
static unsigned bucket_of(int64_t share)
{
    CHECK(share >= 0 && share <= SHARE_MAX);
    const unsigned shift = 60 - (unsigned)__builtin_clzll((uint64_t)share | 8);
    return 1 + 8 * shift + (unsigned)(share >> shift);
}

static void tree_add(struct share_tree *t, int64_t part, int64_t times)
{
    if (part == 0) {
        return;
    }
    t->count += times;
    for (unsigned k = bucket_of(part); k < SHARE_BUCKETS; k += k & -k) {
        t->buckets[k].count += times;
        t->buckets[k].sum += part * times;
    }
}

void share_sums_add(struct share_sums *s, struct share_parts parts, int64_t times)
{
    s->base += parts.base * times;
    tree_add(&s->first, parts.first, times);
    tree_add(&s->surplus, parts.surplus, times);
}

/* The total of the buckets 1 to last, without the part own. */
static struct share_bucket total_through(const struct share_tree *t, unsigned last, int64_t own)
{
    struct share_bucket total = {0};
    if (own > 0 && bucket_of(own) <= last) {
        total = (struct share_bucket){.count = -1, .sum = -own};
    }
    for (unsigned k = last; k > 0; k -= k & -k) {
        total.count += t->buckets[k].count;
        total.sum += t->buckets[k].sum;
    }
    return total;
}

int64_t share_tree_filled(const struct share_tree *t, int64_t level, int64_t own)
{
    const unsigned bucket = bucket_of(level);
    const struct share_bucket below = total_through(t, bucket - 1, own);
    const struct share_bucket through = total_through(t, bucket, own);
    const int64_t near_sum = through.sum - below.sum;
    const int64_t near_max = (through.count - below.count) * level;
    const int64_t above = t->count - (own > 0) - through.count;
    return below.sum + (near_sum < near_max ? near_sum : near_max) + above * level;
}
