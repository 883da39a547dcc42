/* A trial start is one instance that starts after a deploy, although no invocation needs it. Only
 * the leader that was asked knows of it.
 *
 * A deploy, a restart or a rollback requests it, to learn whether the revision starts. The function
 * then claims capacity for one instance, for which it may evict idle ones (preemption_policy.h).
 * Failed starts are retried, and a trial that fails undoes its deploy (trials.h):
 *
 *     requested -> an instance is ready
 *         +------> TRIAL_FAILURES_MAX starts have failed
 *         +------> failed: no node can take the instance
 *         +------> skipped: a new function fits no node yet, or others' work or a pool has withheld
 *                  the capacity for startup_timeout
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
    TRIAL_START_FAILED,
};

struct trial_start {
    enum trial_start_state state;
    struct id128 for_snapshot; /* the instance that was started without a request */
    uint64_t changed_index;    /* the function's index when the revision became current */
    uint64_t lacking_us;       /* since when a requested start finds no capacity; 0: it does */
    bool undoes;               /* its failure leads to a rollback, even while old instances serve */
    bool gave_up;              /* on the capacity; it stays requested until that rollback */
    bool is_inherited;         /* an earlier leader may have run a trial, with an unknown end */
};

static inline bool trial_start_is_due(const struct trial_start *t)
{
    return t->state == TRIAL_START_FOR_SNAPSHOT || t->state == TRIAL_START_REQUESTED;
}

/* A deploy or a rollback has changed the function's current revision. */
void trial_start_plan(const struct core *c, struct function_state *f);
/* Requests a trial start. Does nothing unless the revision is the function's current one, or if the
 * deploy has not changed a revision that is known to start. */
void trial_start_request(struct core *c, const char *function, const struct digest *revision);
/* The same for a deploy that an earlier leader has committed. A revision that is known to start
 * also gets an instance, since that leader may have evicted one for it. Its failure undoes the
 * deploy if that has changed the current revision. */
void trial_start_resume(struct core *c, const char *function, const struct digest *revision);
/* Requests a trial start of the current revision, unless a release is open. */
void trial_start_begin(struct core *c, struct function_state *f, bool undoes);
/* Called after a command_function_rollback was applied. */
void trial_start_rolled_back(struct core *c, const struct command *cmd);
/* Starts the instance for a snapshot, or ends a requested start that has lacked capacity for too
 * long. The caller has offered the free capacity to the functions that wait. */
void trial_start_round(struct core *c, struct core_time now, struct function_state *f);
/* Whether the function wants an instance for a requested start. */
bool trial_start_is_wanted(const struct function_state *f);
/* The same, and nothing else makes it want one. */
bool trial_start_is_alone(const struct core *c, const struct function_state *f);
/* Whether a pool should add a machine for the start, if no node has capacity. */
bool trial_start_wants_machine(const struct core *c, const struct function_state *f);
/* Whether the requested start has lacked capacity for more than a moment. */
bool trial_start_lacks_capacity(struct core_time now, const struct function_state *f);
/* Whether the requested start, or the staged revision, can get capacity only once a deploy's
 * builder has ended. */
bool trial_start_awaits_builder(struct core_time now, const struct function_state *f);
/* Whether the requested start has failed, and neither a rollback nor trial_start_end has
 * followed. */
bool trial_start_has_failed(const struct function_state *f);
void trial_start_end(struct function_state *f);
/* Whether the function's only start is the one for its snapshot, and nothing waits for it. */
bool trial_start_is_unawaited(const struct core *c, const struct function_state *f);
/* Returns "running", "passed" (the revision has served), "skipped", "failed" (for lack of a node)
 * or "none". */
const char *trial_start_text(const struct function_state *f);

#endif
