/* The parser of pool.set, for those who check its arguments before they send it. */
#ifndef SCHEDULER_CORE_ACTIONS_POOL_CHANGES_H
#define SCHEDULER_CORE_ACTIONS_POOL_CHANGES_H

#include "common/arena.h"
#include "scheduler/state/pools.h"

/* Reads the request as if the pool were new. *out borrows from it and from the arena. INVALID,
 * LIMIT. */
struct status pool_changes_parse(const struct admin *request, struct arena *arena,
                                 struct pool_spec *out, struct errmsg *msg);

#endif
