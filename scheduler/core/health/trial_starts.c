#include "scheduler/core/health/trial_starts.h"

#include "proto/builders.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/health/start_failures.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/namespace_states.h"
#include "scheduler/core/model/node_snapshots.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/revision_notes.h"
#include "scheduler/core/releases/release_runs.h"
#include "scheduler/core/scaling/demand.h"
#include "scheduler/core/scaling/pool_fit.h"
#include "scheduler/core/scaling/prefetch.h"
#include "scheduler/core/scaling/quotas.h"
#include "scheduler/core/scaling/scale.h"

#include <string.h>

enum {
    CAPACITY_WAIT_US = 2000000, /* Less is part of a start. */
    BUILDER_WAIT_US = 15000000,
    OLD_COUNTED_MAX = 64,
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

/* ---- For a snapshot ---- */

void trial_start_plan(const struct core *c, struct function_state *f)
{
    const bool wanted = c->leader && f->current != nullptr && snapshot_is_wanted(&f->current->spec);
    f->trial_start = (struct trial_start){
        .state = wanted ? TRIAL_START_FOR_SNAPSHOT : TRIAL_START_NONE, .changed_index = f->index};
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
    const bool started =
        HASH_COUNT(c->instances) < CORE_INSTANCES_MAX && scale_start(c, now, f) == SCALE_STARTED;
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

void trial_start_begin(struct core *c, struct function_state *f, bool undoes)
{
    if (!c->leader || f->current == nullptr || f->canary != nullptr) {
        return;
    }
    /* A second request must not keep the first from being undone. */
    undoes = undoes || (f->trial_start.state == TRIAL_START_REQUESTED && f->trial_start.undoes);
    f->trial_start = (struct trial_start){.state = TRIAL_START_REQUESTED, .undoes = undoes};
    f->trial.unplaced = false;
    function_wake(c, f);
    rounds_hasten(c);
}

void trial_start_request(struct core *c, const char *function, const struct digest *revision)
{
    struct function_state *f = current_find(c, function, revision);
    if (f == nullptr) {
        return;
    }
    f->trial_start.is_inherited = false;
    const bool is_unproven = !has_served(f) || f->trial_start.changed_index == f->index;
    if (is_unproven || f->trial_start.state == TRIAL_START_SKIPPED ||
        digest_compare(&f->trial.failed, revision) == 0) {
        trial_start_begin(c, f, is_unproven);
    }
}

void trial_start_resume(struct core *c, const char *function, const struct digest *revision)
{
    struct function_state *f = current_find(c, function, revision);
    if (f != nullptr) {
        /* A deploy that changes nothing raises only the index (revision_history.c). A higher order
         * comes from the log of a restored cluster, and tells nothing. */
        const bool has_changed = f->current->order == f->index;
        trial_start_begin(c, f, has_changed || !has_served(f));
    }
}

/* A rollback that replaces instances is awaited as a deploy is. A user may also name a revision
 * that did not start, which must then show that it does. */
static void rollback_try(struct core *c, const char *function, const struct digest *revision)
{
    struct function_state *f = current_find(c, function, revision);
    if (f == nullptr) {
        return;
    }
    const bool has_failed = revision_proof(f, f->current) == PROOF_FAILED;
    if (has_failed || f->handover.old_serves) {
        trial_start_begin(c, f, has_failed);
    }
}

void trial_start_rolled_back(struct core *c, const struct command *cmd)
{
    const struct command_function_rollback *r = &cmd->command_function_rollback;
    if (cmd->by == nullptr || strcmp(cmd->by, "scheduler") == 0) {
        return;
    }
    rollback_try(c, r->name, &r->revision);
    for (size_t k = 0; k < r->others_count; k++) {
        rollback_try(c, r->others[k].name, &r->others[k].revision);
    }
}

bool trial_start_has_failed(const struct function_state *f)
{
    return f->trial_start.state == TRIAL_START_REQUESTED &&
           (f->trial_start.gave_up || trial_is_lost(f));
}

void trial_start_end(struct function_state *f)
{
    f->trial_start.state = f->trial_start.gave_up ? TRIAL_START_FAILED : TRIAL_START_NONE;
}

bool trial_start_is_wanted(const struct function_state *f)
{
    return f->trial_start.state == TRIAL_START_REQUESTED && f->canary == nullptr &&
           !trial_start_has_failed(f);
}

bool trial_start_is_alone(const struct core *c, const struct function_state *f)
{
    return trial_start_is_wanted(f) && !starts_anyway(c, f) && rollout_wanted(f) == 0;
}

/* ---- Without capacity ---- */

static bool is_new(const struct core *c, const struct function_state *f)
{
    return catalog_function_find(&c->catalog, f->name)->revisions->next == nullptr &&
           !has_served(f);
}

bool trial_start_wants_machine(const struct core *c, const struct function_state *f)
{
    return f->trial_start.state == TRIAL_START_FOR_SNAPSHOT ||
           (trial_start_is_wanted(f) && (f->obstacles.node_fits || !is_new(c, f)));
}

bool trial_start_lacks_capacity(struct core_time now, const struct function_state *f)
{
    const uint64_t since_us = f->trial_start.lacking_us;
    return trial_start_is_wanted(f) && since_us != 0 && now.mono_us - since_us >= CAPACITY_WAIT_US;
}

/* Each of these has a time limit of its own. */
static bool makes_progress(const struct core *c, struct core_time now,
                           const struct function_state *f)
{
    const bool tries = f->side->refused > 0
                           ? trial_is_under_way(now, f)
                           : f->side->starting > 0 || start_backs_off(c, now, f, f->side);
    return tries || f->claim.granted > 0 || prefetch_awaited(now, f) != nullptr;
}

/* Whether the instance would fit on the node of old[0] without these instances. */
static bool fits_without(const struct function_state *f, struct instance *const *old, size_t count)
{
    struct fleet_hold *gone[OLD_COUNTED_MAX];
    size_t gone_count = 0;
    for (size_t k = 0; k < count; k++) {
        if (old[k]->node == old[0]->node) {
            gone[gone_count++] = old[k]->hold;
        }
    }
    return fleet_failing(f->group, old[0]->node->placed, gone, gone_count) == 0;
}

/* How long the function's own old instances may keep the capacity that the start lacks. A last
 * instance may take work for a timeout before it is closed (victims.c). */
static uint64_t own_work_us(const struct function_state *f)
{
    struct instance *old[OLD_COUNTED_MAX];
    size_t count = 0;
    for (struct instance *i = f->instances; i != nullptr && count < OLD_COUNTED_MAX; i = i->next) {
        if (i->holding == HOLDING_LEAVING) {
            old[count++] = i;
        }
    }
    for (size_t k = 0; k < count && f->pending_us != 0; k++) {
        if (f->obstacles.quota || f->claim.target != nullptr ||
            fits_without(f, old + k, count - k)) {
            return 2 * old[k]->timeout_us + old[k]->stream_grace_us;
        }
    }
    return 0;
}

static bool builder_withholds(const struct function_state *f)
{
    for (const struct function_state *g = f->space->functions; g != nullptr; g = g->space_next) {
        struct instance *i = builder_deploys(builder_named(g->name)) ? g->instances : nullptr;
        for (; i != nullptr; i = i->next) {
            const struct resources freed[HOLDINGS] = {[HOLDING_STAYING] = instance_resources(i)};
            if (f->obstacles.quota ? quota_exceeded(f, freed) == QUOTA_RESOURCES
                                   : fits_without(f, &i, 1)) {
                return true;
            }
        }
    }
    return false;
}

static const char *obstacle_of(const struct function_state *f)
{
    return f->pending_us != 0     ? f->pending_why
           : f->side->refused > 0 ? f->side->refused_why
                                  : "no start was admitted";
}

static void skip(struct core *c, struct core_time now, struct function_state *f)
{
    f->trial_start.state = TRIAL_START_SKIPPED;
    decisions_of(c, now, ABOUT(.function = f->name),
                 "there is no capacity for a trial instance, so the revision is untested");
}

static void give_up(struct core *c, struct core_time now, struct function_state *f)
{
    f->trial_start.gave_up = true;
    trial_unplaced(c, now, f, obstacle_of(f));
    eviction_start_failed(now, f);
    decisions_of(c, now, ABOUT(.function = f->name), "no node takes the trial instance: %s",
                 obstacle_of(f));
}

/* Whether only others' work or a pool stands in the way, and the trial has harmed nothing and
 * shown nothing. */
static bool is_withheld(const struct function_state *f)
{
    const bool has_failed =
        f->trial.failed_count > 0 && digest_compare(&f->trial.failed, &f->current->id) == 0;
    return f->pending_us != 0 && (f->obstacles.node_fits || f->obstacles.pool_fits) &&
           !has_failed && !eviction_is_for_current(f);
}

/* The trials of one deploy take turns on scarce GPUs, so the time does not run during a turn. */
static bool has_waited(struct core_time now, const struct function_state *f, uint64_t limit_us)
{
    const uint64_t lacking_us = f->trial_start.lacking_us, turn_us = f->space->trial_us;
    const uint64_t waited_us =
        now.mono_us - (f->pending_us != 0 && turn_us > lacking_us ? turn_us : lacking_us);
    return waited_us >= limit_us && waited_us - limit_us >= own_work_us(f);
}

/* The builder needs time to end before the trial does. */
static uint64_t builder_wait_us(const struct function_spec *spec)
{
    const uint64_t half_us = spec->startup_timeout_ms * 1000 / 2;
    return half_us < BUILDER_WAIT_US ? half_us : BUILDER_WAIT_US;
}

static bool has_waited_for_builder(struct core_time now, const struct function_state *f)
{
    if (f->canary == nullptr) {
        return f->current != nullptr && trial_start_lacks_capacity(now, f) &&
               has_waited(now, f, builder_wait_us(&f->current->spec));
    }
    const struct release_run *run = f->release;
    const uint64_t since_us = run->lacking_us > run->ready_us ? run->lacking_us : run->ready_us;
    return release_is_staged(f) && f->next == f->canary && run->lacking_us != 0 &&
           now.mono_us - since_us >= builder_wait_us(&f->canary->revision->spec);
}

bool trial_start_awaits_builder(struct core_time now, const struct function_state *f)
{
    return f->pending_us != 0 && f->obstacles.boot_ms == 0 && has_waited_for_builder(now, f) &&
           builder_withholds(f);
}

static void requested_round(struct core *c, struct core_time now, struct function_state *f)
{
    struct trial_start *t = &f->trial_start;
    if (makes_progress(c, now, f)) {
        t->lacking_us = 0;
        f->space->trial_us = now.mono_us;
        return;
    }
    t->lacking_us = t->lacking_us != 0 ? t->lacking_us : now.mono_us;
    if (!trial_start_lacks_capacity(now, f)) {
        return;
    }
    const struct obstacles *o = &f->obstacles;
    const bool is_known = f->pending_us != 0 && (o->known || o->quota);
    if (is_known && !o->node_fits && is_new(c, f)) {
        skip(c, now, f);
    } else if ((is_known && o->never) || (eviction_is_for_current(f) && !eviction_is_awaited(f))) {
        give_up(c, now, f);
    } else if (has_waited(now, f, f->current->spec.startup_timeout_ms * 1000)) {
        (is_withheld(f) ? skip : give_up)(c, now, f);
    }
}

void trial_start_round(struct core *c, struct core_time now, struct function_state *f)
{
    if (!trial_start_is_due(&f->trial_start) || !core_settled(c, now)) {
        return;
    }
    if (f->current == nullptr || f->canary != nullptr || f->side->ready > f->side->leaving) {
        f->trial_start.state = TRIAL_START_NONE;
    } else if (f->trial_start.state == TRIAL_START_FOR_SNAPSHOT) {
        snapshot_round(c, now, f);
    } else if (!trial_start_has_failed(f)) {
        requested_round(c, now, f);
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
    if (f->trial_start.state == TRIAL_START_FAILED) {
        return "failed";
    }
    return f->current != nullptr && has_served(f) ? "passed" : "none";
}
