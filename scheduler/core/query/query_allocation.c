/* The rows of `skep why` that explain a function's wait for capacity: its share, who holds the
 * capacity, and which attempt it waits for or why it evicts nothing. Functions of other namespaces
 * are never named. */
#include "common/units.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/core/scaling/namespace_capacity.h"
#include "scheduler/core/scaling/preemption.h"
#include "scheduler/core/scaling/preemption_search.h"

#include <inttypes.h>

enum { HOLDERS_SHOWN = 3 };

static const char *plural(int64_t count)
{
    return count == 1 ? "" : "s";
}

static int64_t seconds(int64_t us)
{
    return (us + 999999) / 1000000;
}

/* ---- Shares ---- */

/* "4 instances (CPU 2, memory 1Gi)" */
static void say_holdings(struct line *l, struct resources r)
{
    char cpu[UNIT_STRING_BYTES], memory[UNIT_STRING_BYTES];
    unit_format(UNIT_CPU, (uint64_t)r.cpu_millis, cpu);
    unit_format(UNIT_BYTES, (uint64_t)r.memory_bytes, memory);
    line_say(l, "%" PRId64 " instance%s", r.instances, plural(r.instances));
    if (r.instances > 0) {
        line_say(l, " (CPU %s, memory %s", cpu, memory);
        if (r.gpu_millis > 0) {
            line_say(l, ", GPUs %.10g", (double)r.gpu_millis / 1000);
        }
        line_say(l, ")");
    }
}

static void say_share(struct line *l, const struct claimant *k)
{
    const struct function_state *f = k->function;
    const struct namespace_capacity n = namespace_capacity_of(k->core, f->space->name.text);
    line_say(l, "%s has ", f->name);
    say_holdings(l, holdings_total(f->share.held));
    line_say(l,
             " and priority %u, and has lacked capacity for %" PRId64 " s; namespace %s holds "
             "%" PRIu64 "%% of the cluster, and its fair share is %" PRIu64 "%% (weight %" PRIu64
             ")",
             f->priority, k->waited_us / 1000000, n.name, (n.share_milli + 5) / 10,
             (n.fair_share_milli + 5) / 10, n.weight);
}

/* Whether g holds more than h of what f needs. */
static bool holds_more(const struct function_state *f, const struct function_state *g,
                       const struct function_state *h)
{
    const struct resources a = holdings_total(g->share.held), b = holdings_total(h->share.held);
    if (function_next_spec(f)->gpu_count > 0 && a.gpu_millis != b.gpu_millis) {
        return a.gpu_millis > b.gpu_millis;
    }
    return g->share.parts[SHARE_COMPUTE].base + g->share.parts[SHARE_COMPUTE].surplus >
           h->share.parts[SHARE_COMPUTE].base + h->share.parts[SHARE_COMPUTE].surplus;
}

static void holders_insert(const struct function_state *f, const struct function_state *g,
                           const struct function_state *top[HOLDERS_SHOWN])
{
    for (size_t k = 0; k < HOLDERS_SHOWN && g != NULL; k++) {
        if (top[k] == NULL || holds_more(f, g, top[k])) {
            const struct function_state *displaced = top[k];
            top[k] = g;
            g = displaced;
        }
    }
}

/* The largest functions of f's namespace, then the other namespaces together. */
static void say_holders(struct line *l, const struct core *c, const struct function_state *f)
{
    const struct function_state *top[HOLDERS_SHOWN] = {NULL};
    for (const struct function_state *g = f->space->functions; g != NULL; g = g->space_next) {
        if (g != f && holdings_total(g->share.held).instances > 0 && gate_sees(c, g->name)) {
            holders_insert(f, g, top);
        }
    }
    for (size_t k = 0; k < HOLDERS_SHOWN && top[k] != NULL; k++) {
        line_say(l, "%s%s, with priority %u, holds ", k == 0 ? "" : "; ", top[k]->name,
                 top[k]->priority);
        say_holdings(l, holdings_total(top[k]->share.held));
    }
    struct resources others = {0};
    for (const struct namespace_state *n = c->namespaces; n != NULL; n = n->hh.next) {
        others = resources_add(others, holdings_total(n->share.held), n != f->space);
    }
    if (others.instances > 0 && !f->obstacles.quota) {
        line_say(l, "%sother namespaces hold ", l->used == 0 ? "" : "; ");
        say_holdings(l, others);
    }
}

/* ---- Preemption ---- */

static const struct attempt *last_to_end(const struct claimant *k, const struct instance *i)
{
    const struct attempt *last = NULL;
    int64_t last_us = 0;
    for (const struct attempt *a = i->attempts; a != NULL; a = a->next) {
        const int64_t left_us =
            run_times_remaining_us(&i->function->times, (int64_t)(k->now.mono_us - a->sent_us));
        last = left_us > last_us ? a : last;
        last_us = left_us > last_us ? left_us : last_us;
    }
    return last;
}

static void say_awaited(struct line *l, const struct claimant *k, const struct victim *v)
{
    const struct instance *i = v->instance;
    const struct function_state *g = i->function;
    const char *name = decisions_other(k->function->name, g->name);
    const struct attempt *a = last_to_end(k, i);
    if (v->verdict.grace_us >= v->ready_us) {
        line_say(l, "%s",
                 v->verdict.rule == PREEMPT_REPLACED
                     ? "for other capacity, before an old instance of "
                 : v->verdict.rule == PREEMPT_STARVATION
                     ? "because its namespace has its share, before an instance of "
                     : "for the time slice, before the only instance of ");
        line_say(l, "%s is evicted in %" PRId64 " s", name, seconds(v->ready_us));
        return;
    }
    char id[ID_STRING_BYTES] = "";
    if (a != NULL && g->space == k->function->space && gate_sees(k->core, g->name)) {
        id_format(a->id, INVOCATION_PREFIX, id);
    }
    line_say(l, "for %s of %s", id[0] != '\0' ? id : "an attempt", name);
    if (a != NULL) {
        line_say(l, ", which has run for %" PRIu64 " s", (k->now.mono_us - a->sent_us) / 1000000);
    }
    line_say(l, "; expected wait %" PRId64 " s", seconds(v->ready_us));
}

/* False: the claim has no plan. */
static bool say_plan(struct line *l, const struct claimant *k)
{
    struct capacity_scope *scope = k->function->claim.target;
    struct preemption_plan plan;
    uint64_t steps = 0;
    if (scope == NULL || !preemption_plan_open(&plan, k, scope, &steps)) {
        return false;
    }
    line_say(l, "it will evict %zu instance%s %s%s", plan.count, plural((int64_t)plan.count),
             scope->node != NULL ? "on " : "of its namespace",
             scope->node != NULL ? scope->node->name : "");
    if (plan.ready_us > 0) {
        line_say(l, ", or others that become idle first, and waits ");
        say_awaited(l, k, &plan.victims[plan.count - 1]);
    }
    preemption_plan_close(&plan);
    return true;
}

static bool say_granted(struct line *l, const struct function_state *f)
{
    const struct capacity_scope *s = f->claim.reserved;
    while (s != NULL && !(s->granted && s->node != NULL)) {
        s = s->next;
    }
    if (s != NULL) {
        line_say(l, "instances on %s were evicted for it, and it starts when they have stopped",
                 s->node->name);
    }
    return s != NULL;
}

/* Counts the instances that are in the way by the rule that keeps them. */
static void say_kept(struct line *l, const struct claimant *k)
{
    static const char *const reasons[PREEMPTION_RULES] = {
        [KEEP_OWN] = "its own",
        [KEEP_HIGHER_PRIORITY] = "of a higher priority",
        [KEEP_WITHIN_SHARE] = "within the fair share of their function",
        [KEEP_MINIMUM] = "within scaling.min",
        [KEEP_STARTING] = "starting as the first of their function",
    };
    const struct function_state *f = k->function;
    uint32_t counts[PREEMPTION_RULES] = {0}, evictable = 0;
    for (struct instance *i = k->core->instances; i != NULL; i = i->hh.next) {
        if (f->obstacles.quota ? i->function->space == f->space
                               : fleet_failing_empty(f->group, i->node->placed) == 0) {
            const struct preemption_verdict verdict = victim_assess(k, i).verdict;
            counts[verdict.rule]++;
            evictable += verdict.grace_us != PREEMPTION_NEVER;
        }
    }
    const char *separator = "it evicts no instance: ";
    for (enum preemption_rule rule = KEEP_OWN; rule < PREEMPTION_RULES; rule++) {
        if (counts[rule] > 0) {
            line_say(l, "%s%u %s %s", separator, counts[rule], counts[rule] == 1 ? "is" : "are",
                     reasons[rule]);
            separator = "; ";
        }
    }
    if (evictable > 0) {
        line_say(l, "%s%u could be evicted, but free too little or are claimed by others",
                 separator, evictable);
    }
}

static void say_preemption(struct line *l, const struct claimant *k)
{
    if (say_granted(l, k->function) || say_plan(l, k)) {
        return;
    }
    if (preemption_wanted(k->core, k->now, k->function) == 0) {
        line_say(l, "it evicts no instance: its own are expected to serve its queue sooner");
    } else {
        say_kept(l, k);
    }
}

/* ---- Rows ---- */

static void row_unless_empty(struct table *t, const char *subject, const char *kind, struct line *l)
{
    if (l->used > 0) {
        line_row(t, subject, kind, l);
    }
    l->used = 0;
}

void why_allocation(const struct core *c, const struct function_state *f, const char *subject,
                    struct table *t)
{
    if (f == NULL || f->current == NULL || f->pending_us == 0) {
        return;
    }
    struct line l = {.text = ""};
    if (f->obstacles.quota) {
        line_say(&l, "%s", f->pending_why);
        row_unless_empty(t, subject, "quota", &l);
    }
    if (f->obstacles.never || f->pending_for_good || c->nodes == NULL) {
        return;
    }
    const struct claimant k = claimant_of(c, t->now, f);
    say_share(&l, &k);
    row_unless_empty(t, subject, "share", &l);
    say_holders(&l, c, f);
    row_unless_empty(t, subject, "holders", &l);
    say_preemption(&l, &k);
    row_unless_empty(t, subject, "preemption", &l);
}
