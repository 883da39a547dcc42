#include "scheduler/core/invocations/queued_children.h"

#include "proto/nested.h"
#include "scheduler/core/base/clock.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/ancestors.h"
#include "scheduler/core/invocations/outcomes.h"
#include "scheduler/core/model/functions.h"

#include <stdio.h>

#define QUEUED "its children were queued"

enum {
    BRIEF_ONE_IN = 10,  /* A smaller part of an attempt, as for a cold start, explains nothing, */
    RECENT_US = 500000, /* unless it has lasted until so shortly before the timeout. */
};

static bool never_starts(const struct function_state *f)
{
    return f == nullptr || f->current == nullptr || f->bounds.max == 0 ||
           (function_serving(f) == 0 &&
            (f->side->failures > 0 || (f->pending_us != 0 && f->obstacles.never)));
}

static void callee_add(struct attempt_children *k, const struct function_state *f)
{
    k->hopeless = k->hopeless || never_starts(f);
    k->served = k->served || (f != nullptr && function_serving(f) > 0);
}

/* One check may reach an ancestor through several of its children. */
static void children_merge(struct attempt_children *to, const struct attempt_children *k)
{
    const bool again = to->seen_us == k->seen_us;
    to->seen_us = k->seen_us;
    to->queued_ms += again ? 0 : k->queued_ms;
    to->hopeless = k->hopeless || (again && to->hopeless);
    to->served = to->served || k->served;
    to->called = to->called || k->called;
}

void queued_children_note(struct core *c, struct core_time now, const struct nested_parent *p,
                          uint64_t period_us)
{
    struct attempt *a = attempt_find(c, p->key.invocation);
    if (a == nullptr || a->instance != nested_parent_instance(c, p)) {
        return;
    }
    const uint64_t began_ms = durable_wall_ms(c, now) - (now.mono_us - a->sent_us) / 1000;
    struct attempt_children k = {.queued_ms = (uint32_t)(period_us / 1000)};
    for (const struct nested_wait *w = p->waits; w != nullptr; w = w->next) {
        const struct job *j = w->waiter != nullptr ? w->waiter->job : nullptr;
        a->children.resumed = a->children.resumed || (j != nullptr && j->created_ms + 1 < began_ms);
        if (j != nullptr ? j->lane != nullptr
                         : w->call != nullptr && w->call->state == ATTEMPT_QUEUED) {
            callee_add(&k, j != nullptr ? j->function->state : w->call->function);
            k.called = k.called || j == nullptr;
            k.seen_us = now.mono_us;
        }
    }
    for (uint32_t depth = 0; k.seen_us != 0 && a != nullptr && depth <= NESTED_DEPTH_MAX; depth++) {
        children_merge(&a->children, &k);
        k.called = k.called && a->job == nullptr; /* A spawned parent outlives the attempt above. */
        a = a->job == nullptr || a->job->waiters != nullptr ? ancestors_parent(c, a) : nullptr;
    }
}

/* The leader's own deadline, due_us, is later than the agent's. */
static uint64_t timeout_at_us(const struct attempt *a)
{
    return a->sent_us + a->attempt_ms * 1000;
}

static bool was_delayed(struct core_time now, const struct attempt *a)
{
    const struct attempt_children *k = &a->children;
    const uint64_t end_us = now.mono_us < timeout_at_us(a) ? now.mono_us : timeout_at_us(a);
    return k->seen_us != 0 &&
           (a->sent_us + (uint64_t)k->queued_ms * 1000 * BRIEF_ONE_IN >= end_us ||
            k->seen_us + RECENT_US >= end_us);
}

/* j is NULL for a call. */
static struct parent_timeout verdict_of(const struct job *j, const struct attempt_children *k)
{
    const struct function_state *f = j != nullptr ? j->function->state : nullptr;
    if (k->hopeless) {
        return (struct parent_timeout){.cause = QUEUED " for a function that cannot start"};
    }
    const bool excused = f != nullptr && f->current != nullptr &&
                         f->current->spec.retries_max > 0 && j->attempt < JOB_ATTEMPTS_MAX &&
                         ((k->resumed && k->served) ||
                          j->attempts < j->failures + j->crashes + QUEUED_CHILDREN_REPEATS_MAX);
    return (struct parent_timeout){excused ? QUEUED ", so no retry was used" : QUEUED, excused};
}

/* A child that runs now may have been queued under the former leader. */
struct parent_timeout queued_children_judge_late(const struct core *c, const struct job *j,
                                                 enum status_code code)
{
    const struct job_family *family =
        code == STATUS_TIMEOUT ? job_family_find(&c->catalog.jobs, j->id) : nullptr;
    struct attempt_children k = {};
    for (const struct job_child *child = family != nullptr ? family->attached : nullptr;
         child != nullptr; child = child->next) {
        if (!child->job->delayed) {
            callee_add(&k, child->job->function->state);
            k.resumed = k.served = true; /* The callee's node may not have registered yet. */
        }
    }
    return k.resumed ? verdict_of(j, &k) : (struct parent_timeout){};
}

struct parent_timeout queued_children_judge(const struct core *c, struct core_time now,
                                            const struct attempt *a, enum status_code code)
{
    if (code == STATUS_TIMEOUT && was_delayed(now, a)) {
        return verdict_of(a->job, &a->children);
    }
    return a->job != nullptr && a->attempt_term != c->term
               ? queued_children_judge_late(c, a->job, code)
               : (struct parent_timeout){};
}

const char *queued_children_explain(struct parent_timeout t, const char *message,
                                    char text[REASON_BYTES_MAX])
{
    if (t.cause == nullptr) {
        return message;
    }
    (void)snprintf(text, REASON_BYTES_MAX, "%.150s; %s", message != nullptr ? message : "",
                   t.cause);
    return text;
}

void queued_children_pace(struct core_time now, const struct attempt *a, enum status_code code)
{
    struct function_state *f = a->function;
    const struct attempt_children *k = &a->children;
    if (code != STATUS_TIMEOUT || !was_delayed(now, a)) {
        const bool had_time =
            k->queued_ms == 0 || now.mono_us + k->queued_ms * 1000ULL < timeout_at_us(a);
        f->parents_max += f->parents_max != 0 && f->jobs->waiting > 0 && had_time;
    } else if (k->called && k->served && !k->hopeless && a->sent_us >= f->parents_cut_us) {
        f->parents_max = (f->jobs->running + 1) / 2;
        f->parents_cut_us = now.mono_us;
    }
}
