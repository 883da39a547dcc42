/* Which cache gives up its place to a new volume.
 *
 * The least recently used cache that no instance mounts goes first. A namespace that has three
 * quarters of the capacity loses its own caches before any other's, so that it cannot empty the
 * node by asking for ever new names.
 *
 * Thread: any; pure. */
#ifndef AGENT_VOLUME_EVICTION_H
#define AGENT_VOLUME_EVICTION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct eviction_item {
    uint64_t amount, used_ms;
    bool own;    /* of the namespace that asks */
    bool in_use; /* it cannot be evicted */
    bool evict;  /* the result */
};

/* Marks the items that must go for `wanted` more to fit into `limit`. capacity is what a
 * namespace's three quarters refer to. False: it cannot fit, and nothing is marked. */
bool eviction_plan(struct eviction_item *items, size_t count, uint64_t wanted, uint64_t limit,
                   uint64_t capacity);

#endif
