#include "scheduler/core/releases/release_starts.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/health/start_failures.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/namespace_states.h"
#include "scheduler/core/releases/release_groups.h"
#include "scheduler/core/releases/release_runs.h"
#include "scheduler/core/releases/release_sides.h"
#include "scheduler/core/releases/release_split.h"
#include "scheduler/core/scaling/demand.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/core/scaling/scale.h"

#include <string.h>

/* Longer than a claim waits for other victims before it evicts an instance of its own function. */
enum { TURN_US = 5000000 };
/* A release that is held for longer must stay within the quota. */
enum { SURGE_MS_MAX = 3600000 };
/* Long enough to commit the end of a staged deploy. */
enum { PASSED_KEPT_US_MIN = 1000000 };

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static uint64_t divided_up(uint64_t a, uint64_t b)
{
    return (a + b - 1) / b;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* The waiting jobs that may run on either side. */
static uint64_t roots_waiting(const struct core *c, const struct function_state *f)
{
    const uint64_t *following = f->release->following, all = f->jobs->waiting;
    return f->queued + smaller(all - smaller(all, following[0] + following[1]),
                               durable_own_allowance(c, c->round_us, f));
}

uint32_t release_starts_old_demand(const struct core *c, const struct function_state *f)
{
    const uint64_t *following = f->release->following, all = f->jobs->waiting;
    const bool closed = release_split_closes_old(f);
    const uint64_t jobs = closed ? following[0] : all - smaller(all, following[1]);
    return (closed ? 0 : f->queued) + f->side->pinned_count +
           (uint32_t)smaller(jobs, durable_demand(c, f));
}

/* One, or enough for the canary's share of the slots that were busy lately, and for the invocations
 * that must run on it. */
static uint32_t wanted(const struct core *c, const struct function_state *f)
{
    const struct release_run *run = f->release;
    const uint32_t concurrency = f->canary->revision->spec.concurrency;
    const uint64_t share =
        release_split_overflows(f) ? (uint64_t)f->slots + function_demand(c, f)
        : release_split_closes_old(f)
            ? larger(f->handover.slots, f->canary->slots + roots_waiting(c, f))
            : divided_up((uint64_t)f->handover.slots * release_weight(run->record),
                         RELEASE_WEIGHT_ALL);
    const uint64_t window =
        run->record->ending != 0 ? UINT64_MAX : release_rule_window(&run->evidence);
    const uint64_t waiting =
        f->canary->pinned_count +
        (run->following[1] == 0
             ? 0
             : smaller(run->following[1], durable_own_allowance(c, c->round_us, f)));
    const uint64_t slots =
        larger(smaller(share, window), waiting > 0 ? f->canary->slots + waiting : 0);
    const uint64_t count = f->canary->ready == 0 || concurrency == 0
                               ? 1
                               : smaller(divided_up(slots, concurrency), f->bounds.max);
    return count > 1 ? (uint32_t)count : 1;
}

bool release_starts_is_needed(const struct function_state *f)
{
    return f->canary->pinned_count + f->release->following[1] > 0;
}

uint32_t release_starts_lacking(const struct core *c, const struct function_state *f)
{
    const uint32_t want = f->release->passed ? 0 : wanted(c, f);
    const uint32_t have = revision_state_staying(f->canary);
    const struct release_group *g = f->release_group;
    const bool ends = release_group_is_ending(g) ? f->release->record->ending == RELEASE_BACK &&
                                                       !release_starts_is_needed(f)
                                                 : g->worse || g->proposed == RELEASE_BACK;
    return want > have && !ends && f->canary->revision->spec.concurrency > 0 ? want - have : 0;
}

bool release_starts_exceed(const struct core *c, const struct function_state *f)
{
    return f->canary->ready - f->canary->leaving > wanted(c, f);
}

/* The canary's instances count, so that a full cluster can make room for them. While the canary
 * takes all invocations, none waits for the old revision, which must still be tried again. */
uint32_t release_starts_old_min(const struct function_state *f)
{
    const uint32_t canaries = revision_state_staying(f->canary), min = f->bounds.min;
    return min > canaries ? min - canaries : min > 0 || release_split_overflows(f);
}

bool release_starts_may_evict(const struct function_state *f)
{
    const uint64_t old = f->side->ready - f->side->leaving;
    const uint64_t canaries = revision_state_staying(f->canary);
    if (release_is_staged(f)) {
        return canaries == 0;
    }
    if (canaries == 0 && release_group_is_promoting(f->release_group) &&
        f->side->slots + f->side->pinned_count + f->release->following[0] == 0) {
        return true;
    }
    return old > 1 && (canaries == 0 || (canaries + 1) * RELEASE_WEIGHT_ALL <=
                                            (canaries + old) * release_weight(f->release->record));
}

static bool awaits_turn(const struct function_state *f)
{
    return f->canary != nullptr ? !f->release->passed && revision_state_staying(f->canary) == 0
                                : trial_start_is_wanted(f) && f->side->starting == 0;
}

/* While the other trials are under way, the switch is probably nearer than a start of the old
 * revision. So the instance stays for as long as a start takes. */
bool release_starts_is_spare(struct core_time now, const struct instance *i)
{
    const struct function_state *f = i->function;
    if (i->side != f->canary || !f->release->passed) {
        return false;
    }
    const struct function_state *other = f->release_group->members;
    while (other != nullptr && !awaits_turn(other)) {
        other = other->member_next;
    }
    return other != nullptr ||
           now.mono_us - i->ready_us >= larger((uint64_t)f->times.start_us, PASSED_KEPT_US_MIN);
}

/* ---- Whose start is next ---- */

static struct revision_state *next_choose(const struct core *c, struct core_time now,
                                          const struct function_state *f)
{
    const struct release_run *run = f->release;
    if (release_starts_lacking(c, f) == 0) {
        return f->side;
    }
    if (scale_current_wanted(c, now, f) == 0 || start_backs_off(c, now, f, f->side)) {
        return f->canary; /* Also between its failed starts, whose nodes the fleet remembers. */
    }
    if (f->claim.granted > 0) {
        return f->next;
    }
    const bool old_is_awaited = f->awaited.waits > 0 && !release_starts_is_needed(f);
    const bool old_is_down =
        revision_state_staying(f->side) == 0 && (!run->old_lacks_capacity || old_is_awaited);
    if (old_is_down || start_backs_off(c, now, f, f->canary)) {
        return f->side;
    }
    /* A turn that ended while its victims are paused would waste the pause. */
    const bool first_awaits_victims = f->next == f->canary && f->claim.target != nullptr &&
                                      revision_state_staying(f->canary) == 0;
    const bool goes_on = run->turn_us != 0 && now.mono_us - run->turn_us < TURN_US;
    return goes_on || first_awaits_victims ? f->next : f->next == f->side ? f->canary : f->side;
}

/* Makes the next start one of that side. What the function has claimed for the other is lost. */
static void function_next_set(struct core *c, struct function_state *f, struct revision_state *next)
{
    f->next = next;
    claim_forget(c, f);
    function_group_ask(c, f);
    fair_share_follow(c, f);
}

static void following_count(const struct core *c, const struct function_state *f)
{
    uint64_t *following = f->release->following;
    following[0] = following[1] = 0;
    for (int priority = SPAWN_PRIORITY_MAX; priority > 0 && f->jobs->waiting > 0; priority--) {
        for (const struct job_lane *l = f->jobs->lanes[priority]; l != nullptr; l = l->next) {
            const struct release_tag tag = release_tag_of_job(c, l->jobs);
            following[tag.canary] += release_tag_decides(f, tag) ? l->count : 0;
        }
    }
}

static void surge_update(struct core *c, struct core_time now, struct function_state *f)
{
    f->release->may_surge = durable_wall_ms(c, now) < f->release->began_ms + SURGE_MS_MAX &&
                            revision_state_staying(f->side) > 0;
    const bool surges = f->release->may_surge && revision_state_staying(f->canary) > 0;
    quota_surge_set(c, f, surges ? revision_request(f->canary) : (struct resources){});
}

void release_starts_choose(struct core *c, struct core_time now, struct function_state *f)
{
    following_count(c, f);
    surge_update(c, now, f);
    struct revision_state *next = next_choose(c, now, f);
    if (next != f->next) {
        f->release->turn_us = now.mono_us;
        function_next_set(c, f, next);
    }
}

/* ---- Rounds ---- */

/* What the claim has found is lost when the turn passes, so it is kept here. */
static void capacity_note(struct core_time now, const struct function_state *f)
{
    struct release_run *run = f->release;
    if (f->side->ready + f->side->starting > 0) {
        run->old_lacks_capacity = false;
    } else if (f->next == f->side && f->pending_us != 0) {
        run->old_lacks_capacity = f->claim.granted == 0;
    }
    if (revision_state_staying(f->canary) > 0) {
        run->lacking_us = 0;
        run->lacking_why[0] = '\0';
    } else if (f->next == f->canary && f->pending_us != 0) {
        const bool awaits_victims = f->claim.target != nullptr || f->claim.granted > 0;
        run->lacking_us = awaits_victims ? 0 : run->lacking_us != 0 ? run->lacking_us : now.mono_us;
        run->never_fits = f->obstacles.never;
        run->boot_ms = f->obstacles.boot_ms;
        memcpy(run->lacking_why, f->pending_why, sizeof run->lacking_why);
    }
}

/* An instance that has been replaced does not serve again. One on a silent node is not counted,
 * but nothing has replaced it. */
static void leaving_update(struct core *c, struct function_state *f)
{
    const bool serves = f->canary->leaving > 0 && f->canary->ready == f->canary->leaving;
    if (serves == f->release->leaving_serves) {
        return;
    }
    f->release->leaving_serves = serves;
    for (struct instance *i = f->instances; i != nullptr; i = i->next) {
        if (i->side == f->canary && instance_is_leaving(i)) {
            i->leaving.closed |= f->canary->ready > f->canary->leaving;
            instance_refile(c, i);
        }
    }
}

/* The trials of one deploy take turns, so no member's time runs during a turn. */
static void trial_note(struct core_time now, const struct function_state *f)
{
    const struct revision_state *s = f->canary;
    struct release_run *run = f->release;
    run->passed = run->passed || s->ready > 0;
    const bool has_turn = s->starting > 0 || (f->next == s && f->claim.granted > 0);
    if (has_turn && s->failures + s->refused == 0) {
        for (const struct function_state *g = f->release_group->members; g != nullptr;
             g = g->member_next) {
            g->space->trial_us = now.mono_us;
        }
    }
    run->ready_us = larger(run->ready_us, f->space->trial_us);
}

void release_starts_tick(struct core *c, struct core_time now, struct function_state *f)
{
    if (release_is_staged(f)) {
        trial_note(now, f);
    }
    capacity_note(now, f);
    leaving_update(c, f);
    release_starts_choose(c, now, f);
    f->release->is_grown =
        f->canary->starting == 0 &&
        (release_starts_lacking(c, f) == 0 || (f->next == f->canary && f->pending_us != 0));
}
