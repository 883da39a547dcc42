/* An agent takes a memory snapshot after a revision's first start on its node. So a deploy with
 * `snapshot: memory` starts one instance, even if no invocation asks for it.
 *
 * That start uses only free capacity, and is tried once, by the leader that commits the deploy.
 * While nothing waits for it, the function counts as at rest: `skep deploy` does not wait, and a
 * failure leads to no rollback. */
#ifndef SCHEDULER_CORE_SCALING_SNAPSHOT_STARTS_H
#define SCHEDULER_CORE_SCALING_SNAPSHOT_STARTS_H

#include "scheduler/core/base/parts.h"

/* All zeros: there is no such start. */
struct snapshot_start {
    bool due;
    struct id128 instance;
};

/* A deploy or a rollback has changed the function's current revision. */
void snapshot_start_plan(const struct core *c, struct function_state *f);
/* Starts the instance, if that is due. */
void snapshot_start_round(struct core *c, struct core_time now, struct function_state *f);
/* Whether that start is the function's only one, and nothing else needs it. */
bool snapshot_start_is_alone(const struct core *c, const struct function_state *f);

#endif
