/* When a node holds something warm for a revision, as the leader's snapshot_keep says: its open
 * snapshot, or a standby instance.
 *
 * Thread: the owner's. Times are of the owner's monotonic clock. */
#ifndef AGENT_CORE_KEEP_PLAN_H
#define AGENT_CORE_KEEP_PLAN_H

#include "proto/message.h"

enum { KEEP_PLAN_WINDOWS_MAX = 8 }; /* further windows are ignored */

/* All zeros: the leader has sent no plan. */
struct keep_plan {
    bool given;
    size_t count;
    struct keep_window windows[KEEP_PLAN_WINDOWS_MAX];
};

/* The plan of a message that arrives at now_ms. */
struct keep_plan keep_plan_of(const struct keep_window *windows, size_t count, uint64_t now_ms);
bool keep_plan_holds(const struct keep_plan *p, uint64_t now_ms);
/* When the next window begins or ends; UINT64_MAX: all have ended. */
uint64_t keep_plan_next_ms(const struct keep_plan *p, uint64_t now_ms);

#endif
