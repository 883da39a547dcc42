#include "scheduler/core/scaling/moves.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/scaling/move_plan.h"
#include "scheduler/placement/preemption_policy.h"

#include <string.h>

enum {
    SEARCH_EVERY_US = 500000,
    PENDING_US = 1500000,  /* for a search that lacks the core's effort */
    DELAYED_US = 30000000, /* the longest wait for a search */
    STALLED_US = 3000000,
    RETRY_US = 10000000, /* after a failure; long enough for a deadlock to be reported */
    PLANS_MAX = 4,       /* in a row: placement may put a replacement in the child's way again */
    /* A namespace's searches get a quarter of the core's effort. A child's first search may
     * run further ahead of that, so that other children's repeated searches cannot prevent it. */
    SPACE_STEPS_A_MS = EFFORT_STEPS_A_MS / 4,
    AHEAD_US = 1000000,
    FIRST_AHEAD_US = 4000000,
};

static const struct instance *first_candidate(const struct function_state *f)
{
    return f->outdated > 0 && f->moves.progress_us != 0 ? f->instances : NULL;
}

/* The child that f's instances move for; NULL: it no longer waits. */
static struct function_state *child_find(const struct core *c, const struct function_state *f)
{
    struct function_state *child = function_state_find(c, f->moves.child.text);
    return child != NULL && child->current != NULL && awaited_lacks_instance(child) ? child : NULL;
}

/* A replaced instance may take long to finish its calls. Meanwhile, the function gets the node back
 * if it loses the replacement. */
bool moves_vacate(const struct core *c, const struct function_state *f, const struct node *n)
{
    const struct instance *i = first_candidate(f);
    while (i != NULL && !(instance_is_moving(i) && i->node == n)) {
        i = i->next;
    }
    return i != NULL && (rollout_serves(i) || (child_find(c, f) != NULL &&
                                               revision_state_staying(f->side) >= f->bounds.min));
}

bool moves_lack_replacement(const struct function_state *f)
{
    const struct instance *i = first_candidate(f);
    while (i != NULL && !(instance_is_moving(i) && rollout_serves(i))) {
        i = i->next;
    }
    return i != NULL && revision_state_staying(f->side) < f->bounds.min;
}

bool moves_are_awaited(struct core_time now, const struct function_state *f)
{
    return f->moves.awaited_us != 0 && now.mono_us - f->moves.awaited_us < SEARCH_EVERY_US;
}

bool moves_may_be_adopted(const struct core *c, const struct function_state *f)
{
    return f->moves.adopted_us != 0 &&
           c->round_us < f->moves.adopted_us + PREEMPTION_SLICE_US_MAX && f->current != NULL &&
           f->canary == NULL && !headroom_applies(f) && f->side->starting > 0 &&
           revision_state_staying(f->side) > f->bounds.min;
}

bool moves_search_is_overdue(const struct core *c, const struct function_state *f,
                             uint64_t since_us)
{
    return awaited_lacks_instance(f) && f->claim.granted == 0 && f->moves.no_plan_us < since_us &&
           c->round_us >= f->moves.search_us && c->round_us < since_us + DELAYED_US;
}

bool moves_are_pending(const struct core *c, const struct function_state *f)
{
    const struct moves *m = &f->moves;
    const uint64_t since_us = m->awaited_us > f->claim.since_us ? m->awaited_us : f->claim.since_us;
    /* To hold a child back costs effort in each round, so the core must have some to spare. */
    if (f->space->moves_paid_us > c->round_us + AHEAD_US && effort_allows(&c->effort, true) &&
        moves_search_is_overdue(c, f, since_us)) {
        return true;
    }
    return awaited_lacks_instance(f) &&
           (f->claim.since_us == 0 ||
            (m->no_plan_us < since_us && c->round_us < since_us + PENDING_US));
}

static void search_put_off(struct function_state *f, uint64_t until_us)
{
    f->moves.search_us = until_us > f->moves.search_us ? until_us : f->moves.search_us;
}

static void move_order(struct core *c, struct core_time now, struct function_state *f,
                       struct instance *i)
{
    struct function_state *g = i->function;
    memcpy(g->moves.child.text, f->name, sizeof g->moves.child.text);
    g->moves.progress_us = f->moves.awaited_us = now.mono_us;
    decisions_of(c, now, ABOUT(.function = g->name),
                 "move an instance off %s: parents wait for %s, which needs its capacity",
                 i->node->name, decisions_other(g->name, f->name));
    decisions_of(c, now, ABOUT(.function = f->name), "wait for an instance of %s to move off %s",
                 decisions_other(f->name, g->name), i->node->name);
    leaving_order(c, i, LEAVE_CHILD, true);
}

static void search_pay(struct core *c, struct core_time now, struct namespace_state *s,
                       uint64_t steps)
{
    const uint64_t from_us = s->moves_paid_us > now.mono_us ? s->moves_paid_us : now.mono_us;
    s->moves_paid_us = from_us + steps * 1000 / SPACE_STEPS_A_MS;
    effort_spend(&c->effort, steps);
}

void moves_search(struct core *c, struct core_time now, struct function_state *f)
{
    struct moves *m = &f->moves;
    if (m->awaited_us < f->claim.since_us || now.mono_us - m->awaited_us >= RETRY_US) {
        m->plans = 0;
    }
    /* A child that is only held back for its callee could start at once if nothing can move. */
    const uint64_t delay_us = f->headroom.callee.text[0] != '\0' ? 0 : SEARCH_EVERY_US;
    const bool is_first = m->no_plan_us < f->claim.since_us || m->no_plan_us < m->needed_us;
    const uint64_t ahead_us = is_first ? FIRST_AHEAD_US : AHEAD_US;
    if (!awaited_lacks_instance(f) || f->claim.granted > 0 || now.mono_us < m->search_us ||
        now.mono_us - f->claim.since_us < delay_us || !quota_allows(c, f) ||
        f->space->moves_paid_us > now.mono_us + ahead_us) {
        return;
    }
    const bool grows = f->obstacles.booting || f->obstacles.boot_ms != 0;
    const struct move_plan plan =
        grows || m->plans == PLANS_MAX ? (struct move_plan){0} : move_plan_find(c, now, f);
    for (size_t k = 0; k < plan.count; k++) {
        move_order(c, now, f, plan.moved[k]);
    }
    for (size_t k = 0; k < plan.count; k++) {
        rollout_update(c, now, plan.moved[k]->function);
    }
    m->plans += plan.count > 0;
    m->no_plan_us = plan.count == 0 ? now.mono_us : 0;
    m->search_us = now.mono_us + SEARCH_EVERY_US;
    search_pay(c, now, f->space, plan.steps);
}

void moves_look(struct core *c, struct core_time now, struct instance *i)
{
    struct function_state *g = i->function;
    if (!instance_is_moving(i) || g->current == NULL) {
        return;
    }
    if (i->state != INSTANCE_READY || !rollout_serves(i)) {
        g->moves.moved_us = now.mono_us;
        return;
    }
    const bool starts = g->side->starting + g->claim.granted > 0;
    g->moves.progress_us = starts || g->claim.target != NULL ? now.mono_us : g->moves.progress_us;
    const bool fails =
        !move_plan_can_replace(c, now, g) || now.mono_us - g->moves.progress_us > STALLED_US;
    struct function_state *f = child_find(c, g);
    if (f != NULL) {
        f->moves.awaited_us = now.mono_us;
        search_put_off(f, now.mono_us + (fails ? RETRY_US : SEARCH_EVERY_US));
    }
    if (fails || (f == NULL && !starts)) {
        decisions_of(c, now, ABOUT(.function = g->name), "the instance on %s does not move: %s",
                     i->node->name,
                     fails ? "it cannot be replaced now" : "its capacity is no longer needed");
        leaving_revoke(c, i);
        rollout_update(c, now, g);
    }
}
