/* Learns how many instances a function's load comes back to. Level k is in use while the load needs
 * at least k instances. A level that is out of use stays held for 1.5 times its longest absence so
 * far, as long as holding it has saved more than it has cost.
 *
 * Thread: the owner's. */
#ifndef SCHEDULER_PLACEMENT_LOAD_LEVELS_H
#define SCHEDULER_PLACEMENT_LOAD_LEVELS_H

#include <stdint.h>

enum {
    LOAD_LEVELS_MAX = 4096, /* higher levels are never held */
    LOAD_LEVELS_KEEP_MS_MAX = 1200000,
};

struct load_level {
    uint64_t left_us; /* when it went out of use */
    uint32_t keep_ms;
    int32_t credit_ms; /* what holding it has saved, less what that has cost */
};

/* All zeros: no load so far. */
struct load_levels {
    struct load_level *levels;
    uint32_t in_use, reached, capacity;
    /* The owner sets these. */
    uint32_t instances_max; /* higher levels are not recorded; 0: LOAD_LEVELS_MAX */
    uint32_t floor_ms;      /* every instance may idle for so long anyway */
    uint32_t worth_ms;      /* warm_tier_worth_us of an instance */
};

struct load_levels_held {
    uint32_t count;    /* the levels in use, at least one, and the higher levels that are held */
    uint64_t until_us; /* when the first of those that are held ends; UINT64_MAX: there is none */
};

void load_levels_close(struct load_levels *l);
/* The work is proportional to the change. Without memory for a new level, that level is ignored. */
void load_levels_set(struct load_levels *l, uint32_t in_use, uint64_t now_us);
/* The work is proportional to the highest level reached. */
struct load_levels_held load_levels_held(const struct load_levels *l, uint64_t now_us);

#endif
