/* The first row of `skep why` for work that waits for capacity: the rule of
 * docs/concepts/fair-sharing.md that decides, how long the wait can last, and the remedy. */
#include "common/units.h"
#include "scheduler/core/holds/hold_shares.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/nested_waits.h"
#include "scheduler/core/invocations/outcomes.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/query/blockers.h"
#include "scheduler/core/query/capacity_texts.h"
#include "scheduler/core/scaling/preemption.h"

#include <inttypes.h>
#include <string.h>

enum rule { NONE, ORDER, EVICTION, TURNS, MINIMUMS, CHILDREN, CALLERS, STUCK, DEPLOYS, QUOTA };

#define SOONER "to start sooner, raise placement.priority or add a node"
#define SMALLER "lower resources or add a node"

static const struct {
    const char *key, *title, *remedy;
} rules[] = {
    [ORDER] = {"order", "Order", SOONER},
    [EVICTION] = {"eviction", "Eviction", SOONER},
    [TURNS] = {"turns", "Turns", SOONER},
    [MINIMUMS] = {"minimums", "Minimums",
                  "lower that scaling.min, raise placement.priority or add a node"},
    [CHILDREN] = {"children", "Children", SMALLER},
    [CALLERS] = {"callers", "Callers", SMALLER},
    [STUCK] = {"stuck_trees", "Stuck trees",
               "give the callee scaling.min or a higher scaling.max, " SMALLER},
    [DEPLOYS] = {"deploys", "Deploys", "add a node for the extra instance"},
    [QUOTA] = {"quota", "Quota", ""},
};

/* The text follows the name of the instance's function. A verdict without a row never makes a
 * claimant wait by itself. */
static const struct {
    enum rule rule;
    const char *text;
} verdicts[PREEMPTION_RULES] = {
    [PREEMPT_TIME_SLICE] = {TURNS, "has its time slice"},
    [PREEMPT_STARVATION] = {TURNS, "comes earlier in the order, and keeps its instance"},
    [PREEMPT_REPLACED] = {DEPLOYS, "looks for other capacity, before it stops an old instance,"},
    [PREEMPT_RELOCATED] = {MINIMUMS, "can restart an instance elsewhere, but has its time slice"},
    [PREEMPT_TAKEOVER] = {EVICTION, "keeps its instance until another has started, probably"},
    [KEEP_OWN] = {ORDER, "already holds all the capacity that it can get"},
    [KEEP_HIGHER_PRIORITY] = {ORDER, "has a higher priority, and keeps the capacity for as long "
                                     "as it needs it"},
    [KEEP_WITHIN_SHARE] = {ORDER, "is within its fair share, and keeps the capacity for as long "
                                  "as it needs it"},
    [KEEP_MINIMUM] = {MINIMUMS, "keeps the instances of its scaling.min, with no time limit"},
    [KEEP_LAST_MINIMUM] = {MINIMUMS,
                           "keeps the last instance of its scaling.min, with no time limit"},
    [KEEP_STARTING] = {TURNS, "is starting its first instance, which gets a time slice"},
    [KEEP_PARENT] = {CHILDREN, "holds the capacity while it waits for this function, until other "
                               "work ends or the tree counts as stuck"},
    [KEEP_LONG_WORK] = {EVICTION, "has a stream or a long call on its only instance, which takes "
                                  "new work"},
    [KEEP_STOP_HANGS] = {EVICTION, "has an instance that is slow to stop"},
    [KEEP_IN_USE] =
        {DEPLOYS,
         "uses its instance, and a trial evicts only an instance that has idled for a second"},
};

struct rule_answer {
    enum rule rule;
    struct line cause;
    const char *remedy; /* NULL: the rule's; empty: none */
};

static void answer_row(struct table *t, const char *subject, const struct rule_answer *a)
{
    const char *remedy = a->remedy != nullptr ? a->remedy : rules[a->rule].remedy;
    struct line l = {.text = ""};
    line_say(&l, "%s: %s%s%s", rules[a->rule].title, a->cause.text, remedy[0] != '\0' ? "; " : "",
             remedy);
    line_row(t, subject, "rule", &l);
    put(t, "rule", VALUE_TEXT, rules[a->rule].key);
}

/* ---- One instance ---- */

static void say_holder(struct rule_answer *a, const struct claimant *k, const struct victim *v)
{
    const struct function_state *g = v->instance->function;
    line_say(&a->cause, "%s%s ", g->hold != HOLD_NONE ? "a sandbox or shell of " : "",
             why_other_name(k->core, k->function, g->name));
    /* A function and its sandboxes have one priority, and a lower priority yields already. */
    if (strcmp(g->name, k->function->name) == 0 || g->priority < k->function->priority) {
        a->remedy = v->verdict.rule == PREEMPT_REPLACED ? nullptr : SMALLER;
    }
}

static void say_verdict(struct rule_answer *a, const struct claimant *k, const struct victim *v)
{
    const struct instance *i = v->instance;
    const enum preemption_rule rule = v->verdict.rule;
    const bool known = verdicts[rule].rule != NONE;
    const int64_t left_us =
        rule == KEEP_LONG_WORK ? (int64_t)i->timeout_us - k->waited_us : v->verdict.grace_us;
    a->rule = known ? verdicts[rule].rule : EVICTION;
    say_holder(a, k, v);
    if (v->prefetches) {
        line_say(&a->cause,
                 "keeps an old instance serving until %s has fetched the new revision, and then "
                 "replaces it in place",
                 i->node->name);
        a->remedy = "";
        return;
    }
    line_say(&a->cause, "%s", known ? verdicts[rule].text : "keeps its instance");
    if (left_us > 0 && left_us != PREEMPTION_NEVER) {
        line_say(&a->cause, " for another %" PRId64 " s", seconds_up(left_us));
    }
    if (i->function == k->function &&
        (rollout_is_on(k->function) || k->function->canary != nullptr)) {
        a->rule = DEPLOYS;
    } else if (rule == KEEP_LAST_MINIMUM && i->function->space != k->function->space) {
        a->remedy = "ask an operator for a quota on that namespace, raise "
                    "placement.priority or add a node";
    }
}

/* ---- A function that may evict ---- */

static void say_work(struct rule_answer *a, const struct claimant *k, const struct victim *v)
{
    a->rule = v->verdict.rule == PREEMPT_REPLACED ? DEPLOYS : EVICTION;
    say_holder(a, k, v);
    if (v->instance->spent) {
        line_say(&a->cause, "%s",
                 hold_shares_interrupt_us(k, v) != PREEMPTION_NEVER
                     ? "ends after a notice period"
                     : "keeps the capacity for its session");
        return;
    }
    line_say(&a->cause, "%s",
             a->rule == DEPLOYS ? "replaces an old instance in place, after its running work"
                                : "finishes its running work first");
}

/* A grace period decides unless an attempt is likely to outlast it. */
static void say_plan(struct rule_answer *a, const struct claimant *k,
                     const struct preemption_plan *p)
{
    const struct plan_wait w = plan_wait_of(k, p);
    if (w.graced != nullptr &&
        (w.attempt == nullptr ||
         (w.graced->verdict.grace_us >= p->ready_us &&
          run_times_fit(&w.attempt->function->times, 0, w.graced->verdict.grace_us)))) {
        say_verdict(a, k, w.graced);
        line_say(&a->cause, "%s",
                 w.attempt != nullptr ? ", and then finishes its running work" : "");
    } else if (p->ready_us > 0) {
        say_work(a, k, w.attempt != nullptr ? w.busy : &p->victims[p->count - 1]);
        line_say(&a->cause, "%s", w.attempt == nullptr ? ", within its timeout" : "");
    } else {
        a->rule = EVICTION;
        a->remedy = "";
        line_say(&a->cause, "it can evict an instance as soon as its queue justifies a start");
    }
    if (w.attempt != nullptr && p->ready_us > 0) {
        line_say(&a->cause, ", which has at most %" PRId64 " s left", seconds_up(w.attempt_us));
    }
}

/* ---- A function without a plan ---- */

static void say_callee(struct rule_answer *a, const struct claimant *k, const char *callee)
{
    a->rule = CALLERS;
    line_say(&a->cause, "it leaves the remaining capacity to its callee, %s, until other work ends",
             why_other_name(k->core, k->function, callee));
}

/* The first `needed` instances are all evictable, and yet the function has no plan. */
static void say_unplanned(struct rule_answer *a, const struct claimant *k, const struct blockers *b,
                          size_t needed)
{
    const struct function_state *f = k->function;
    const struct function_state *holder =
        (b->node != nullptr ? &b->node->scope : &f->space->scope)->holder;
    struct headroom_check h = {
        .core = k->core, .function = f, .gone = b->all, .gone_count = needed};
    if (headroom_applies(f) && !headroom_allows(&h, b->node) && h.lacking != nullptr) {
        say_callee(a, k, h.lacking->name);
    } else if (holder != nullptr && holder != f) {
        a->rule = ORDER;
        line_say(&a->cause, "%s comes first, and has reserved the capacity until it starts",
                 why_other_name(k->core, f, holder->name));
    } else if (needed > 1 && !k->starved && preemption_wanted(k->core, k->now, f) > 0) {
        a->rule = ORDER;
        line_say(&a->cause, "another instance would leave others below their fair share, so it "
                            "waits until they need less");
    } else if (needed > 0) {
        say_plan(a, k,
                 &(struct preemption_plan){
                     .victims = b->all, .count = needed, .ready_us = b->all[needed - 1].ready_us});
    }
}

/* Opens the blockers of the node that is easiest to get. False: instances are not the obstacle. */
static bool easiest_open(struct blockers *out, const struct claimant *k)
{
    const struct node *best = nullptr;
    enum firmness least = FIRM_NOT;
    int64_t soonest_us = 0;
    for (const struct node *n = k->core->nodes; n != nullptr; n = n->hh.next) {
        if (fleet_failing_empty(k->function->group, n->placed) != 0) {
            continue;
        }
        struct blockers b;
        blockers_open(&b, k, n);
        const size_t needed = blockers_needed(&b);
        const struct victim *v = needed > 0 && needed <= b.count ? &b.all[needed - 1] : nullptr;
        const enum firmness firmness = v != nullptr ? blocker_firmness(v) : FIRM_NOT;
        const int64_t ready_us = v != nullptr ? v->ready_us : -1;
        if (needed <= b.count &&
            (best == nullptr || firmness < least || (firmness == least && ready_us < soonest_us))) {
            best = n;
            least = firmness;
            soonest_us = ready_us;
        }
        blockers_close(&b);
    }
    if (best != nullptr) {
        blockers_open(out, k, best);
    }
    return best != nullptr;
}

static void say_blockers(struct rule_answer *a, const struct claimant *k)
{
    struct blockers b;
    if (k->function->obstacles.quota) {
        blockers_open(&b, k, nullptr);
    } else if (!easiest_open(&b, k)) {
        return;
    }
    const size_t needed = blockers_needed(&b);
    if (needed > 0 && needed <= b.count && blocker_firmness(&b.all[needed - 1]) != FIRM_NOT) {
        say_verdict(a, k, &b.all[needed - 1]);
    } else if (needed <= b.count) {
        say_unplanned(a, k, &b, needed);
    }
    blockers_close(&b);
}

static void say_capacity(struct rule_answer *a, const struct claimant *k)
{
    const struct function_state *f = k->function;
    struct preemption_plan plan;
    uint64_t steps = 0;
    if (claim_granted_node(f) != nullptr) {
        a->rule = EVICTION;
        a->remedy = "";
        line_say(&a->cause, "it starts once the evicted instances stop, within their stop_grace");
    } else if (f->claim.target != nullptr &&
               preemption_plan_open(&plan, k, f->claim.target, &steps)) {
        say_plan(a, k, &plan);
        preemption_plan_close(&plan);
    } else {
        say_blockers(a, k);
    }
}

/* ---- Quotas ---- */

void line_quota_command(struct line *l, const struct namespace_state *n, enum quota_resource r,
                        int64_t amount, bool round_up)
{
    const int64_t mib = 1 << 20;
    const int64_t step = r == QUOTA_GPUS ? 1000 : r == QUOTA_MEMORY && amount > mib ? mib : 1;
    const uint64_t steps = (uint64_t)((amount + (round_up ? step - 1 : 0)) / step);
    line_say(l, "skep setting set namespace.%s.", n->name.text);
    if (r == QUOTA_GPUS) {
        line_say(l, "gpus %" PRIu64, steps);
        return;
    }
    char value[UNIT_STRING_BYTES];
    unit_format(r == QUOTA_CPU ? UNIT_CPU : UNIT_BYTES, steps * (uint64_t)step, value);
    line_say(l, "%s %s", r == QUOTA_CPU ? "cpu" : "memory", value);
}

/* `within` says what happens inside the quota. */
static void quota_row(struct table *t, const char *subject, const struct function_state *f,
                      struct rule_answer *within)
{
    static const struct resources nothing[HOLDINGS];
    const enum quota_resource r = quota_exceeded(f, nothing);
    if (r == QUOTA_RESOURCES) {
        within->remedy = "lower resources or raise the namespace's quota";
        if (within->rule != NONE) {
            answer_row(t, subject, within);
        }
        return;
    }
    const struct resources one = function_request(f);
    const int64_t wanted =
        quota_amount(resources_add(holdings_total(f->space->share.held), one, 1), r);
    const int64_t limit = f->space->quota.limits[r]; /* A reservation may fill the rest. */
    struct rule_answer a = {.rule = QUOTA};
    line_say(&a.cause,
             "another instance would exceed the quota of namespace %s%s%s; to allow it, run ",
             f->space->name.text, within->rule != NONE ? ", where " : "",
             within->rule != NONE ? within->cause.text : "");
    line_quota_command(&a.cause, f->space, r,
                       wanted > limit ? wanted : limit + quota_amount(one, r), true);
    answer_row(t, subject, &a);
}

static void rule_row(const struct core *c, const struct function_state *f, const char *subject,
                     struct table *t)
{
    if (f->current == nullptr || f->pending_us == 0) {
        return;
    }
    struct rule_answer a = {.rule = NONE};
    if (!f->obstacles.never && !f->pending_for_good && c->nodes != nullptr) {
        const struct claimant k = claimant_of(c, t->now, f);
        line_say(&a.cause, "%s",
                 f->hold != HOLD_NONE ? "a sandbox or shell needs its own instance, and " : "");
        say_capacity(&a, &k);
    }
    if (f->obstacles.quota) {
        quota_row(t, subject, f, &a);
    } else if (a.rule != NONE) {
        a.remedy = f->obstacles.booting ? "a pool is booting a machine for it" : a.remedy;
        answer_row(t, subject, &a);
    }
}

void why_rule(const struct core *c, const struct function_state *f, const char *subject,
              struct table *t)
{
    for (; f != nullptr; f = strcmp(subject, f->name) == 0 ? function_holds_next(f) : nullptr) {
        rule_row(c, f, subject, t);
    }
}

/* ---- Parents ---- */

/* The function at which the awaited child is queued; NULL: it is not queued. */
static const char *queued_at(const struct nested_wait *w)
{
    if (w->call != nullptr) {
        return w->call->state == ATTEMPT_QUEUED ? w->call->function->name : nullptr;
    }
    return w->waiter != nullptr && w->waiter->job->lane != nullptr ? w->waiter->job->function->name
                                                                   : nullptr;
}

void why_rule_of_parent(const struct core *c, const char *subject, struct table *t)
{
    struct id128 id;
    const bool is_id = status_is_ok(id_parse(subject, INVOCATION_PREFIX, &id, nullptr));
    const char *callee = nullptr;
    bool stuck = false;
    for (const struct nested_parent *p = c->nested != nullptr ? c->nested->parents : nullptr;
         p != nullptr && !stuck; p = p->hh.next) {
        const bool asked = (is_id ? id_compare(p->key.invocation, id) == 0
                                  : strcmp(p->function.text, subject) == 0) &&
                           gate_sees(c, p->function.text);
        for (const struct nested_wait *w = asked ? p->waits : nullptr; w != nullptr; w = w->next) {
            if (queued_at(w) != nullptr) {
                callee = queued_at(w);
                stuck = p->stuck_us != 0;
            }
        }
    }
    if (callee == nullptr) {
        return;
    }
    const bool named = gate_sees(c, callee);
    struct rule_answer a = {.rule = stuck ? STUCK : CHILDREN, .remedy = stuck ? nullptr : ""};
    line_say(&a.cause, "its children are queued for %s",
             named ? callee : "a function that you may not see");
    if (stuck) {
        line_say(&a.cause, " behind waiting parents, of which the newest runs again or gets "
                           "skep.Busy within seconds");
    } else {
        line_say(&a.cause, ", and a parent waits for them until its timeout; %s%s",
                 named ? "to shorten that queue, see skep why "
                       : "ask its owner for more instances",
                 named ? callee : "");
    }
    answer_row(t, subject, &a);
}
