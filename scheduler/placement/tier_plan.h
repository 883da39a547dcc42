/* Plans what a node keeps of a function after its last instance there has ended: when the memory
 * snapshot is open, and when it has a standby instance. Both follow warm_plan.h, with their own
 * memory and the waiting that they save.
 *
 * Thread: any; no state. */
#ifndef SCHEDULER_PLACEMENT_TIER_PLAN_H
#define SCHEDULER_PLACEMENT_TIER_PLAN_H

#include "proto/message.h"
#include "scheduler/placement/auto_idle.h"

enum { TIER_WINDOWS_MAX = 4 }; /* of the gaps; a scheduled run adds another */

struct tier_view {
    uint64_t now_us;
    uint64_t used_us;     /* when the node's last instance was last used */
    uint64_t schedule_us; /* as in auto_idle_view */
    uint64_t snapshot_bytes;
    bool shares_memory; /* a standby instance maps the snapshot, instead of copying it */
};

/* Times count from now_us. Windows may overlap. */
struct tier_windows {
    struct keep_window items[TIER_WINDOWS_MAX + 1];
    size_t count;
};

struct tier_plan {
    struct tier_windows open, standby; /* each standby window lies within an open window */
};

struct tier_plan tier_plan_of(const struct auto_idle *a, const struct tier_view *v);

#endif
