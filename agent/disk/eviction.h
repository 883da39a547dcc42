/* Decides which data a node evicts from its disk, and which requests for space it refuses.
 *
 * Data in use is never evicted. Idle data of all kinds has one order:
 *
 *     1. data that no revision names
 *     2. data of the requesting namespace, while it has over three quarters of the limit
 *     3. all other data
 *
 * Within each group, the least recently used item is first.
 *
 * Thread: any; pure. */
#ifndef AGENT_DISK_EVICTION_H
#define AGENT_DISK_EVICTION_H

#include "common/ids.h"
#include "proto/stored_kind.h"

/* What the budget knows about the use of an item. A store keeps this record with the item. */
struct disk_use {
    struct name function; /* Empty: unknown. */
    uint64_t used_ms;     /* Unix time, like the next field. */
    uint64_t unnamed_ms;  /* Since when no revision names the item; 0: a revision may name it. */
};

struct disk_item {
    enum stored_kind kind;
    struct digest id;
    const char *cache;      /* The qualified name of a cache, or NULL. */
    void *record;           /* The store's record. */
    struct disk_use *use;   /* NULL: the leader is not asked about the item. */
    struct name space;      /* The namespace that is charged. Empty: unknown. */
    uint64_t bytes;         /* On the disk, once the item is complete. */
    uint64_t pending_bytes; /* The part of `bytes` that is not allocated yet. */
    uint64_t capped_bytes;  /* What counts toward the cap of its kind. */
    uint64_t used_ms;
    bool in_use, unnamed;
    bool leaving; /* It is being deleted. */
    bool evict;   /* The result of eviction_plan. */
};

enum eviction_measure { EVICTION_BYTES, EVICTION_CAPPED_BYTES, EVICTION_COUNT };

struct eviction_bound {
    unsigned kinds; /* A bit for each kind that counts. */
    enum eviction_measure measure;
    uint64_t limit;
    uint64_t wanted;   /* In addition to the items. */
    const char *space; /* The requesting namespace, or NULL. */
    bool shared;       /* The namespace's data in use must satisfy share_fits_within. */
    bool soft;         /* Evict as much as helps, and refuse nothing. */
};

enum eviction_verdict { EVICTION_FITS, EVICTION_FULL, EVICTION_OVER_SHARE };

/* Marks the items to evict. Earlier marks stay and count, so that several bounds can be applied in
 * turn. A refusal marks nothing. */
enum eviction_verdict eviction_plan(struct disk_item *items, size_t count,
                                    const struct eviction_bound *b);

/* Whether an item that no revision names is deleted now, although nothing needs its space. */
bool eviction_is_due(enum stored_kind kind, uint64_t unnamed_ms, uint64_t now_ms);

#endif
