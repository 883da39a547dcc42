#include "scheduler/core/invocations/function_sync.h"

#include "proto/volumes.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/health/crash_loops.h"
#include "scheduler/core/health/failing_calls.h"
#include "scheduler/core/health/start_failures.h"
#include "scheduler/core/health/trial_starts.h"
#include "scheduler/core/health/trials.h"
#include "scheduler/core/invocations/calls.h"
#include "scheduler/core/invocations/pinned_calls.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/node_snapshots.h"
#include "scheduler/core/releases/release_groups.h"
#include "scheduler/core/releases/release_runs.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/keep_warm.h"
#include "scheduler/core/scaling/restarts.h"
#include "scheduler/core/scaling/rollout.h"
#include "scheduler/core/stats/meter.h"
#include "scheduler/state/values/function_spec.h"

#include <string.h>

/* Sets f->space, which is valid until namespace_state_leave. */
static void namespace_state_enter(struct core *c, struct function_state *f)
{
    f->space = namespace_state_hold(c, f->name);
    if (f->space->functions == nullptr) {
        f->space->quota = quota_read(&c->catalog, f->space->name.text);
    }
    DL_APPEND2(f->space->functions, f, space_prev, space_next);
}

/* base NULL: the function's own state. */
static struct function_state *function_state_new(struct core *c, const char *name,
                                                 struct function_state *base, enum hold_kind hold)
{
    struct function_state *f = mem_must(mem_zalloc(1, sizeof *f));
    memcpy(f->name, name, strlen(name) + 1);
    f->next = f->side = revision_state_get(f, &(struct digest){});
    f->group = fleet_group_new(c->fleet, f->name);
    f->priority = f->own_priority = MANIFEST_PRIORITY_DEFAULT;
    f->base = base;
    f->hold = hold;
    if (base != nullptr) {
        f->derived = mem_must(mem_zalloc(2, sizeof *f->derived));
        base->holds[hold] = f;
    } else {
        HASH_ADD_STR(c->functions, name, f);
    }
    namespace_state_enter(c, f);
    return f;
}

static void function_state_free(struct core *c, struct function_state *f)
{
    CHECK(f->instances == nullptr && f->queue == nullptr);
    claim_close(c, f);
    usage_forget(c, f);
    keep_warm_close(f);
    function_rest(c, f);
    if (f->jobs != nullptr) {
        f->jobs->state = nullptr;
        jobs_function_release(&c->catalog.jobs, f->jobs);
    }
    fleet_group_free(c->fleet, f->group);
    namespace_state_leave(c, f);
    if (f->base != nullptr) {
        f->base->holds[f->hold] = nullptr; /* A deleted function stays awake until it is freed. */
    } else {
        HASH_DEL(c->functions, f);
    }
    release_group_leave(c, f);
    release_run_close(f);
    mem_free(f->derived);
    mem_free(f->hold_shares);
    mem_free(f->sessions);
    mem_free(f->canary);
    mem_free(f->held_canary);
    mem_free(f->side);
    mem_free(f);
}

void function_state_release(struct core *c, struct function_state *f)
{
    if (f->current == nullptr && f->instances == nullptr && f->queue == nullptr &&
        (f->base != nullptr || function_holds_next(f) == nullptr)) {
        function_state_free(c, f);
    }
}

void function_states_clear(struct core *c)
{
    while (c->functions != nullptr) {
        struct function_state *holds = function_holds_next(c->functions);
        function_state_free(c, holds != nullptr ? holds : c->functions);
    }
}

/* What the leader schedules holds by: the revision's resources and placement, one attempt for each
 * instance, and nothing that scales or limits the function's own work. The result borrows from
 * r. */
static const struct catalog_revision *revision_derive(const struct function_state *f,
                                                      const struct catalog_revision *r,
                                                      struct catalog_revision *derived)
{
    enum { IDLE_MS = 1000, CALLS_QUEUED_MAX = 256 };
    *derived = *r;
    derived->prev = derived->next = nullptr;
    struct function_spec *s = &derived->spec;
    s->concurrency = 1;
    s->queue_max = CALLS_QUEUED_MAX;
    s->idle_ms = IDLE_MS;
    s->idle_auto = s->web = s->web_affinity = false;
    s->schedules_count = 0;
    s->web_connections = s->batch_max = s->running_max = s->durable_queue_max = 0;
    s->queue_age_ms = 0;
    s->rate_milli = s->rate_rest = 0;
    if (f->hold == HOLD_EXEC) {
        s->timeout_ms = HOLD_EXEC_CALL_MS;
        s->calls_count = 0;
        s->application = "";
        s->snapshot = "";
    }
    return derived;
}

/* Comes first, because the revisions that the sides point to may have been freed. */
static void sides_follow(const struct core *c, struct function_state *f,
                         const struct catalog_function *known)
{
    const struct catalog_revision *canary =
        known != nullptr && c->leader ? catalog_canary(known) : nullptr;
    if (f->current == nullptr && f->usage != nullptr) { /* A deleted function's instances remain. */
        meter_clear(f->usage->meter);
    }
    f->current = known == nullptr ? nullptr : catalog_current(known);
    if (f->current != nullptr && f->base != nullptr) {
        f->current = revision_derive(f, f->current, &f->derived[0]);
        canary = canary == nullptr ? nullptr : revision_derive(f, canary, &f->derived[1]);
    }
    f->side = revision_state_get(f, known == nullptr ? &(struct digest){} : &known->current);
    struct revision_state *other = canary == nullptr ? nullptr : revision_state_get(f, &canary->id);
    *(f->base != nullptr ? &f->held_canary : &f->canary) = other;
    f->next = f->next == other ? other : f->side;
    for (struct revision_state *s = f->sides; s != nullptr; s = s->next) {
        s->revision = s == f->side ? f->current : s == other ? canary : nullptr;
    }
}

/* Somebody has deployed it, perhaps as it was, or rolled it back. known: NULL once it is
 * deleted. before: its side until then. */
static void changed(struct core *c, struct function_state *f, const struct catalog_function *known,
                    const struct revision_state *before)
{
    if (f->side != before) {
        f->used_ms = c->catalog.time_ms;
        failing_calls_changed(f);
        rollout_begin(c, f, &before->id, before->ready);
    }
    if (known == nullptr) {
        f->handover = (struct handover){.old = 0}; /* Another function may get the name. */
    }
    f->index = known == nullptr ? 0 : known->index;
    start_allowed(f->side); /* Another revision may start where the last one could not. */
    f->side->crash_loop = (struct crash_loop){};
    trial_changed(c, f);
    f->replacing = false;
    claim_forget(c, f);
}

/* Sets f->bounds from the catalog's function; known is NULL once the function is deleted. */
static void scale_changes_follow(struct core *c, struct function_state *f,
                                 const struct catalog_function *known)
{
    f->bounds = known == nullptr     ? (struct scale_bounds){}
                : f->base != nullptr ? (struct scale_bounds){.max = MANIFEST_SCALE_MAX_MAX}
                                     : scale_bounds_of(known);
    const uint64_t due_ms =
        known == nullptr ? UINT64_MAX : scale_overrides_due_ms(&known->overrides);
    c->scale_ends_ms = due_ms < c->scale_ends_ms ? due_ms : c->scale_ends_ms;
}

/* The sides of a state before sides_follow. */
struct sides_before {
    const struct revision_state *side, *canary;
};

static const struct revision_state *canary_of(const struct function_state *f)
{
    return f->base != nullptr ? f->held_canary : f->canary;
}

static void state_follow(struct core *c, struct core_time now, struct function_state *f,
                         const struct catalog_function *known, struct sides_before sides)
{
    const struct revision_state *before = sides.side, *canary_before = sides.canary;
    const struct catalog_revision *r = f->current;
    if (f->base == nullptr) {
        release_run_follow(c, now, f, known);
    }
    scale_changes_follow(c, f, known);
    restart_follow(now, f, known);
    /* A restored function has the index of another log, which may come again in this one. */
    if ((known == nullptr ? 0 : known->index) != f->index || f->side != before) {
        changed(c, f, known, before);
    } else if (canary_of(f) != canary_before) {
        f->replacing = false;
        claim_forget(c, f);
    }
    /* Also without a change: a state that was loaded has the same revision elsewhere in memory. */
    function_group_ask(c, f);
    if (r != nullptr) {
        uint32_t said = spec_priority(&r->spec);
        f->own_priority = said < MANIFEST_PRIORITY_MAX ? said : MANIFEST_PRIORITY_MAX;
    }
    awaited_follow(c, now, f);
    fair_share_follow(c, f);
    keep_warm_follow(c, now, f);
    f->jobs = jobs_function_get(&c->catalog.jobs, f->name, f->hold);
    f->jobs->state = f;
    for (struct revision_state *s = f->sides, *next; s != nullptr; s = next) {
        next = s->next;
        if (s->revision == nullptr) {
            calls_unpin(c, s);
            pinned_calls_fail(c, now, s, STATUS_CONFLICT, PINNED_GONE_TEXT);
            revision_state_release(f, s);
        }
    }
    if (r == nullptr) {
        calls_fail_queue(c, now, f, STATUS_NOT_FOUND, "the function was deleted");
    }
    struct instance *i;
    DL_FOREACH(f->instances, i) {
        if (instance_is_live(i) && f->base == nullptr) {
            i->packed = function_packs(&i->side->revision->spec);
        }
        /* It was started when its revision was current, for holds that do not name a canary. */
        if (i->side == f->held_canary && i->side != canary_before && !i->spent) {
            instance_retire(c, now, i, "its revision is not current");
        }
        instance_changed(c, i);
    }
    rollout_update(c, now, f);
    function_wake(c, f);
}

struct function_state *function_holds_get(struct core *c, struct core_time now,
                                          struct function_state *base, enum hold_kind hold)
{
    if (base->holds[hold] == nullptr) {
        const struct catalog_function *known = catalog_function_find(&c->catalog, base->name);
        struct function_state *f = function_state_new(c, base->name, base, hold);
        const struct sides_before before = {f->side, nullptr};
        sides_follow(c, f, known);
        state_follow(c, now, f, known, before);
    }
    return base->holds[hold];
}

/* f is the function's own state. */
static void follow(struct core *c, struct core_time now, struct function_state *f,
                   const struct catalog_function *known)
{
    for (const struct catalog_revision *r = known != nullptr ? known->revisions : nullptr;
         r != nullptr; r = r->next) {
        f->writes_shared = f->writes_shared || spec_writes_shared(&r->spec);
    }
    struct sides_before before[HOLD_KINDS] = {};
    for (struct function_state *g = f; g != nullptr; g = function_holds_next(g)) {
        before[g->hold] = (struct sides_before){g->side, canary_of(g)};
        sides_follow(c, g, known);
    }
    for (struct function_state *g = f; g != nullptr; g = function_holds_next(g)) {
        state_follow(c, now, g, known, before[g->hold]);
    }
    for (enum hold_kind hold = HOLD_NONE + 1; hold < HOLD_KINDS; hold++) {
        if (f->holds[hold] != nullptr) {
            function_state_release(c, f->holds[hold]);
        } else if (known != nullptr && f->jobs->holds[hold] != nullptr) {
            (void)function_holds_get(c, now, f, hold);
        }
    }
    function_state_release(c, f);
}

void function_state_sync(struct core *c, struct core_time now, const char *name)
{
    const struct catalog_function *known = catalog_function_find(&c->catalog, name);
    struct function_state *f = function_state_find(c, name);
    if (f == nullptr && known == nullptr) {
        return;
    }
    f = f != nullptr ? f : function_state_new(c, known->name, nullptr, HOLD_NONE);
    const bool deployed = known != nullptr && digest_compare(&known->current, &f->side->id) != 0;
    if (known == nullptr || known->index != f->index || deployed || f->canary != nullptr) {
        node_snapshots_follow(c, name);
    }
    /* A staged revision becomes current also if others have withheld the capacity for its trial. */
    const bool is_untested =
        deployed && f->canary != nullptr && f->canary->ready == 0 &&
        (f->release == nullptr || !f->release->passed) &&
        digest_compare(&known->current, &f->canary->id) == 0 && known->release != nullptr &&
        known->release->record.state == RELEASE_DONE && known->release->record.steps_count == 0;
    follow(c, now, f, known);
    if (deployed) {
        trial_start_plan(c, f);
    }
    if (is_untested) {
        trial_start_begin(c, f, true);
    }
}

void function_states_sync_moved(struct core *c, struct core_time now, const char *except)
{
    for (const struct catalog_function *k = c->catalog.functions; k != nullptr; k = k->hh.next) {
        if (k->moved_index == c->catalog.index && strcmp(k->name, except) != 0) {
            function_state_sync(c, now, k->name);
        }
    }
}

void function_states_sync(struct core *c, struct core_time now)
{
    struct function_state *f, *next;
    HASH_ITER(hh, c->functions, f, next) {
        follow(c, now, f, catalog_function_find(&c->catalog, f->name));
    }
    for (struct catalog_function *k = c->catalog.functions; k != nullptr; k = k->hh.next) {
        if (function_state_find(c, k->name) == nullptr) {
            follow(c, now, function_state_new(c, k->name, nullptr, HOLD_NONE), k);
        }
    }
}
