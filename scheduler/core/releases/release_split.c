/* Each invocation earns the canary the step's weight as credit, and each that the canary takes
 * costs RELEASE_WEIGHT_ALL. The credit at which it is due is drawn at random each time. A fixed
 * turn would give the canary the same kind of request from a caller that repeats a pattern. */
#include "scheduler/core/releases/release_split.h"

#include "proto/nested.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/releases/release_groups.h"
#include "scheduler/core/releases/release_runs.h"

/* A canary that was busy catches up by at most one invocation. Browsers that stay with it can put
 * it further ahead, and then it gets no new ones. */
enum { CREDIT_MAX = 2 * RELEASE_WEIGHT_ALL, CREDIT_MIN = -100 * RELEASE_WEIGHT_ALL };

static int32_t weight_of(const struct release_group *g)
{
    return (int32_t)release_weight(release_group_record(g));
}

void release_split_begin(struct core_time now, struct release_group *g)
{
    g->credit = 0;
    g->threshold = 1;
    g->canary_us = now.mono_us;
}

bool release_split_overflows(const struct function_state *f)
{
    return f->side->ready == 0 && !f->handover.old_serves && f->canary->ready > 0 &&
           weight_of(f->release_group) > 0 &&
           (f->side->failures > 0 || f->side->refused > 0 || f->release->old_lacks_capacity);
}

bool release_split_closes_old(const struct function_state *f)
{
    return f->release_group->old_is_closed;
}

static bool is_wanted(const struct release_group *g)
{
    return weight_of(g) > 0 && g->proposed != RELEASE_BACK &&
           (!g->worse || release_group_is_ending(g));
}

/* The roots of other members must not send it more children than its own window allows. */
static bool is_unproven_and_full(const struct function_state *f)
{
    const struct release_count *n = &f->release->evidence.total.canary;
    return n->results == n->failures + n->rejections + n->unfinished &&
           f->release->open + f->release->following[true] + f->canary->pinned_count >=
               RELEASE_UNPROVEN_MAX + n->rejections + n->unfinished;
}

/* Without the old side, one invocation at a time is better than none. */
static bool window_is_open(const struct function_state *f)
{
    const struct release_group *g = f->release_group;
    if (release_group_is_ending(g) ||
        (f->canary != nullptr && g->open == 0 && release_split_overflows(f))) {
        return true;
    }
    for (const struct function_state *each = g->members; each != nullptr && each->canary != nullptr;
         each = each->member_next) {
        if (each != f && is_unproven_and_full(each) && nested_may_call(&f->current->spec)) {
            return false;
        }
    }
    return g->open < release_rule_window(&g->roots) &&
           (f->canary == nullptr || f->release->open < release_rule_window(&f->release->evidence));
}

bool release_split_is_due(const struct function_state *f)
{
    const struct release_group *g = f->release_group;
    return is_wanted(g) && window_is_open(f) &&
           (release_group_is_ending(g) || g->credit + weight_of(g) >= g->threshold ||
            (f->canary != nullptr && release_split_overflows(f)));
}

/* Until the canary has had a success, its browsers must not raise the cost of a broken revision. */
bool release_split_keeps_browsers(const struct function_state *f)
{
    const struct release_count *n = &f->release_group->roots.total.canary;
    return is_wanted(f->release_group) && (f->canary == nullptr || f->canary->ready > 0) &&
           (n->results > n->failures + n->rejections + n->unfinished || window_is_open(f));
}

static void credit_note(struct core *c, struct release_group *g, bool canary)
{
    g->credit += weight_of(g);
    if (canary) {
        g->credit -= RELEASE_WEIGHT_ALL;
        g->threshold = 1 + (int32_t)(c->env.random(c->env.data) % RELEASE_WEIGHT_ALL);
    }
    g->credit = g->credit > CREDIT_MAX   ? CREDIT_MAX
                : g->credit < CREDIT_MIN ? CREDIT_MIN
                                         : g->credit;
}

/* A function that has not changed runs both sides in the same instances. */
static bool side_choose(const struct attempt *a, const struct instance *i)
{
    const struct function_state *f = i->function;
    if (f->canary != nullptr) {
        return i->side == f->canary;
    }
    if (a->release.by != SIDE_BY_SPLIT) {
        return a->release.tag.canary;
    }
    if (release_group_record(f->release_group)->ending == 0 && a->job != nullptr &&
        a->job->avoids_canary) {
        return false;
    }
    return release_group_is_newcomer(f)
               ? release_group_record(f->release_group)->ending != RELEASE_BACK
               : release_split_is_due(f);
}

/* The attempt stays open until release_results_close. */
static void window_enter(struct attempt *a)
{
    struct function_state *f = a->function;
    a->release.window = f->release_group->window;
    f->release_group->open += a->release.by != SIDE_BY_PARENT;
    if (f->canary != nullptr) {
        f->release->open++;
    }
}

void release_split_sent(struct core *c, struct core_time now, struct attempt *a,
                        const struct instance *i)
{
    const struct function_state *f = i->function;
    struct release_group *g = f->release_group;
    if (!release_group_splits(g)) {
        return;
    }
    const bool canary = side_choose(a, i), is_root = a->release.by <= SIDE_BY_BROWSER;
    a->release.tag = (struct release_tag){g->key, canary};
    a->release.aside = !canary && a->release.by == SIDE_BY_SPLIT &&
                       (!window_is_open(f) || (f->canary != nullptr && f->canary_free == nullptr));
    if (release_group_is_newcomer(f)) {
        return; /* It has no other side, so it takes nothing of the canary's share. */
    }
    g->canary_us = is_root && canary ? now.mono_us : g->canary_us;
    /* A bystander still chooses sides, since its browsers may use other members. */
    if (canary && a->release.by != SIDE_BY_CALLER && !release_group_is_bystander(f)) {
        window_enter(a);
    }
    if (is_root && a->named == nullptr && (f->canary == nullptr || !release_split_overflows(f))) {
        credit_note(c, g, canary);
    }
}
