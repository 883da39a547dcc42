#include "agent/disk/eviction.h"

#include "common/share.h"

#include <string.h>

static uint64_t amount_of(const struct disk_item *i, const struct eviction_bound *b)
{
    if (i->leaving || i->evict || (b->kinds & 1U << i->kind) == 0) {
        return 0;
    }
    if (b->measure == EVICTION_COUNT) {
        return 1;
    }
    return b->measure == EVICTION_BYTES ? i->bytes : i->capped_bytes;
}

static bool is_own(const struct disk_item *i, const struct eviction_bound *b)
{
    return b->space != nullptr && strcmp(i->space.text, b->space) == 0;
}

static struct disk_item *victim_find(struct disk_item *items, size_t count,
                                     const struct eviction_bound *b, bool own_first)
{
    struct disk_item *best = nullptr;
    unsigned best_group = 0;
    for (size_t k = 0; k < count; k++) {
        struct disk_item *i = &items[k];
        if (i->in_use || amount_of(i, b) == 0) {
            continue;
        }
        const unsigned group = i->unnamed ? 1 : own_first && is_own(i, b) ? 2 : 3;
        if (best == nullptr || group < best_group ||
            (group == best_group && i->used_ms < best->used_ms)) {
            best = i;
            best_group = group;
        }
    }
    return best;
}

enum eviction_verdict eviction_plan(struct disk_item *items, size_t count,
                                    const struct eviction_bound *b)
{
    struct share_use all = {b->wanted, b->wanted}, in_use = all;
    for (size_t k = 0; k < count; k++) {
        const uint64_t amount = amount_of(&items[k], b), own = is_own(&items[k], b) ? amount : 0;
        all.total += amount;
        all.own += own;
        in_use.total += items[k].in_use ? amount : 0;
        in_use.own += items[k].in_use ? own : 0;
    }
    if (!b->soft && in_use.total > b->limit) {
        /* Other namespaces cannot help a namespace that alone exceeds its share. */
        const bool alone = b->shared && b->wanted <= b->limit && in_use.own > b->limit / 4 * 3;
        return alone ? EVICTION_OVER_SHARE : EVICTION_FULL;
    }
    if (!b->soft && b->shared && !share_fits_within(in_use, b->limit)) {
        return EVICTION_OVER_SHARE;
    }
    while (all.total > b->limit) {
        struct disk_item *victim = victim_find(items, count, b, all.own > b->limit / 4 * 3);
        if (victim == nullptr) {
            break;
        }
        all.total -= amount_of(victim, b);
        all.own -= is_own(victim, b) ? amount_of(victim, b) : 0;
        victim->evict = true;
    }
    return EVICTION_FITS;
}

/* Images and caches are expensive to fill, so they outlast a deletion that a deploy follows. */
bool eviction_is_due(enum stored_kind kind, uint64_t unnamed_ms, uint64_t now_ms)
{
    static const uint32_t grace_ms[STORED_KINDS] = {[STORED_IMAGE] = 30 * 1000,
                                                    [STORED_VOLUME] = 5 * 60 * 1000};
    return unnamed_ms != 0 && now_ms >= unnamed_ms + grace_ms[kind];
}
