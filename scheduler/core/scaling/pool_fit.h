/* Which node pools can add a machine for a function. */
#ifndef SCHEDULER_CORE_SCALING_POOL_FIT_H
#define SCHEDULER_CORE_SCALING_POOL_FIT_H

#include "scheduler/core/base/parts.h"
#include "scheduler/state/pools.h"

/* The managed pools in the order in which they are asked: those without GPUs first, then the
 * oldest. Borrowed until the next command is applied. */
struct pool_list {
    const struct catalog_pool *pools[POOLS_MAX];
    uint32_t count;
};

void pool_list_init(struct pool_list *l, const struct core *c);
/* The pools that add machines for the function, as bits by their place in the list. A pool with
 * GPUs is among them for a function without GPUs only if no other pool fits. */
uint64_t pool_list_taking(const struct pool_list *l, const struct core *c,
                          const struct function_state *f);

bool pool_size_is_known(const struct catalog_pool *p);
/* The measured boot time, or a minute before the first boot. */
uint64_t pool_boot_ms(const struct catalog_pool *p);
/* The pool's max; 0 once it is being deleted. */
uint32_t pool_machines_max(const struct catalog_pool *p);
/* The checks of placement that the pool's template fails (pools/pool_template.h). What is not known
 * of the next machine counts as passed. */
uint32_t pool_failing(const struct core *c, const struct catalog_pool *p,
                      const struct function_state *f);

/* What the pools can do for an instance that no node takes. */
struct pool_prospect {
    bool some;        /* the cluster has a managed pool */
    bool fits;        /* a machine of some pool could take the instance */
    bool booting;     /* such a machine is on its way */
    uint64_t wait_ms; /* how long a machine may take; 0: none can come now */
    char text[REASON_BYTES_MAX];
};

struct pool_prospect pool_prospect_of(const struct core *c, const struct function_state *f);
/* Describes what one pool can do. taking: the pool is in pool_list_taking. */
struct pool_prospect pool_prospect_in(const struct core *c, const struct catalog_pool *p,
                                      const struct function_state *f, bool taking);

#endif
