/* How many machines each managed pool should have. A census (pool_census.h) counts the need about
 * once a second; placement/pool_forecast.h says how much spare capacity it includes, and how long a
 * need keeps a machine. All of it is soft state: a new leader keeps the machines that it finds
 * until it has a history of its own. */
#ifndef SCHEDULER_CORE_POOLS_POOL_SIZING_H
#define SCHEDULER_CORE_POOLS_POOL_SIZING_H

#include "scheduler/core/base/answer_table.h"
#include "scheduler/core/base/parts.h"
#include "scheduler/placement/pool_plan.h"
#include "scheduler/state/pools.h"

struct pool_want {
    uint32_t machines; /* serving and booting, within min and max */
    bool at_max;       /* instances that fit the pool have no place, and max is reached */
    char why[MACHINE_TEXT_BYTES];
};

/* The result of the last census. Loads are in machines. */
struct pool_figures {
    bool known;
    bool bursts;           /* `needed` is a quantile: placement/pool_bursts.h */
    uint32_t needed;       /* machines, without those that are only kept */
    uint32_t kept;         /* the highest need within keep_ms */
    uint64_t kept_left_ms; /* until that need is forgotten */
    uint64_t keep_ms;
    uint32_t spare_milli;
    double load, growth, prepared;
    uint64_t busy, waiting, backlog, reserved; /* as in struct pool_load */
    uint32_t lacking, spare, refused;          /* as in struct plan_pool */
    char cause[NAME_BYTES_MAX + 1], held_by[NAME_BYTES_MAX + 1];
    enum plan_stay held_for;
    struct name grew_for; /* the last `cause` that was not empty */
};

/* In every round, before the pools act. */
void pool_sizing_tick(struct core *c, struct core_time now);
void pool_sizing_clear(struct core *c);
struct pool_want pool_sizing_want(const struct core *c, struct core_time now,
                                  const struct catalog_pool *p);
struct pool_figures pool_sizing_figures(const struct core *c, struct core_time now,
                                        const struct catalog_pool *p);
/* The serving machine that should leave next; NULL: none. */
const struct catalog_machine *pool_sizing_emptiest(const struct core *c,
                                                   const struct catalog_pool *p);
/* Adds the field `wanted` to the pool's row. */
void pool_sizing_put(const struct core *c, const struct catalog_pool *p, struct table *t);

#endif
