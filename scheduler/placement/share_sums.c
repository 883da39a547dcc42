#include "scheduler/placement/share_sums.h"

#include "common/check.h"
#include "common/mem.h"
#include "scheduler/placement/min_max.h"

#include <assert.h>

enum { DIGIT_BITS = 4, DIGITS = 1 << DIGIT_BITS, SHIFT_MAX = 40 };

/* The last instance of a surplus may be incomplete, so its level may exceed SHARE_MAX. */
static_assert(2 * SHARE_MAX < INT64_C(1) << (SHIFT_MAX + DIGIT_BITS), "each level has a place");

struct share_node {
    int64_t sums[DIGITS];
    uint32_t children[DIGITS]; /* 0: none */
    uint32_t next_free;
};

/* ---- First instances ---- */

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

/* The total of the buckets 1 to last, without the part own. */
static struct share_bucket total_through(const struct share_tree *t, unsigned last, int64_t own)
{
    struct share_bucket total = {};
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
    return below.sum + smaller(near_sum, near_max) + above * level;
}

/* ---- Surplus instances ---- */

static uint32_t node_take(struct share_levels *t)
{
    const uint32_t unused = t->free;
    if (unused != 0) {
        t->free = t->nodes[unused].next_free;
        return unused;
    }
    t->nodes = mem_must(mem_grow(t->nodes, t->count, &t->capacity, sizeof *t->nodes));
    t->nodes[t->count] = (struct share_node){};
    return (uint32_t)t->count++;
}

/* No sum is negative. So a branch whose sum becomes 0 held only this level, and ends up empty. */
static void levels_add(struct share_levels *t, int64_t level, int64_t amount)
{
    uint32_t at = t->count == 0 ? node_take(t) : 0;
    for (int shift = SHIFT_MAX; shift > 0; shift -= DIGIT_BITS) {
        const int64_t digit = (level >> shift) % DIGITS;
        const uint32_t known = t->nodes[at].children[digit];
        const uint32_t child = known != 0 ? known : node_take(t);
        struct share_node *n = &t->nodes[at];
        n->sums[digit] += amount;
        n->children[digit] = n->sums[digit] == 0 ? 0 : child;
        if (n->sums[digit] == 0) {
            t->nodes[child].next_free = t->free;
            t->free = child;
        }
        at = child;
    }
    t->nodes[at].sums[level % DIGITS] += amount;
}

/* Adds (times 1) or removes (times -1) the part of a surplus that lies between low and high. */
static void surplus_add(struct share_levels *t, int64_t step, int64_t low, int64_t high,
                        int64_t times)
{
    while (low < high) {
        const int64_t level = (low / step + 1) * step;
        levels_add(t, level, (smaller(level, high) - low) * times);
        low = level;
    }
}

int64_t share_parts_through(struct share_parts parts, int64_t level)
{
    return parts.surplus == 0 ? 0 : smaller(parts.surplus, level / parts.step * parts.step);
}

int64_t share_levels_through(const struct share_levels *t, int64_t level)
{
    CHECK(level >= 0 && level <= 2 * SHARE_MAX);
    int64_t total = 0;
    const struct share_node *n = t->nodes;
    for (int shift = SHIFT_MAX; n != nullptr; shift -= DIGIT_BITS) {
        const int64_t digit = (level >> shift) % DIGITS;
        for (int64_t k = 0; k < digit + (shift == 0); k++) {
            total += n->sums[k];
        }
        n = shift == 0 || n->children[digit] == 0 ? nullptr : &t->nodes[n->children[digit]];
    }
    return total;
}

/* ---- All parts ---- */

void share_sums_change(struct share_sums *s, struct share_parts from, struct share_parts to)
{
    s->base += to.base - from.base;
    if (from.first != to.first) {
        tree_add(&s->first, from.first, -1);
        tree_add(&s->first, to.first, 1);
    }
    const int64_t kept = from.step == to.step ? smaller(from.surplus, to.surplus) : 0;
    surplus_add(&s->surplus, from.step, kept, from.surplus, -1);
    surplus_add(&s->surplus, to.step, kept, to.surplus, 1);
}

void share_sums_close(struct share_sums *s)
{
    mem_free(s->surplus.nodes);
    *s = (struct share_sums){};
}
