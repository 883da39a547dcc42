#include "simulations/fairness_evictions.h"

enum { SPARE_IDLE_US = 5000000, STARVATION_US = 60000000, FORFEIT_IDLE_US = 1000000 };
enum { DRIFT_US = 2000 }; /* by which the leader's clock may run ahead within those idle times */

static bool taker_fits(const struct shares *l, const struct eviction_group *e, bool with_leaving)
{
    return e->for_quota ? shares_fits_quota(l, e->taker, with_leaving)
                        : shares_fits_node(l, e->taker, e->node);
}

static void check_size(struct shares *l, const struct eviction_group *e)
{
    if (!taker_fits(l, e, false)) {
        shares_fail(l, FAIRNESS_FITS, "%s does not fit after its %zu evictions", e->taker->of->name,
                    e->count);
    }
    for (size_t k = 0; k < e->count; k++) {
        struct shares_instance *i = e->victims[k];
        i->gone = false;
        if (taker_fits(l, e, true)) {
            shares_fail(l, FAIRNESS_FITS, "%s evicts %s on n%zu needlessly", e->taker->of->name,
                        i->function->of->name, i->node + 1);
        }
        i->gone = true;
    }
}

/* During a rolling update, old instances may use all the slots that scaling.max allows. */
static bool has_startable_work(const struct shares *l, const struct shares_function *f)
{
    double running = 0;
    for (const struct shares_instance *i = l->instances; i != nullptr; i = i->next) {
        running += i->function == f ? i->calls + i->jobs : 0;
    }
    return shares_waiting(l, f) > 0 && running < f->of->scale_max * f->of->concurrency;
}

static bool is_idle(const struct shares *l, const struct shares_instance *i, int64_t for_us)
{
    return i->calls + i->jobs == 0 && l->now_us - i->used_us + DRIFT_US >= for_us &&
           !has_startable_work(l, i->function);
}

/* An instance that only a forecast or a buffer keeps is spare at once. */
static bool is_spare(const struct shares *l, const struct shares_instance *i)
{
    const struct function_spec *k = i->function->of->drawn;
    const bool forecast = k->idle_auto || k->scale_buffer > 0;
    return is_idle(l, i, forecast ? 0 : SPARE_IDLE_US) &&
           shares_instances(l, i->function, true) >= k->scale_min;
}

/* Whether the victim ranks before the taker, which is charged for what its namespace holds now.
 * alone: the other victims still count for their namespaces. */
static bool ranks_earlier(const struct shares *l, const struct eviction_group *e,
                          const struct shares_instance *i, bool alone)
{
    for (size_t k = 0; k < e->count; k++) {
        struct shares_instance *other = e->victims[k];
        other->gone = other == i || (!alone && other->function->space != e->taker->space);
    }
    const bool earlier = shares_precedes(l, i->function, e->taker);
    for (size_t k = 0; k < e->count; k++) {
        e->victims[k]->gone = true;
    }
    return earlier;
}

/* A namespace may evict instances that rank earlier once a minute, so its other functions then wait
 * longer. */
static void starvation_note(struct shares *l, const struct eviction_group *e,
                            const struct shares_instance *i)
{
    const struct shares_function *f = e->taker;
    if (l->now_us - f->content_us < STARVATION_US || !ranks_earlier(l, e, i, false)) {
        return;
    }
    for (size_t k = 0; k < l->functions_count; k++) {
        if (l->functions[k].space == f->space) {
            l->functions[k].preceded |= 1u << (f - l->functions);
        }
    }
}

static void check_time_slice(struct shares *l, const struct eviction_group *e,
                             const struct shares_instance *i)
{
    const struct shares_function *g = i->function;
    size_t lost = 0;
    for (size_t k = 0; k < e->count; k++) {
        lost += e->victims[k]->function == g;
    }
    if (lost == 1 && !g->mistimed && shares_instances(l, g, true) == 0 &&
        !is_idle(l, i, FORFEIT_IDLE_US) && l->now_us - i->started_us < shares_time_slice_us(g)) {
        shares_fail(l, FAIRNESS_CHURN, "%s evicts the only instance of %s within its time slice",
                    e->taker->of->name, g->of->name);
    }
}

/* Only a higher priority takes the last instance of a minimum, and not if an instance without a
 * minimum on the same node would do at once. */
static void check_minimum(struct shares *l, const struct eviction_group *e,
                          struct shares_instance *i)
{
    const struct function *f = e->taker->of, *g = i->function->of;
    if (f->priority <= g->priority) {
        shares_fail(l, FAIRNESS_ORDER, "%s evicts the last instance of the minimum of %s", f->name,
                    g->name);
    }
    i->gone = false;
    for (struct shares_instance *k = l->instances; k != nullptr && !e->taker->broken; k = k->next) {
        const struct function *other = k->function->of;
        if (shares_holds(k) && other->scale_min == 0 && other->priority <= g->priority &&
            k->calls == 0) {
            k->gone = true;
            if (taker_fits(l, e, true)) {
                shares_fail(l, FAIRNESS_ORDER, "%s evicts the minimum of %s, although %s would do",
                            f->name, g->name, other->name);
            }
            k->gone = false;
        }
    }
    i->gone = true;
}

/* A further instance of a minimum yields to a function without an instance, and starts again on
 * another node. */
static bool is_relocated(const struct shares *l, const struct eviction_group *e,
                         const struct shares_instance *i)
{
    const int64_t left = shares_instances(l, i->function, false);
    return !e->for_quota && l->world->contention->nodes_count > 1 &&
           shares_instances(l, e->taker, true) == 0 && left > 0 &&
           left < i->function->of->scale_min;
}

static void check_victim(struct shares *l, const struct eviction_group *e,
                         const struct shares_instance *i)
{
    const struct shares_function *f = e->taker, *g = i->function;
    const bool equal = g->of->priority == f->of->priority;
    const bool turn = equal && shares_instances(l, f, true) == 0;
    if (turn) {
        starvation_note(l, e, i);
    }
    if (i->leaving || is_spare(l, i) || is_relocated(l, e, i)) {
        return;
    }
    if (equal) {
        check_time_slice(l, e, i);
    }
    if (turn) {
        if (l->now_us - f->content_us < STARVATION_US && ranks_earlier(l, e, i, true)) {
            shares_fail(l, FAIRNESS_ORDER, "%s evicts %s, which comes first, after a short wait",
                        f->of->name, g->of->name);
        }
    } else if (g == f || shares_precedes(l, g, f)) {
        shares_fail(l, FAIRNESS_ORDER, "%s evicts %s, which then comes first", f->of->name,
                    g->of->name);
    }
}

void eviction_check(struct shares *l, const struct eviction_group *e)
{
    for (size_t k = 0; k < e->count; k++) {
        e->victims[k]->gone = true;
    }
    check_size(l, e);
    for (size_t k = 0; k < e->count; k++) {
        check_victim(l, e, e->victims[k]);
        if (!e->victims[k]->leaving && shares_is_last_of_minimum(l, e->victims[k])) {
            check_minimum(l, e, e->victims[k]);
        }
    }
    for (size_t k = 0; k < e->count; k++) {
        e->victims[k]->gone = false;
    }
}

void eviction_check_kill(struct shares *l, const struct eviction_group *e,
                         const struct shares_instance *i)
{
    const struct shares_function *f = e->taker, *g = i->function;
    if (i->calls > 0) {
        shares_fail(l, FAIRNESS_WORK, "a call of %s is interrupted", g->of->name);
    }
    if (i->jobs == 0 || (f != nullptr && f->of->priority > g->of->priority)) {
        return;
    }
    if (f == nullptr || l->reclaim_us == 0 || f->space == g->space ||
        f->of->priority < g->of->priority || l->now_us - f->content_us < l->reclaim_us) {
        shares_fail(l, FAIRNESS_WORK,
                    "a durable attempt of %s is interrupted for %s without a right", g->of->name,
                    f == nullptr ? "nobody" : f->of->name);
    }
}

void eviction_check_start(struct shares *l, const struct shares_function *f, size_t node)
{
    if (!shares_fits_node(l, f, node)) {
        shares_fail(l, FAIRNESS_FITS, "%s starts on n%zu, where it does not fit", f->of->name,
                    node + 1);
    }
    struct shares_instance *replaced = l->instances;
    while (replaced != nullptr &&
           !(replaced->function == f && replaced->leaving && shares_holds(replaced))) {
        replaced = replaced->next;
    }
    if (replaced != nullptr) {
        replaced->gone = true;
    }
    if (!shares_fits_quota(l, f, true)) {
        shares_fail(l, FAIRNESS_QUOTAS, "a start of %s exceeds its quota", f->of->name);
    }
    if (replaced != nullptr) {
        replaced->gone = false;
    }
}
