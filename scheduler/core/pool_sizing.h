/* How many machines each managed pool should have. */
#ifndef SCHEDULER_CORE_POOL_SIZING_H
#define SCHEDULER_CORE_POOL_SIZING_H

#include "scheduler/core/answer_table.h"
#include "scheduler/core/parts.h"
#include "scheduler/state/pools.h"

struct pool_want {
    uint32_t machines; /* serving and booting, within min and max */
    bool at_max;       /* instances that fit the pool have no place, and max is reached */
    char why[MACHINE_TEXT_BYTES];
};

/* In every round, before the pools act. */
void pool_sizing_tick(struct core *c, struct core_time now);
void pool_sizing_clear(struct core *c);
struct pool_want pool_sizing_want(const struct core *c, struct core_time now,
                                  const struct catalog_pool *p);
/* The serving machine that should leave next; NULL: none. */
const struct catalog_machine *pool_sizing_emptiest(const struct core *c,
                                                   const struct catalog_pool *p);
/* Adds the field `wanted` to the pool's row. */
void pool_sizing_put(const struct core *c, const struct catalog_pool *p, struct table *t);

#endif
