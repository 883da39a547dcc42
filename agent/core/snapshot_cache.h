/* Decides which open snapshot to close when all together exceed their limit.
 *
 * A namespace that holds no more than an equal share of the limit loses nothing. Among the other
 * namespaces' snapshots, the one of least worth goes (Greedy-Dual-Size-Frequency). Each use sets
 * worth = floor + uses * time to open / size, and each eviction raises the floor to the victim's
 * worth, so that past uses fade.
 *
 * Thread: the owner's. */
#ifndef AGENT_CORE_SNAPSHOT_CACHE_H
#define AGENT_CORE_SNAPSHOT_CACHE_H

#include "common/ids.h"

enum { SNAPSHOT_CACHE_USES_MAX = 32 }; /* so that a function that was busy once can be evicted */

/* An open snapshot. All zeros: it is not in the cache. */
struct cached_snapshot {
    void *owner;
    uint64_t bytes;
    struct name space;
    uint32_t uses;
    double worth;
    uint64_t space_bytes; /* of all open snapshots of its namespace */
    struct cached_snapshot *prev, *next;
};

/* All zeros but the limit is an empty cache. */
struct snapshot_cache {
    uint64_t bytes_max, bytes;
    uint32_t spaces_count;
    double floor;
    struct cached_snapshot *items; /* the least recently used first */
};

/* Adds a snapshot that has been opened. It counts as used once. */
void snapshot_cache_add(struct snapshot_cache *c, struct cached_snapshot *s, void *owner,
                        const char *function, uint64_t bytes);
/* Both do nothing for a snapshot that is not in the cache. */
void snapshot_cache_use(struct snapshot_cache *c, struct cached_snapshot *s);
void snapshot_cache_remove(struct snapshot_cache *c, struct cached_snapshot *s);
/* Removes a snapshot and returns its owner, who closes it. NULL: the cache is within its limit, or
 * all that may go are busy or belong to `spared`. */
void *snapshot_cache_evict(struct snapshot_cache *c, bool (*is_busy)(const void *owner),
                           const void *spared);

#endif
