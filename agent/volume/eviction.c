#include "agent/volume/eviction.h"

static struct eviction_item *oldest_of(struct eviction_item *items, size_t count, bool only_own)
{
    struct eviction_item *oldest = NULL;
    for (struct eviction_item *i = items; i < items + count; i++) {
        if (!i->in_use && !i->evict && (i->own || !only_own) &&
            (oldest == NULL || i->used_ms < oldest->used_ms)) {
            oldest = i;
        }
    }
    return oldest;
}

bool eviction_plan(struct eviction_item *items, size_t count, uint64_t wanted, uint64_t limit,
                   uint64_t capacity)
{
    uint64_t total = wanted, own = wanted, pinned = wanted;
    for (size_t i = 0; i < count; i++) {
        items[i].evict = false;
        total += items[i].amount;
        own += items[i].own ? items[i].amount : 0;
        pinned += items[i].in_use ? items[i].amount : 0;
    }
    if (pinned > limit) {
        return false;
    }
    while (total > limit) {
        struct eviction_item *next = own > capacity / 4 * 3 ? oldest_of(items, count, true) : NULL;
        next = next != NULL ? next : oldest_of(items, count, false);
        next->evict = true;
        total -= next->amount;
        own -= next->own ? next->amount : 0;
    }
    return true;
}
