#include "simulations/contention_progress.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"

#include <math.h>
#include <string.h>

enum {
    /* A minute of starvation, a time slice and the longest attempt, and the same for the function
     * that was served before. */
    WAIT_S_MAX = 120,
    STARVATION_S = 60,
    SETTLED_S = LOAD_STEADY_S + 30,
    MOVES_S_MAX = 50, /* for which capacity may move after an upset */
    REST_S = 25,      /* without a start */
    CLAIM_LATE_S = 3, /* A grant lasts for two seconds. */
};

#define EACH_FUNCTION(l, f)                                                                        \
    for (struct ledger_function *f = (l)->functions; f < (l)->functions + (l)->functions_count; f++)

static bool has_passed(const struct ledger *l, int64_t since_us, int64_t seconds)
{
    return l->now_us - since_us > seconds * SECOND_US;
}

static bool fits_somewhere(const struct ledger *l, const struct ledger_function *f, bool unreserved)
{
    bool fits = false;
    size_t index = 0;
    for (const struct node *n = l->core->nodes; n != NULL && !fits; n = n->hh.next) {
        index = (size_t)(n->name[1] - '1');
        const struct function_state *holder = n->scope.holder;
        const bool reserved = holder != NULL && holder->instances == NULL;
        fits = !(unreserved && reserved) && ledger_fits_node(l, f, index) &&
               ledger_node_open(l, index);
    }
    return fits && ledger_fits_quota(l, f, true);
}

static void restore_all(const struct ledger *l)
{
    for (struct ledger_instance *i = l->instances; i != NULL; i = i->next) {
        i->gone = false;
    }
}

/* ---- Waiting ---- */

/* Whether f would fit without its equals and lessers, and no higher priority waits. */
static bool could_start(struct ledger *l, const struct ledger_function *f)
{
    EACH_FUNCTION(l, g)
    {
        if (g->keys->priority > f->keys->priority && ledger_waiting(l, g) > 0) {
            return false;
        }
    }
    for (struct ledger_instance *i = l->instances; i != NULL; i = i->next) {
        const struct ledger_function *g = i->function;
        i->gone =
            g->keys->priority < f->keys->priority ||
            (g->keys->priority == f->keys->priority && (g->space != f->space || g->keys->min == 0));
    }
    const bool fits = fits_somewhere(l, f, false);
    restore_all(l);
    return fits;
}

/* A new leader counts all waits from its election. */
static void check_wait(struct ledger *l, struct ledger_function *f)
{
    const int64_t waiting = ledger_waiting(l, f), all = ledger_instances(l, f, true);
    const int64_t staying = ledger_instances(l, f, false);
    const bool needs = waiting > 0 || (double)staying < f->keys->min || staying < all || f->broken;
    *(needs ? &f->needed_us : &f->content_us) = l->now_us;
    f->served_us = waiting == 0 ? l->now_us : f->served_us;
    if (waiting == 0 || all > 0 || f->broken || !has_passed(l, l->failover_us, 1) ||
        !could_start(l, f)) {
        f->starved_us = l->now_us;
        f->preceded = 0;
    } else if (has_passed(l, f->starved_us,
                          WAIT_S_MAX + STARVATION_S * __builtin_popcount(f->preceded))) {
        ledger_fail(l, INVARIANT_PROGRESS, "%s has had work and no instance since %.1f s", f->name,
                    (double)f->starved_us / SECOND_US);
    }
}

/* ---- The leader's state ---- */

static void check_claimant(struct ledger *l, const struct function_state *f, const char *what)
{
    if (f != NULL && has_passed(l, ledger_function_get(l, f->name)->needed_us, CLAIM_LATE_S)) {
        ledger_fail(l, INVARIANT_CLAIMS, "%s needs no instance, and %s", f->name, what);
    }
}

static void check_scope(struct ledger *l, const struct capacity_scope *s)
{
    check_claimant(l, s->holder, "has a reservation");
    for (uint32_t k = 0; k < s->watchers_count; k++) {
        check_claimant(l, s->watchers[k], "watches for capacity");
    }
}

/* A new leader counts an instance that was told to stop until its work ends. */
static void check_holdings(struct ledger *l, const struct namespace_state *n)
{
    const struct ledger_namespace *space = &l->spaces[n->name.text[1] - '0'];
    const struct resources *held = n->share.held;
    const double said[AMOUNTS] = {
        (double)(held[HOLDING_STAYING].cpu_millis + held[HOLDING_LEAVING].cpu_millis),
        (double)((held[HOLDING_STAYING].memory_bytes + held[HOLDING_LEAVING].memory_bytes) >> 20),
        (double)(held[HOLDING_STAYING].gpu_millis + held[HOLDING_LEAVING].gpu_millis)};
    for (enum amount a = 0; a < AMOUNTS; a++) {
        double least = 0, most = 0;
        for (const struct ledger_instance *i = l->instances; i != NULL; i = i->next) {
            const double amount = i->function->space == space ? i->function->request[a] : 0;
            least += i->stopped ? 0 : amount;
            most += i->stopped && i->started_us > l->failover_us ? 0 : amount;
        }
        if (said[a] < least || said[a] > most) {
            ledger_fail(l, INVARIANT_QUOTAS,
                        "the leader's holdings of %s are %.0f, and a recount gives %.0f",
                        n->name.text, said[a], least);
        }
    }
}

void progress_sample(struct progress *p, struct ledger *l)
{
    if (!has_passed(l, 0, SETTLED_S)) {
        p->upset_us = l->now_us;
    }
    for (const struct ledger_instance *i = l->instances; i != NULL; i = i->next) {
        if (i->jobs > 0 && i->function->keys->to < LOAD_SECONDS &&
            ledger_waiting(l, i->function) == 0) {
            p->upset_us = l->now_us; /* A backlog runs out. */
        }
    }
    EACH_FUNCTION(l, f)
    {
        check_wait(l, f);
    }
    for (const struct instance *i = l->core->instances; i != NULL; i = i->hh.next) {
        check_claimant(l, i->paused_for, "pauses an instance");
    }
    for (const struct node *n = l->core->nodes; n != NULL; n = n->hh.next) {
        check_scope(l, &n->scope);
    }
    for (const struct namespace_state *n = l->core->namespaces; n != NULL; n = n->hh.next) {
        check_scope(l, &n->scope);
        if (n->functions != NULL && l->now_us > l->failover_us) {
            check_holdings(l, n);
        }
    }
}

/* ---- Steady backlogs ---- */

void progress_start(struct progress *p, const struct ledger *l)
{
    p->started_us = l->now_us;
    p->starts += has_passed(l, 0, SETTLED_S);
}

void progress_stop(struct progress *p, const struct ledger *l)
{
    p->upset_us = l->now_us;
}

void progress_eviction(struct progress *p, struct ledger *l, const struct eviction *e)
{
    /* A plan is the soonest set of victims, so a valid set of several may be found only late. */
    bool upsets = ledger_instances(l, e->taker, true) == 0 ||
                  (e->count > 1 && has_passed(l, p->started_us, MOVES_S_MAX));
    for (size_t k = 0; k < e->count; k++) {
        upsets = upsets || ledger_waiting(l, e->victims[k]->function) == 0;
    }
    if (upsets) {
        p->upset_us = l->now_us;
    } else if (has_passed(l, p->upset_us, MOVES_S_MAX)) {
        ledger_fail(l, INVARIANT_CHURN,
                    "%s still evicts, although nothing has changed since %.1f s", e->taker->name,
                    (double)p->upset_us / SECOND_US);
    }
}

static void check_starts(const struct progress *p, struct ledger *l)
{
    double cpu = 0, request = INFINITY, slice_s = INFINITY;
    for (size_t n = 0; n < l->workload->groups_count; n++) {
        cpu += l->workload->groups[n].cpu;
    }
    EACH_FUNCTION(l, f)
    {
        request = fmin(request, f->request[AMOUNT_CPU]);
        slice_s = fmin(slice_s, (double)ledger_time_slice_us(f) / SECOND_US);
    }
    if ((double)p->starts > cpu / request * ((LOAD_SECONDS - SETTLED_S) / slice_s + 1)) {
        ledger_fail(l, INVARIANT_CHURN,
                    "%lld starts are more than one for each place and time slice",
                    (long long)p->starts);
    }
}

/* Tries f without all lower priorities, and without each single instance that ranks later. */
static void check_rest(struct ledger *l, const struct ledger_function *f)
{
    for (struct ledger_instance *i = l->instances; i != NULL; i = i->next) {
        i->gone = i->function->keys->priority < f->keys->priority;
    }
    if (fits_somewhere(l, f, true)) {
        ledger_fail(l, INVARIANT_REST,
                    "at rest, %s waits although only lower priorities are in its way", f->name);
    }
    for (struct ledger_instance *i = l->instances; i != NULL; i = i->next) {
        if (i->gone || i->function == f) {
            continue;
        }
        const bool lacks_gpus = !ledger_fits_gpus(l, f, i->node);
        i->gone = true;
        if (ledger_precedes(l, f, i->function) &&
            (lacks_gpus || ledger_precedes_by(l, f, i->function, false)) &&
            fits_somewhere(l, f, true)) {
            ledger_fail(l, INVARIANT_REST, "at rest, %s comes before an instance of %s on n%zu",
                        f->name, i->function->name, i->node + 1);
        }
        i->gone = false;
    }
    restore_all(l);
}

void progress_end(const struct progress *p, struct ledger *l)
{
    check_starts(p, l);
    if (!has_passed(l, p->started_us, REST_S) || !has_passed(l, p->upset_us, REST_S)) {
        return;
    }
    EACH_FUNCTION(l, f)
    {
        const double instances = (double)ledger_instances(l, f, true);
        const bool lasts = f->keys->backlog > 0 && f->keys->to > LOAD_SECONDS;
        const struct capacity_scope *quota = &function_state_find(l->core, f->name)->space->scope;
        if (lasts && !quota->granted && !f->broken && instances < f->keys->max &&
            has_passed(l, f->served_us, REST_S)) {
            check_rest(l, f);
        }
    }
}
