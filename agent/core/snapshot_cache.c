#include "agent/core/snapshot_cache.h"

#include "proto/snapshot_costs.h"

#include <string.h>

#include <utlist.h>

/* Sets space_bytes in all snapshots of the namespace, and returns how many it has. */
static size_t space_recount(struct snapshot_cache *c, const struct name *space)
{
    uint64_t bytes = 0;
    size_t count = 0;
    for (const struct cached_snapshot *s = c->items; s != nullptr; s = s->next) {
        if (strcmp(s->space.text, space->text) == 0) {
            bytes += s->bytes;
            count++;
        }
    }
    for (struct cached_snapshot *s = c->items; s != nullptr; s = s->next) {
        s->space_bytes = strcmp(s->space.text, space->text) == 0 ? bytes : s->space_bytes;
    }
    return count;
}

void snapshot_cache_add(struct snapshot_cache *c, struct cached_snapshot *s, void *owner,
                        const char *function, uint64_t bytes)
{
    *s = (struct cached_snapshot){.owner = owner, .bytes = bytes};
    qname_namespace(function, &s->space);
    DL_APPEND(c->items, s);
    c->bytes += bytes;
    c->spaces_count += space_recount(c, &s->space) == 1;
    snapshot_cache_use(c, s);
}

void snapshot_cache_use(struct snapshot_cache *c, struct cached_snapshot *s)
{
    if (s->owner == nullptr) {
        return;
    }
    s->uses += s->uses < SNAPSHOT_CACHE_USES_MAX;
    s->worth = c->floor + (double)(s->uses * snapshot_open_us(s->bytes)) / (double)(s->bytes + 1);
    DL_DELETE(c->items, s);
    DL_APPEND(c->items, s);
}

void snapshot_cache_remove(struct snapshot_cache *c, struct cached_snapshot *s)
{
    if (s->owner == nullptr) {
        return;
    }
    DL_DELETE(c->items, s);
    c->bytes -= s->bytes;
    c->spaces_count -= space_recount(c, &s->space) == 0;
    *s = (struct cached_snapshot){.owner = nullptr};
}

void *snapshot_cache_evict(struct snapshot_cache *c, bool (*is_busy)(const void *owner),
                           const void *spared)
{
    if (c->bytes <= c->bytes_max) {
        return nullptr;
    }
    const uint64_t share_bytes = c->bytes_max / c->spaces_count;
    struct cached_snapshot *least = nullptr;
    for (struct cached_snapshot *s = c->items; s != nullptr; s = s->next) {
        if (s->space_bytes > share_bytes && s->owner != spared && !is_busy(s->owner) &&
            (least == nullptr || s->worth < least->worth)) {
            least = s;
        }
    }
    if (least == nullptr) {
        return nullptr;
    }
    void *owner = least->owner;
    c->floor = least->worth > c->floor ? least->worth : c->floor;
    snapshot_cache_remove(c, least);
    return owner;
}
