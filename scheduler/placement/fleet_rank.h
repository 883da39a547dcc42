/* The order of the nodes that fit an instance, and the best one of those that a search has seen.
 *
 * Thread: the fleet's. */
#ifndef SCHEDULER_PLACEMENT_FLEET_RANK_H
#define SCHEDULER_PLACEMENT_FLEET_RANK_H

#include "scheduler/placement/fleet_internal.h"

/* The smaller is the better, field by field. */
struct fleet_rank {
    uint64_t avoided_until_us;
    uint64_t tier;    /* tier_of */
    uint64_t packing; /* packing_of */
    uint64_t load;    /* load_of */
    const struct node_name *name;
};

/* What the manifest wishes for: the preferred labels that a node misses, then fleet_group_crowd,
 * then the caches that it misses. Filling a cache costs more than any packing saves. */
static inline uint64_t tier_of(size_t missed, uint32_t crowd, uint32_t caches_missed)
{
    return (uint64_t)missed << 40 | (uint64_t)crowd << 8 | caches_missed;
}

static inline size_t tier_missed(uint64_t tier)
{
    return tier >> 40;
}

/* A node without GPUs has a cost of 0 and none left. */
static inline uint64_t packing_of(uint64_t cost, uint32_t gpus_left, bool snapshot)
{
    return cost << 16 | gpus_left << 1 | !snapshot;
}

/* free_shares: of CPU and of memory after the placement, added up. */
static inline uint64_t load_of(uint64_t free_shares, bool image)
{
    return (SHARE_ONE - free_shares / 2) << 1 | !image;
}

/* The least cost of a node with GPUs. */
constexpr uint64_t COST_WITH_GPUS = UINT64_C(1) << 33;

static inline bool rank_beats(const struct fleet_rank *a, const struct fleet_rank *b)
{
    if (a->avoided_until_us != b->avoided_until_us) {
        return a->avoided_until_us < b->avoided_until_us;
    }
    if (a->tier != b->tier) {
        return a->tier < b->tier;
    }
    if (a->packing != b->packing) {
        return a->packing < b->packing;
    }
    if (a->load != b->load) {
        return a->load < b->load;
    }
    return node_name_compare(a->name, b->name) < 0;
}

struct contest {
    const struct fleet_group *group;
    const struct packer *packer; /* NULL: no place costs anything */
    uint64_t now_us;
    struct fleet_node *winner; /* NULL: none so far */
    struct fleet_rank rank;
    uint64_t devices; /* of the winner, as bits */
    size_t weighed;   /* nodes that the packer was asked about, in the winner's tier */
    uint64_t looks;
};

/* The node wins if it fits and is better than the winner so far. */
void contest_enter(struct contest *c, struct fleet_node *n);
uint64_t fleet_rank_tier(const struct fleet_group *g, const struct fleet_node *n);

/* fleet_search.c: enters all nodes that it takes to find the winner. */
void fleet_search(struct fleet *f, struct fleet_group *g, struct contest *c);

#endif
