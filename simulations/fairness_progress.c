#include "simulations/fairness_progress.h"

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
    for (struct shares_function *f = (l)->functions; f < (l)->functions + (l)->functions_count; f++)

static bool has_passed(const struct shares *l, int64_t since_us, int64_t seconds)
{
    return l->now_us - since_us > seconds * SECOND;
}

static bool fits_somewhere(const struct shares *l, const struct shares_function *f, bool unreserved)
{
    bool fits = false;
    size_t index = 0;
    for (const struct node *n = l->core->nodes; n != nullptr && !fits; n = n->hh.next) {
        index = shares_node(n->name);
        const struct function_state *holder = n->scope.holder;
        const bool reserved = holder != nullptr && holder->instances == nullptr;
        fits = !(unreserved && reserved) && shares_fits_node(l, f, index) &&
               shares_node_open(l, index);
    }
    return fits && shares_fits_quota(l, f, true);
}

static void restore_all(const struct shares *l)
{
    for (struct shares_instance *i = l->instances; i != nullptr; i = i->next) {
        i->gone = false;
    }
}

/* ---- Waiting ---- */

/* Whether its function keeps an instance if its node loses all but the function's oldest there. */
static bool has_substitute(const struct shares *l, const struct shares_instance *i)
{
    bool older = true;
    for (const struct shares_instance *k = l->instances; k != nullptr; k = k->next) {
        older = older && k != i;
        if (k->function == i->function && !k->stopped && k->leaving == i->leaving &&
            (older || k->node != i->node)) {
            return true;
        }
    }
    return false;
}

/* Whether f would fit without its equals and lessers, and no higher priority waits. The minimums of
 * its own namespace stay, and so does the last instance of every other minimum. */
static bool could_start(struct shares *l, const struct shares_function *f)
{
    EACH_FUNCTION(l, g)
    {
        if (g->of->priority > f->of->priority && shares_waiting(l, g) > 0) {
            return false;
        }
    }
    for (struct shares_instance *i = l->instances; i != nullptr; i = i->next) {
        const struct shares_function *g = i->function;
        i->gone = g->of->priority < f->of->priority ||
                  (g->of->priority == f->of->priority &&
                   (g->of->scale_min == 0 || (g->space != f->space && has_substitute(l, i))));
    }
    const bool fits = fits_somewhere(l, f, false);
    restore_all(l);
    return fits;
}

/* A new leader counts all waits from its election. */
static void check_wait(struct shares *l, struct shares_function *f)
{
    const int64_t waiting = shares_waiting(l, f), all = shares_instances(l, f, true);
    const int64_t staying = shares_instances(l, f, false);
    const bool needs =
        waiting > 0 || (double)staying < f->of->scale_min || staying < all || f->broken;
    *(needs ? &f->needed_us : &f->content_us) = l->now_us;
    f->served_us = waiting == 0 ? l->now_us : f->served_us;
    if (waiting == 0 || all > 0 || f->broken || !has_passed(l, l->failover_us, 1) ||
        !could_start(l, f)) {
        f->starved_us = l->now_us;
        f->preceded = 0;
    } else if (has_passed(l, f->starved_us,
                          WAIT_S_MAX + STARVATION_S * __builtin_popcount(f->preceded))) {
        shares_fail(l, FAIRNESS_PROGRESS, "%s has had work and no instance since %.1f s",
                    f->of->name, (double)f->starved_us / SECOND);
    }
}

/* ---- The leader's state ---- */

static void check_claimant(struct shares *l, const struct function_state *f, const char *what)
{
    if (f != nullptr && has_passed(l, shares_function_get(l, f->name)->needed_us, CLAIM_LATE_S)) {
        shares_fail(l, FAIRNESS_CLAIMS, "%s needs no instance, and %s", f->name, what);
    }
}

static void check_scope(struct shares *l, const struct capacity_scope *s)
{
    check_claimant(l, s->holder, "has a reservation");
    for (uint32_t k = 0; k < s->watchers_count; k++) {
        check_claimant(l, s->watchers[k], "watches for capacity");
    }
}

/* A new leader counts an instance that was told to stop until its work ends. */
static void check_holdings(struct shares *l, const struct namespace_state *n)
{
    const struct shares_namespace *space = &l->spaces[n->name.text[1] - '0'];
    const struct resources *held = n->share.held;
    const double said[AMOUNTS] = {
        (double)(held[HOLDING_STAYING].cpu_millis + held[HOLDING_LEAVING].cpu_millis),
        (double)((held[HOLDING_STAYING].memory_bytes + held[HOLDING_LEAVING].memory_bytes) >> 20),
        (double)(held[HOLDING_STAYING].gpu_millis + held[HOLDING_LEAVING].gpu_millis)};
    for (enum amount a = 0; a < AMOUNTS; a++) {
        double least = 0, most = 0;
        for (const struct shares_instance *i = l->instances; i != nullptr; i = i->next) {
            const double amount = i->function->space == space ? i->function->request[a] : 0;
            least += i->stopped ? 0 : amount;
            most += i->stopped && i->started_us > l->failover_us ? 0 : amount;
        }
        if (said[a] < least || said[a] > most) {
            shares_fail(l, FAIRNESS_QUOTAS,
                        "the leader's holdings of %s are %.0f, and a recount gives %.0f",
                        n->name.text, said[a], least);
        }
    }
}

void progress_sample(struct fairness_progress *p, struct shares *l)
{
    if (!has_passed(l, 0, SETTLED_S)) {
        p->upset_us = l->now_us;
    }
    for (const struct shares_instance *i = l->instances; i != nullptr; i = i->next) {
        if (i->jobs > 0 && i->function->load->to_s < LOAD_SECONDS &&
            shares_waiting(l, i->function) == 0) {
            p->upset_us = l->now_us; /* A backlog runs out. */
        }
    }
    EACH_FUNCTION(l, f)
    {
        check_wait(l, f);
    }
    for (const struct instance *i = l->core->instances; i != nullptr; i = i->hh.next) {
        check_claimant(l, i->paused_for, "pauses an instance");
    }
    for (const struct node *n = l->core->nodes; n != nullptr; n = n->hh.next) {
        check_scope(l, &n->scope);
    }
    for (const struct namespace_state *n = l->core->namespaces; n != nullptr; n = n->hh.next) {
        check_scope(l, &n->scope);
        if (n->functions != nullptr) {
            check_holdings(l, n);
        }
    }
}

/* ---- Steady backlogs ---- */

void progress_start(struct fairness_progress *p, const struct shares *l)
{
    p->started_us = l->now_us;
    p->starts += has_passed(l, 0, SETTLED_S);
}

void progress_stop(struct fairness_progress *p, const struct shares *l)
{
    p->upset_us = l->now_us;
}

void progress_eviction(struct fairness_progress *p, struct shares *l,
                       const struct eviction_group *e)
{
    /* A plan is the soonest set of victims, so a valid set of several may be found only late. */
    bool upsets = shares_instances(l, e->taker, true) == 0 ||
                  (e->count > 1 && has_passed(l, p->started_us, MOVES_S_MAX));
    for (size_t k = 0; k < e->count; k++) {
        upsets = upsets || shares_waiting(l, e->victims[k]->function) == 0;
    }
    if (upsets) {
        p->upset_us = l->now_us;
    } else if (has_passed(l, p->upset_us, MOVES_S_MAX)) {
        shares_fail(l, FAIRNESS_CHURN, "%s still evicts, although nothing has changed since %.1f s",
                    e->taker->of->name, (double)p->upset_us / SECOND);
    }
}

static void check_starts(const struct fairness_progress *p, struct shares *l)
{
    const double cpu = 1000.0 * l->world->contention->cpus;
    double request = INFINITY, slice_s = INFINITY;
    EACH_FUNCTION(l, f)
    {
        request = fmin(request, f->request[AMOUNT_CPU]);
        slice_s = fmin(slice_s, (double)shares_time_slice_us(f) / SECOND);
    }
    if ((double)p->starts > cpu / request * ((LOAD_SECONDS - SETTLED_S) / slice_s + 1)) {
        shares_fail(l, FAIRNESS_CHURN,
                    "%lld starts are more than one for each place and time slice",
                    (long long)p->starts);
    }
}

/* Tries f without all lower priorities, and without each single instance that ranks later. */
static void check_rest(struct shares *l, const struct shares_function *f)
{
    for (struct shares_instance *i = l->instances; i != nullptr; i = i->next) {
        i->gone = i->function->of->priority < f->of->priority;
    }
    if (fits_somewhere(l, f, true)) {
        shares_fail(l, FAIRNESS_REST,
                    "at rest, %s waits although only lower priorities are in its way", f->of->name);
    }
    for (struct shares_instance *i = l->instances; i != nullptr; i = i->next) {
        if (i->gone || i->function == f || shares_is_last_of_minimum(l, i)) {
            continue;
        }
        const bool lacks_gpus = !shares_fits_gpus(l, f, i->node);
        const bool keeps_gpus = i->gpus != 0 && f->request[AMOUNT_GPU] == 0 &&
                                i->function->space == f->space &&
                                i->function->of->priority == f->of->priority;
        i->gone = true;
        if (!keeps_gpus && shares_precedes(l, f, i->function) &&
            (lacks_gpus || shares_precedes_by(l, f, i->function, false)) &&
            fits_somewhere(l, f, true)) {
            shares_fail(l, FAIRNESS_REST, "at rest, %s comes before an instance of %s on n%zu",
                        f->of->name, i->function->of->name, i->node + 1);
        }
        i->gone = false;
    }
    restore_all(l);
}

void progress_end(const struct fairness_progress *p, struct shares *l)
{
    check_starts(p, l);
    if (!has_passed(l, p->started_us, REST_S) || !has_passed(l, p->upset_us, REST_S)) {
        return;
    }
    EACH_FUNCTION(l, f)
    {
        const double instances = (double)shares_instances(l, f, true);
        const bool lasts = f->load->backlog > 0 && f->load->to_s > LOAD_SECONDS;
        const struct capacity_scope *quota =
            &function_state_find(l->core, f->of->name)->space->scope;
        if (lasts && !quota->granted && !f->broken && instances < f->of->scale_max &&
            has_passed(l, f->served_us, REST_S)) {
            check_rest(l, f);
        }
    }
}
