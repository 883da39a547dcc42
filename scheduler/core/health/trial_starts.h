/* A trial start is one instance that starts after a deploy, although no invocation needs it. It
 * uses only free capacity, or what the rollout frees (eviction_wait.h). Only the leader that was
 * asked knows of it.
 *
 * A deploy can request it, to learn whether the revision starts. Failed starts are then retried,
 * and count for the automatic rollback (trials.h):
 *
 *     requested -> an instance is ready
 *         +------> TRIAL_FAILURES_MAX starts have failed
 *         +------> skipped: there is no free capacity
 *
 * A revision with `snapshot: memory` also gets one without a request, because an agent takes the
 * snapshot after the first start on its node. That start is tried once. While nothing waits for it,
 * the function counts as idle, and a failure leads to no rollback. */
#ifndef SCHEDULER_CORE_HEALTH_TRIAL_STARTS_H
#define SCHEDULER_CORE_HEALTH_TRIAL_STARTS_H

#include "scheduler/core/base/parts.h"

enum trial_start_state {
    TRIAL_START_NONE,
    TRIAL_START_FOR_SNAPSHOT, /* until the instance has been ordered */
    TRIAL_START_REQUESTED,
    TRIAL_START_SKIPPED,
};

struct trial_start {
    enum trial_start_state state;
    struct id128 for_snapshot; /* the instance that was started without a request */
    uint64_t lacking_us;       /* since when a requested start finds no capacity; 0: it does */
    bool inherited;            /* the revision was deployed under an earlier leader */
};

static inline bool trial_start_is_due(const struct trial_start *t)
{
    return t->state == TRIAL_START_FOR_SNAPSHOT || t->state == TRIAL_START_REQUESTED;
}

/* A deploy or a rollback has changed the function's current revision, or a restart has deleted its
 * snapshots. */
void trial_start_plan(const struct core *c, struct function_state *f);
/* Requests a trial start. Does nothing unless the revision is the function's current one, or if it
 * is known to start. */
void trial_start_request(struct core *c, const char *function, const struct digest *revision);
/* The same for a deploy that an earlier leader has committed. A revision that is known to start
 * also gets an instance, since that leader may have evicted one for it. */
void trial_start_resume(struct core *c, const char *function, const struct digest *revision);
/* Starts the instance, if that is due. The caller has offered the free capacity to the functions
 * that wait. */
void trial_start_round(struct core *c, struct core_time now, struct function_state *f);
/* Whether the function's only start is the one for its snapshot, and nothing waits for it. */
bool trial_start_is_unawaited(const struct core *c, const struct function_state *f);
/* Whether a node has just refused the requested start, and may only be cleaning its GPU. */
bool trial_start_awaits_gpu(struct core_time now, const struct function_state *f);
/* Returns "running", "passed" (the revision has served), "skipped" or "none". */
const char *trial_start_text(const struct function_state *f);

#endif
