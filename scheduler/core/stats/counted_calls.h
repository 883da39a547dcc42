/* The calls whose end the leader has counted, and of which it may hear again.
 *
 * A call that fails with its node has up to three witnesses: its gateway, its agent, and the leader
 * when it gives the node up. The first one counts. An ID is kept for COUNTED_CALLS_KEPT_US, within
 * its namespace's share (common/share.h) of COUNTED_CALLS_MAX. */
#ifndef SCHEDULER_CORE_STATS_COUNTED_CALLS_H
#define SCHEDULER_CORE_STATS_COUNTED_CALLS_H

#include "scheduler/core/base/parts.h"

enum {
    COUNTED_CALLS_MAX = 32768,
    COUNTED_CALLS_KEPT_US = 120000000,
    COUNTED_CALLS_SHARES = 256, /* Namespaces with the same hash have one share. */
};

/* All zeros is an empty set. */
struct counted_calls {
    struct counted_call *by_id; /* the oldest first */
    struct counted_share {
        struct counted_call *calls; /* the same */
        uint32_t count;
    } shares[COUNTED_CALLS_SHARES];
};

bool counted_calls_have(const struct core *c, struct id128 invocation);
/* Without memory, the call may be counted again. */
void counted_calls_add(struct core *c, struct core_time now, const char *function,
                       struct id128 invocation);
void counted_calls_expire(struct counted_calls *all, struct core_time now);
void counted_calls_close(struct counted_calls *all);

#endif
