#include "scheduler/core/health/trial_starts.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/health/start_failures.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/node_snapshots.h"
#include "scheduler/core/model/revision_notes.h"
#include "scheduler/core/scaling/demand.h"
#include "scheduler/core/scaling/pool_fit.h"
#include "scheduler/core/scaling/scale.h"

#include <stdio.h>

enum {
    CAPACITY_WAIT_US = 2000000, /* for capacity that is about to become free */
    GPU_WAIT_US = 15000000,     /* for a GPU that its agent cleans and checks */
};

static bool starts_anyway(const struct core *c, const struct function_state *f)
{
    return f->bounds.min > 0 || function_demand(c, f) > 0 || f->handover.old_serves ||
           eviction_is_awaited(f);
}

static bool has_served(const struct function_state *f)
{
    return revision_proof(f, f->current) == PROOF_SERVED;
}

static enum scale_outcome instance_start(struct core *c, struct core_time now,
                                         struct function_state *f)
{
    return HASH_COUNT(c->instances) < CORE_INSTANCES_MAX ? scale_start(c, now, f)
                                                         : SCALE_NO_CAPACITY;
}

/* ---- For a snapshot ---- */

void trial_start_plan(const struct core *c, struct function_state *f)
{
    const bool wanted = c->leader && f->current != nullptr && snapshot_is_wanted(&f->current->spec);
    f->trial_start =
        (struct trial_start){.state = wanted ? TRIAL_START_FOR_SNAPSHOT : TRIAL_START_NONE};
}

static bool has_snapshot(const struct core *c, const struct function_state *f)
{
    struct fleet_node *holder;
    return fleet_stock_nodes(c->fleet, FLEET_STOCK_SNAPSHOT, &f->current->id, 0, &holder, 1) > 0;
}

static void snapshot_round(struct core *c, struct core_time now, struct function_state *f)
{
    struct trial_start *t = &f->trial_start;
    t->state = TRIAL_START_NONE;
    if (f->side->starting > 0 || starts_anyway(c, f) || has_snapshot(c, f)) {
        return;
    }
    const bool started = instance_start(c, now, f) == SCALE_STARTED;
    if (!started && fleet_totals(c->fleet).nodes == 0 && pool_prospect_of(c, f).wait_ms != 0) {
        t->state = TRIAL_START_FOR_SNAPSHOT; /* The pool adds a machine for it. */
        return;
    }
    if (started) {
        t->for_snapshot = f->instances->prev->id;
    }
    decisions_of(c, now, ABOUT(.function = f->name), "%s",
                 started ? "the deploy starts an instance, so that its node takes a memory snapshot"
                         : "no instance can start now, so the memory snapshot is taken after the "
                           "first invocation");
}

bool trial_start_is_unawaited(const struct core *c, const struct function_state *f)
{
    const struct instance *i = instance_find(c, f->trial_start.for_snapshot);
    return i != nullptr && i->counted == INSTANCE_STARTING && instance_is_current(i) &&
           f->side->starting == 1 && !starts_anyway(c, f);
}

/* ---- On request ---- */

/* NULL unless this is the leader, and the revision is the function's current one. */
static struct function_state *current_find(const struct core *c, const char *function,
                                           const struct digest *revision)
{
    struct function_state *f = function_state_find(c, function);
    if (!c->leader || f == nullptr || f->current == nullptr) {
        return nullptr;
    }
    return digest_compare(&f->current->id, revision) == 0 ? f : nullptr;
}

static void request_note(struct core *c, struct function_state *f)
{
    f->trial_start =
        (struct trial_start){.state = TRIAL_START_REQUESTED, .inherited = f->trial_start.inherited};
    function_wake(c, f);
    rounds_hasten(c);
}

void trial_start_request(struct core *c, const char *function, const struct digest *revision)
{
    struct function_state *f = current_find(c, function, revision);
    if (f != nullptr && (!has_served(f) || digest_compare(&f->trial.failed, revision) == 0)) {
        request_note(c, f);
    }
}

void trial_start_resume(struct core *c, const char *function, const struct digest *revision)
{
    struct function_state *f = current_find(c, function, revision);
    if (f != nullptr) {
        request_note(c, f);
    }
}

/* Writes the reason to pending_why. The function does not begin to wait for capacity, so nothing is
 * preempted, and no machine is added. */
static void obstacle_note(struct core *c, struct core_time now, struct function_state *f)
{
    if (f->side->refused > 0 || HASH_COUNT(c->instances) >= CORE_INSTANCES_MAX) {
        (void)snprintf(f->pending_why, sizeof f->pending_why, "%s",
                       f->side->refused > 0 ? f->side->refused_why
                                            : "the cluster has reached its limit of instances");
        return;
    }
    const uint64_t lacked_us = f->lacked_us;
    obstacles_note(c, now, f);
    f->pending_us = 0;
    f->lacked_us = lacked_us;
}

/* An agent refuses a start while it takes the GPU back from a memory snapshot. A new leader does
 * not know which GPUs are being checked after an eviction. */
static uint64_t capacity_wait_us(const struct function_state *f)
{
    const bool gpu_may_be_near = f->side->refused > 0 || f->trial_start.inherited;
    return f->current->spec.gpu_count > 0 && gpu_may_be_near ? GPU_WAIT_US : CAPACITY_WAIT_US;
}

bool trial_start_awaits_gpu(struct core_time now, const struct function_state *f)
{
    return f->trial_start.state == TRIAL_START_REQUESTED && f->current->spec.gpu_count > 0 &&
           f->side->refused > 0 && now.mono_us - f->side->refused_us < GPU_WAIT_US;
}

static void requested_round(struct core *c, struct core_time now, struct function_state *f)
{
    struct trial_start *t = &f->trial_start;
    if (trial_is_lost(f)) {
        /* Who waits for the result also learns of the rollback. */
        t->state = f->trial.undoing ? t->state : TRIAL_START_NONE;
        return;
    }
    if (f->side->starting > 0 || starts_anyway(c, f) || start_backs_off(c, now, f, f->side)) {
        t->lacking_us = 0;
        return;
    }
    const uint64_t wait_us = capacity_wait_us(f);
    const bool refused = f->side->refused > 0 && now.mono_us - f->side->refused_us >= wait_us;
    const enum scale_outcome outcome = refused ? SCALE_NO_CAPACITY : instance_start(c, now, f);
    if (outcome == SCALE_STARTED) {
        decisions_of(c, now, ABOUT(.function = f->name),
                     "the deploy starts a trial instance, to see whether the revision starts");
    }
    if (outcome != SCALE_NO_CAPACITY) {
        return;
    }
    if (!eviction_is_for_current(f) && eviction_resume(now, f)) {
        return;
    }
    if (t->lacking_us == 0) {
        t->lacking_us = now.mono_us;
    }
    if (refused || now.mono_us - t->lacking_us >= wait_us) {
        t->state = TRIAL_START_SKIPPED;
        obstacle_note(c, now, f);
        decisions_of(c, now, ABOUT(.function = f->name),
                     "there is no free capacity for a trial instance, so the first invocation "
                     "starts the revision");
    }
}

void trial_start_round(struct core *c, struct core_time now, struct function_state *f)
{
    if (!trial_start_is_due(&f->trial_start) || !core_settled(c, now)) {
        return;
    }
    if (f->current == nullptr || f->canary != nullptr || f->side->ready > 0) {
        f->trial_start.state = TRIAL_START_NONE;
    } else if (f->trial_start.state == TRIAL_START_REQUESTED) {
        requested_round(c, now, f);
    } else {
        snapshot_round(c, now, f);
    }
}

const char *trial_start_text(const struct function_state *f)
{
    if (f->trial_start.state == TRIAL_START_REQUESTED) {
        return "running";
    }
    if (f->trial_start.state == TRIAL_START_SKIPPED) {
        return "skipped";
    }
    return f->current != nullptr && has_served(f) ? "passed" : "none";
}
