#include "simulations/invariants.h"

#include "scheduler/core/scaling/instance_health.h"
#include "simulations/errands.h"
#include "simulations/handlers.h"
#include "simulations/instances.h"
#include "simulations/ledger.h"
#include "simulations/manifests.h"

#include <inttypes.h>
#include <stdarg.h>
#include <string.h>

static const struct {
    const char *name;
    const char *text;
} rows[INVARIANT_COUNT_] = {
    [INVARIANT_CAUSES] = {"causes", "every failed invocation has a cause"},
    [INVARIANT_MINIMUM] = {"minimum", "scaling.min keeps an instance that takes work"},
    [INVARIANT_ROLLOUTS] = {"rollouts", "deploys, rollbacks and restarts end under load"},
    [INVARIANT_DRAINS] = {"drains", "drains end under load"},
    [INVARIANT_PREEMPTIONS] = {"preemptions", "a higher priority gets capacity in time"},
    [INVARIANT_BALANCE] = {"balance", "the instances of scaling.min share the calls"},
    [INVARIANT_TREES] = {"trees", "a tree of invocations that fits the cluster finishes"},
    [INVARIANT_RELEASES] = {"releases", "the functions of a manifest are released as a whole"},
    [INVARIANT_POOLS] = {"pools", "a pool adds the machines that work needs, and wastes none"},
    [INVARIANT_FAIRNESS] = {"fairness", "a full cluster is shared by priorities and weights"},
};

enum {
    SAMPLE_MS = 250,
    /* After a fault: a start that hangs is given up after a minute, and a backoff may follow. */
    SETTLE_MS = 75000,
    NETWORK_MS = 100,   /* more than any message takes without a fault */
    DISPATCH_MS = 1000, /* for a waiting call to get a free slot */
    SCALE_MS = 5000,    /* for a waiting call to cause a start */
    OVERDUE_MS = 5000,  /* beyond its longest run, after which a handler counts as hanging */
    GRACE_MS = 30000,   /* of a stream whose capacity is needed */
    SEARCH_MS = 30000,  /* for a replacement to find capacity before it takes its own function's */
    SLACK_MS = 20000,   /* in each bound */
    ATTEMPTS_MAX = 40,  /* of a parent */
    SPARE_MS = 30000,   /* for which a function's last instance may idle despite its equals */
    FUTILE_MAX = 24,    /* starts of a function that the leader stops, within FUTILE_MS */
    FUTILE_MS = 5000,
    TEXT_BYTES = 160,
};

/* A time of 0 means that the condition does not hold. */
struct watch {
    bool served;           /* it has had an instance since its last excused outage */
    bool lost;             /* its last instance has stopped, and `why` describes that moment */
    bool needless;         /* its calls wait without need */
    char why[TEXT_BYTES];  /* they do so, or last did */
    uint64_t closed_us;    /* since when fair sharing keeps its instances from taking work */
    uint64_t unused_us;    /* since when its calls have waited beside free capacity */
    uint64_t outranks_us;  /* since when only lower priorities have kept it from an instance */
    uint64_t outranked_us; /* when a higher priority last waited during its change */
    uint64_t victims_ms;   /* the longest call that those have had to finish since then */
    uint64_t stalled_us;   /* since when its awaited children have had no cause to wait */
    uint64_t blockers_ms;  /* as victims_ms, for them */
    uint64_t futile_us;    /* since when `futile` counts */
    uint32_t futile;       /* its instances that were stopped while they started */
};

struct invariants {
    struct watch watches[SERVICES_MAX];
    uint64_t misfit_us; /* when a tree last waited that cannot fit */
};

void invariants_violate(struct world *w, enum invariant which, const char *format, ...)
{
    char text[SIMULATION_FAILURE_BYTES_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    world_fail(w, "%s: %s", rows[which].name, text);
}

static uint64_t later(uint64_t a_us, uint64_t b_us)
{
    return a_us > b_us ? a_us : b_us;
}

static uint64_t ms_since(const struct world *w, uint64_t at_us)
{
    return (world_now(w) - at_us) / MS_US;
}

/* From when the cluster counts as healthy, as far as is known now. */
static uint64_t healthy_us(const struct world *w)
{
    if (world_has_faults(w) && !w->calm) {
        return NEVER_US;
    }
    return w->disturbed_us == 0 ? 0 : w->disturbed_us + SETTLE_MS * MS_US;
}

bool invariants_apply(const struct world *w, uint64_t since_us)
{
    return w->invariants != NULL && !w->clients->stopped && since_us >= healthy_us(w);
}

static struct watch *watch_of(const struct world *w, const struct function *f)
{
    return &w->invariants->watches[f - w->functions];
}

/* How long an instance that takes no more work may need to become idle. */
static uint64_t work_ms(const struct function *f)
{
    return f->stays_open > 0 || f->tree.callees_count > 0 || f->tree.takes_parts
               ? f->timeout_ms
               : f->run_us_max / MS_US;
}

/* The same, if its capacity is needed: then streams get only a grace period. */
static uint64_t needed_work_ms(const struct function *f)
{
    return f->streams && work_ms(f) > GRACE_MS ? GRACE_MS : work_ms(f);
}

/* ---- Outages, and calls that wait without need ---- */

/* Its instances all have a free slot, and leave a call waiting. */
static bool is_closed(const struct world *w, const struct function_record *r)
{
    return r->ready > 0 && r->waiting_us != 0 &&
           ms_since(w, later(r->waiting_us, later(r->invoked_us, r->full_us))) > DISPATCH_MS;
}

static bool may_be_out(const struct world *w, const struct function_record *r)
{
    return ledger_is_recent(w, r->changing_us) || ledger_is_recent(w, r->scaled_us) ||
           ledger_rival(w, r->function, r->function->priority + 1) != NULL;
}

static uint32_t starts_on(const struct agent *a, const struct function *f)
{
    uint32_t count = 0;
    for (const struct instance_run *i = a->instances; i != NULL; i = i->next) {
        count += i->function == f && !i->ready && !i->gone && !i->stopping;
    }
    return count;
}

/* Returns whether fair sharing explains the outage: the same priority needs the capacity. An
 * overbooked node is no reason while another node would fit, or starts a replacement. */
static bool outage_describe(const struct world *w, const struct function_record *r,
                            char out[TEXT_BYTES])
{
    const struct function *rival = ledger_rival(w, r->function, r->function->priority);
    const char *state = r->ready == 0 ? "has lost its last instance" : "leaves free slots unused";
    if (ledger_is_recent(w, r->overbooked_us) && !ledger_is_recent(w, r->evicted_us)) {
        (void)snprintf(out, TEXT_BYTES, "%s %s on an overbooked node", r->function->name, state);
        const struct agent *fits = ledger_node_for(w, r->function, 0);
        return r->starting == starts_on(r->overbooked, r->function) &&
               (fits == NULL || fits == r->overbooked);
    }
    if (rival == NULL) {
        (void)snprintf(out, TEXT_BYTES, "%s %s", r->function->name, state);
        return false;
    }
    (void)snprintf(out, TEXT_BYTES, "%s %s for %s, which has the same priority", r->function->name,
                   state, rival->name);
    return true;
}

/* How long an instance may stay closed before it stops. It may have to wait for others. Nobody
 * need wait for one that leaves an overbooked node, so its streams may run to their end. */
static uint64_t closing_ms(const struct world *w, const struct function_record *r)
{
    uint64_t longest_ms = ledger_is_recent(w, r->sharing_us) ? work_ms(r->function) : 0;
    for (size_t k = 0; k < w->functions_count; k++) {
        longest_ms = later(longest_ms, needed_work_ms(&w->functions[k]));
    }
    return longest_ms + SLACK_MS;
}

/* Capacity that changes hands serves nobody while its instance is closed, so that must end soon. */
static bool outage_is_fair(const struct world *w, const struct function_record *r, struct watch *k,
                           char out[TEXT_BYTES])
{
    if (!outage_describe(w, r, out) && k->closed_us == 0) {
        return false;
    }
    k->closed_us = k->closed_us == 0 ? world_now(w) : k->closed_us;
    return r->ready == 0 || ms_since(w, k->closed_us) <= closing_ms(w, r);
}

/* An outage that has an excuse keeps it until the function serves again. Fair sharing also applies
 * to scaling.min: otherwise one namespace's minimums could keep all others from the cluster. */
static void outage_check(struct world *w, const struct function_record *r, struct watch *k)
{
    char text[TEXT_BYTES];
    k->needless = false;
    k->closed_us = k->served ? k->closed_us : 0;
    if (r->ready > 0 && !is_closed(w, r)) {
        k->served = k->served || r->waiting_us == 0 || r->invoked_us > r->waiting_us;
        k->lost = false;
        k->closed_us = r->invoked_us > k->closed_us ? 0 : k->closed_us;
    } else if (may_be_out(w, r) || (r->ready == 0 && r->min == 0)) {
        k->served = false;
    } else if (k->served && k->lost) {
        k->needless = true;
    } else if (k->served) {
        k->needless = !outage_is_fair(w, r, k, text);
        k->served = k->needless || r->ready > 0;
        k->lost = r->ready == 0;
        if (k->needless) {
            memcpy(k->why, text, sizeof text);
        }
        if (k->needless && r->min > 0) {
            invariants_violate(w, INVARIANT_MINIMUM, "despite scaling.min, %s", text);
        }
    }
}

static void unused_check(const struct world *w, const struct function_record *r, struct watch *k)
{
    const struct function *f = r->function;
    const bool may_grow = r->waiting_us != 0 && r->starting == 0 && r->ready < f->scale_max &&
                          !ledger_is_recent(w, r->changing_us) && ledger_rival(w, f, 0) == NULL;
    const struct agent *node = may_grow ? ledger_node_for(w, f, 0) : NULL;
    if (node == NULL) {
        k->unused_us = 0;
    } else if (k->unused_us == 0) {
        k->unused_us = world_now(w);
    } else if (ms_since(w, k->unused_us) > SCALE_MS && !k->needless) {
        k->needless = true;
        (void)snprintf(k->why, TEXT_BYTES, "%s gets no instance though one fits on %s", f->name,
                       node->name);
    }
}

static void calls_charge(const struct world *w)
{
    for (uint64_t n = w->ledger->first_call; n < w->clients->calls_count; n++) {
        struct request *call = w->clients->calls[n];
        if (ledger_call_waits(call)) {
            const struct watch *k = watch_of(w, call->function);
            call->waited_ms += SAMPLE_MS;
            call->needless_ms += k->needless ? SAMPLE_MS : 0;
        }
    }
}

/* ---- Failed invocations ---- */

/* A change, a higher priority or fair sharing may end a stream. */
static bool stream_may_end(const struct world *w, const struct request *call)
{
    const struct function *f = call->function;
    const struct function_record *r = ledger_record(w, f);
    const bool shares =
        ledger_rival(w, f, f->priority) != NULL || ledger_is_recent(w, r->sharing_us);
    return (f->streams || call->items > 0) && call->executed != 0 && (may_be_out(w, r) || shares);
}

/* A function stops claiming capacity when its last waiting call times out, however briefly. */
static void wait_note_end(struct world *w, const struct function *f)
{
    const struct function_record *r = ledger_record(w, f);
    ledger_sample(w);
    if (r->min == 0 && (r->waiting_us == 0 || ms_since(w, r->waiting_us) <= 2 * NETWORK_MS)) {
        watch_of(w, f)->outranks_us = 0;
    }
}

void invariants_call_failed(struct world *w, const struct request *call)
{
    /* A handler has its reasons, and the end of a parent is judged by itself. A runner repeats its
     * call at the next leader. */
    if (!invariants_apply(w, call->asked_us) ||
        (call->outcome == STATUS_FAILED && call->has_reason) ||
        (call->kin.parent != NULL &&
         (call->outcome == STATUS_CANCELED || call->outcome == STATUS_CONFLICT ||
          call->outcome == STATUS_NOT_LEADER))) {
        return;
    }
    const struct function *f = call->function;
    const struct watch *k = watch_of(w, f);
    const bool is_late = call->outcome == STATUS_TIMEOUT;
    if (is_late && call->executed == 0) {
        wait_note_end(w, f);
    }
    const bool waited_in_vain =
        call->needless_ms >= DISPATCH_MS && 2 * call->needless_ms >= call->waited_ms;
    if (is_late && waited_in_vain && !call->stays_open) {
        invariants_violate(w, INVARIANT_CAUSES,
                           "call %" PRIu64 " of %s timed out after a needless wait of %u ms: %s",
                           call->number, f->name, call->needless_ms, k->why);
    } else if (call->outcome == STATUS_LIMIT && k->needless) {
        invariants_violate(w, INVARIANT_CAUSES, "call %" PRIu64 " found the queue full: %s",
                           call->number, k->why);
    } else if (!is_late && call->outcome != STATUS_LIMIT && !stream_may_end(w, call)) {
        invariants_violate(w, INVARIANT_CAUSES, "call %" PRIu64 " of %s ended %s without a cause",
                           call->number, f->name, status_name(call->outcome));
    }
}

/* In a healthy cluster, handlers succeed within their timeout. A parent may fail or time out with
 * its children, or be interrupted for them. An output that yields its space to another one is lost,
 * which uses no retry. */
void invariants_attempt_failed(struct world *w, const struct errand *e,
                               const struct command_finish *f)
{
    if (!invariants_apply(w, e->asked_us)) {
        return;
    }
    if (e->large && f->code != STATUS_UNKNOWN) {
        invariants_violate(w, INVARIANT_TREES,
                           "errand %" PRIu64 ", which has parts, uses a retry: %s", e->number,
                           f->message);
    }
    const bool orphaned = e->kin.parent != NULL && strstr(f->message, "was given up") != NULL &&
                          manifests_may_refuse(w, e->kin.parent);
    const bool yielded = e->function->tree.callees_count > 0 && f->code == STATUS_UNKNOWN &&
                         strstr(f->message, "so that a child can use") != NULL;
    if (e->large || orphaned || yielded || strcmp(f->message, HANDLER_ERROR) == 0 ||
        (f->code == STATUS_TIMEOUT && e->function->tree.callees_count > 0)) {
        return;
    }
    ledger_sample(w); /* A preemption can be quicker than the next sample. */
    if (ledger_rival(w, e->function, e->function->priority + 1) == NULL) {
        invariants_violate(w, INVARIANT_CAUSES, "an attempt of %s failed without a cause: %s",
                           e->function->name, f->message);
    }
}

/* ---- Changes end ---- */

/* Whether the minimums of the other functions leave too little of the quota for an instance. */
static bool minimums_fill_quota(const struct world *w, const struct function *f)
{
    const struct tree_place *t = &f->tree;
    uint64_t cpu_millis = f->cpu_millis, memory_mib = f->memory_mib;
    for (const struct function *g = w->functions; g < w->functions + w->functions_count; g++) {
        const uint64_t kept = g != f && g->tree.member ? ledger_record(w, g)->min : 0;
        cpu_millis += kept * g->cpu_millis;
        memory_mib += kept * g->memory_mib;
    }
    return (t->quota_cpu_millis != 0 && cpu_millis > t->quota_cpu_millis) ||
           (t->quota_memory_mib != 0 && memory_mib > t->quota_memory_mib);
}

/* Whether a function's only instance is not closed yet because of one long attempt: a job, or a
 * call of a former leader, which the present leader does not know to be a stream. Both delays end
 * with the function's timeout. */
static bool long_attempt_protects(const struct world *w, const struct function_record *r,
                                  const struct instance_run *i)
{
    if (r->ready != 1 || r->function->concurrency == 1 ||
        ms_since(w, r->change_us) > r->function->timeout_ms) {
        return false;
    }
    for (const struct run *run = i->runs; run != NULL; run = run->next) {
        const bool inherited = run->began_us + SETTLE_MS * MS_US < healthy_us(w);
        if (!run->finished && ms_since(w, run->began_us) > GRACE_MS &&
            (inherited || run->errand != NULL)) {
            return true;
        }
    }
    return false;
}

/* The bound is for each replaced instance. A higher priority that waits comes first,
 * and so do an open release on a full cluster and the minimums within a quota. */
static void rollout_check(struct world *w, const struct function_record *r,
                          const struct instance_run *i)
{
    const struct function *f = r->function;
    struct watch *k = watch_of(w, f);
    if (ledger_rival(w, f, f->priority + 1) != NULL || minimums_fill_quota(w, f) ||
        long_attempt_protects(w, r, i) || (r->canary != 0 && ledger_node_for(w, f, 0) == NULL)) {
        k->outranked_us = world_now(w);
    }
    const uint64_t since_us = later(later(later(r->change_us, r->progress_us), k->outranked_us),
                                    later(r->crowded_us, healthy_us(w)));
    const uint64_t bound_ms = SEARCH_MS + needed_work_ms(f) + f->start_ms_max + SLACK_MS;
    if (i->invoked_us > since_us + bound_ms * MS_US) {
        invariants_violate(w, INVARIANT_ROLLOUTS,
                           "%" PRIu64
                           " s after the %s of %s, %s still gets work (%u slots, timeout %u s)",
                           ms_since(w, r->change_us) / 1000, r->change, f->name,
                           r->ready == 1 ? "its only, old instance" : "an old instance",
                           f->concurrency, f->timeout_ms / 1000);
    } else if (ms_since(w, since_us) > bound_ms + work_ms(f)) {
        invariants_violate(w, INVARIANT_ROLLOUTS,
                           "%" PRIu64 " s after the %s of %s, an old instance is left",
                           ms_since(w, r->change_us) / 1000, r->change, f->name);
    }
}

/* An instance serves for as long as its replacement may take to start, and then finishes. A callee
 * may stay until its ancestors have done both. */
static void drain_check(struct world *w, const struct instance_run *i)
{
    const struct function *f = i->function;
    const uint64_t since_us = later(w->ledger->drain_us, healthy_us(w));
    uint64_t tree_ms = 0;
    for (const struct function *g = w->functions; g < f && f->tree.called; g++) {
        const uint64_t stay_ms = g->startup_timeout_ms + CALLER_TIMEOUT_MS;
        tree_ms = later(tree_ms, g->tree.callees_count > 0 ? stay_ms : 0);
    }
    if (ms_since(w, since_us) > f->startup_timeout_ms + work_ms(f) + tree_ms + SLACK_MS) {
        invariants_violate(w, INVARIANT_DRAINS,
                           "%" PRIu64 " s after the drain of %s, %s still runs there",
                           ms_since(w, w->ledger->drain_us) / 1000, i->agent->name, f->name);
    }
}

static void instances_check(struct world *w)
{
    for (uint32_t n = 0; n < w->agents->count; n++) {
        const struct agent *a = &w->agents->each[n];
        for (const struct instance_run *i = a->instances; i != NULL; i = i->next) {
            const struct function_record *r = ledger_record(w, i->function);
            if (!i->gone && a == w->ledger->draining) {
                drain_check(w, i);
            } else if (!i->gone && ledger_is_outdated(r, i)) {
                rollout_check(w, r, i);
            }
        }
    }
}

/* Plain calls of a lower priority finish. Its streams and durable attempts may be interrupted. */
static uint64_t victims_ms(const struct world *w, uint32_t priority, bool *streams)
{
    uint64_t longest_ms = 0;
    for (uint32_t n = 0; n < w->agents->count; n++) {
        for (const struct instance_run *i = w->agents->each[n].instances; i != NULL; i = i->next) {
            if (i->runs != NULL && i->runs->call != NULL && i->function->priority < priority) {
                longest_ms = later(longest_ms, needed_work_ms(i->function));
                *streams = *streams || i->function->streams;
            }
        }
    }
    return longest_ms;
}

static void preemption_check(struct world *w, const struct function_record *r, struct watch *k)
{
    const struct function *f = r->function;
    const bool lacks = r->ready + r->starting == 0 && (r->waiting_us != 0 || r->min > 0);
    bool streams = false;
    if (!lacks || ledger_rival(w, f, f->priority) != NULL ||
        ledger_node_for(w, f, f->priority) == NULL) {
        k->outranks_us = k->victims_ms = 0;
        return;
    }
    /* A new revision claims its capacity anew. */
    k->outranks_us = k->outranks_us == 0 ? world_now(w) : later(k->outranks_us, r->change_us);
    k->victims_ms = later(k->victims_ms, victims_ms(w, f->priority, &streams));
    if (ms_since(w, k->outranks_us) > k->victims_ms + SLACK_MS) {
        invariants_violate(
            w, INVARIANT_PREEMPTIONS,
            "%s has waited %" PRIu64 " s for capacity that %s of a lower priority hold", f->name,
            ms_since(w, k->outranks_us) / 1000, streams ? "streams" : "instances");
    }
}

/* ---- Trees ---- */

struct holding {
    uint64_t cpu_millis, memory_mib, gpus;
};

/* Whether the parent's child cannot evict the instance. The scaling.min of its ancestors must leave
 * capacity for it. In a release, the old side keeps instances, but the canary's side yields. */
static bool is_kept(const struct instance_run *i, const struct run *parent)
{
    const struct world *w = i->agent->world;
    const struct function_record *r = ledger_record(w, i->function);
    const struct run *above = parent;
    while (above != NULL && run_function(above) != r->function) {
        above = run_kin(above)->parent;
    }
    return (r->canary != 0 && !manifests_is_old(w, parent)) ||
           (r->min > 0 && above == NULL &&
            function_top_priority(r->function) >=
                ledger_child_priority(parent, handler_callee(parent)));
}

static void holding_add(struct holding *h, const struct function *f, bool counts)
{
    h->cpu_millis += counts ? f->cpu_millis : 0;
    h->memory_mib += counts ? f->memory_mib : 0;
    h->gpus += counts ? f->gpu_count : 0;
}

/* Whether the path fits beside what is held. Alone, it needs the CPU of only one instance at a
 * time. A limit of 0 is none. */
static bool path_fits(const struct tree_place *t, const struct holding *h, uint64_t cpu_millis,
                      uint64_t memory_mib)
{
    return (cpu_millis == 0 || h->cpu_millis == 0 || h->cpu_millis + t->cpu_millis <= cpu_millis) &&
           (memory_mib == 0 || h->memory_mib + t->memory_mib <= memory_mib);
}

/* The leader leaves capacity for children when a parent's instance starts. Returns whether that can
 * be gone: a node drains, a kept instance has come later, or a parent is being replaced. */
static bool headroom_may_be_gone(const struct world *w, const struct run *parent)
{
    if (w->ledger->draining != NULL && run_root(parent)->began_us >= w->ledger->drain_us) {
        return true;
    }
    for (uint32_t n = 0; n < w->agents->count; n++) {
        for (const struct instance_run *i = w->agents->each[n].instances; i != NULL; i = i->next) {
            const bool replaced = i->function->tree.callees_count > 0 &&
                                  (ledger_is_outdated(ledger_record(w, i->function), i) ||
                                   i->failures >= HEALTH_FAILURES_MAX ||
                                   (i->failures_most >= HEALTH_FAILURES_MAX &&
                                    i->began_us < parent->owner->began_us));
            if (!i->gone &&
                (replaced || (i->began_us > parent->owner->began_us && is_kept(i, parent)))) {
                return true;
            }
        }
    }
    return false;
}

/* Whether the memory quota has no space for the parent's child. */
static bool quota_lacks_memory(const struct world *w, const struct run *parent)
{
    const struct function *callee = handler_callee(parent);
    struct holding members = {0};
    for (const struct agent *a = w->agents->each; a < w->agents->each + w->agents->count; a++) {
        for (const struct instance_run *i = a->instances; i != NULL; i = i->next) {
            holding_add(&members, i->function, !i->gone && i->function->tree.member);
        }
    }
    return callee->tree.quota_memory_mib != 0 &&
           members.memory_mib + callee->memory_mib > callee->tree.quota_memory_mib;
}

/* Whether the tree's deepest path fits one node, or has a node for each function, beside the
 * instances that stay. A tree that begins during a drain must do without that node. */
static bool tree_fits(const struct world *w, const struct run *parent)
{
    const struct run *root = run_root(parent);
    const struct tree_place *t = &run_function(root)->tree;
    const struct tree_place *quota = &w->functions[1].tree; /* f2 is always a member. */
    struct holding members = {0};
    uint32_t empty = 0;
    bool fits = false;
    for (const struct agent *a = w->agents->each; a < w->agents->each + w->agents->count; a++) {
        struct holding kept = {0};
        for (const struct instance_run *i = a->instances; i != NULL; i = i->next) {
            const bool stays = !i->gone && is_kept(i, parent);
            holding_add(&kept, i->function, stays);
            holding_add(&members, i->function, stays && i->function->tree.member);
        }
        if (a != w->ledger->draining || root->began_us < w->ledger->drain_us) {
            empty += kept.memory_mib == 0;
            fits = fits || (path_fits(t, &kept, a->cpu_millis, a->memory_bytes >> 20) &&
                            kept.gpus + t->gpus <= a->inventory.gpus_count);
        }
    }
    return (fits || (t->gpus == 0 && empty >= t->depth)) &&
           path_fits(t, &members, quota->quota_cpu_millis, quota->quota_memory_mib) &&
           ((ledger_node_for(w, handler_callee(parent), 0) != NULL &&
             !quota_lacks_memory(w, parent)) ||
            !headroom_may_be_gone(w, parent));
}

/* A tree that cannot fit holds the capacity of others too, until its own deadlock is broken. */
static bool trees_fit(struct world *w)
{
    for (uint32_t n = 0; n < w->agents->count; n++) {
        for (const struct instance_run *i = w->agents->each[n].instances; i != NULL; i = i->next) {
            const struct run *r = i->runs;
            while (r != NULL && (handler_callee(r) == NULL || tree_fits(w, r))) {
                r = r->next;
            }
            if (r != NULL) {
                w->invariants->misfit_us = world_now(w);
                return false;
            }
        }
    }
    return !ledger_is_recent(w, w->invariants->misfit_us);
}

/* Whether the awaited children of the function may have to wait for work that goes on, or for an
 * idle instance of a higher priority. One of the same priority is a cause only until it is
 * spare. */
static bool children_have_cause(const struct world *w, const struct function_record *r)
{
    const struct function *callee = r->function;
    for (uint32_t n = 0; n < w->agents->count; n++) {
        for (const struct instance_run *i = w->agents->each[n].instances; i != NULL; i = i->next) {
            const struct function *f = i->function;
            const bool precedes = function_top_priority(f) >= r->child_priority ||
                                  (f->tree.member && callee->tree.running_max > 0);
            const bool keeps = f->priority == r->child_priority && f != callee &&
                               ms_since(w, i->returned_us) <= SPARE_MS;
            const bool outranks =
                !i->gone && i->running == 0 && (f->priority > r->child_priority || keeps);
            const bool works = instance_needs_cpu(i) || ms_since(w, i->invoked_us) <= SAMPLE_MS;
            if ((works && (precedes || f == callee)) || (f == callee && i->running > 0) ||
                outranks) {
                return true;
            }
        }
    }
    return false;
}

/* Holds, drains, limits and the backlog of a lower priority are no cause for a child to wait. */
static void stall_check(struct world *w, const struct function_record *r, struct watch *k)
{
    const struct function *f = r->function;
    bool streams = false;
    if (r->child_priority == 0 || children_have_cause(w, r) || !trees_fit(w)) {
        k->stalled_us = k->blockers_ms = 0;
        return;
    }
    k->stalled_us = k->stalled_us == 0 ? world_now(w) : k->stalled_us;
    k->blockers_ms = later(k->blockers_ms, victims_ms(w, r->child_priority, &streams));
    if (ms_since(w, k->stalled_us) > k->blockers_ms + SLACK_MS) {
        invariants_violate(w, INVARIANT_TREES,
                           "invocation %08x has awaited %s for %" PRIu64
                           " s, while nothing of priority %u or more has worked",
                           world_short(r->parent->invocation), f->name,
                           ms_since(w, k->stalled_us) / 1000, r->child_priority);
    }
}

void invariants_deadlock(struct world *w, const struct run *r, const char *text)
{
    if (invariants_apply(w, world_now(w)) && trees_fit(w) &&
        invariants_apply(w, run_root(r)->began_us)) {
        invariants_violate(w, INVARIANT_TREES, "a tree that fits ends with a %s", text);
    }
}

/* The priority that a durable root has, and gives to its descendants. 0: the root is a call. */
static uint32_t spawn_priority(const struct run *r)
{
    while (r->errand != NULL && r->errand->kin.parent != NULL) {
        r = r->errand->kin.parent;
    }
    return r->errand == NULL          ? 0
           : r->errand->priority != 0 ? r->errand->priority
                                      : SPAWN_PRIORITY_DEFAULT;
}

/* In a release, each child waits for an instance of its own side. */
void invariants_attempt_began(struct world *w, const struct run *r)
{
    const struct function *f = r->errand->function;
    const uint32_t own = spawn_priority(r);
    if (f->tree.callees_count > 0 &&
        r->errand->executions_count > ATTEMPTS_MAX + r->errand->preempted &&
        invariants_apply(w, r->errand->asked_us)) {
        invariants_violate(w, INVARIANT_TREES,
                           "errand %" PRIu64 " of %s has not ended after %d attempts",
                           r->errand->number, f->name, ATTEMPTS_MAX);
    }
    if (!f->tree.called || own == 0 || ledger_is_recent(w, ledger_record(w, f)->changing_us)) {
        return;
    }
    for (uint64_t k = w->ledger->first_errand; k < errands_count(w->errands); k++) {
        const struct errand *e = errand_at(w->errands, k);
        if (e->function == f && e->executions_count + e->sent_attempt == 0 && !e->large &&
            e->kin.awaited_us != 0 && ms_since(w, e->kin.awaited_us) > DISPATCH_MS &&
            invariants_apply(w, e->asked_us) && spawn_priority(e->kin.parent) > own) {
            invariants_violate(w, INVARIANT_TREES,
                               "errand %" PRIu64
                               " of a root with priority %u runs before errand %" PRIu64
                               " of a root with priority %u",
                               r->errand->number, own, e->number, spawn_priority(e->kin.parent));
        }
    }
}

void invariants_child_ended(struct world *w, const struct run *r, const struct errand *child)
{
    const uint64_t redriven_us = r->errand != NULL ? r->errand->redriven_us : 0;
    if (child->ended_us != 0 && child->ended_us < redriven_us && redriven_us < r->began_us &&
        invariants_apply(w, child->ended_us)) {
        invariants_violate(w, INVARIANT_TREES,
                           "errand %" PRIu64 " fails after its redrive with the old failure of its "
                           "child, errand %" PRIu64,
                           r->errand->number, child->number);
    }
}

/* A key is refused for another input, unless its child has died on the side of a canary. */
void invariants_spawn_refused(struct world *w, const struct run *r, const struct errand *first,
                              uint64_t asked_us, enum status_code code, const char *text)
{
    const struct errand *last = first;
    while (last->renewed != NULL) {
        last = last->renewed;
    }
    const bool taken = w->manifests != NULL && !id_is_zero(last->invocation) &&
                       (last->seen != INVOCATION_DEAD || last->ended_us >= asked_us ||
                        !manifests_is_canary(w, last->kin.parent));
    if (code != STATUS_CANCELED && !taken && !manifests_may_refuse(w, r) &&
        invariants_apply(w, first->asked_us)) {
        invariants_violate(w, INVARIANT_TREES, "the spawn of errand %" PRIu64 " ends %s: %s",
                           first->number, status_name(code), text);
    }
}

/* ---- Sampling ---- */

/* A fault can leave a handler hanging until its timeout. The fault lasts for that long. */
static bool fault_lingers(const struct world *w)
{
    for (uint32_t n = 0; n < w->agents->count; n++) {
        for (const struct instance_run *i = w->agents->each[n].instances; i != NULL; i = i->next) {
            const struct run *oldest = i->runs;
            if (oldest != NULL && oldest->began_us < w->disturbed_us &&
                ms_since(w, oldest->began_us) > work_ms(i->function) + OVERDUE_MS) {
                return true;
            }
        }
    }
    return false;
}

static void sample(struct world *w, void *data, uint64_t arg)
{
    struct invariants *v = w->invariants;
    if (w->clients->stopped) {
        return;
    }
    world_after(w, SAMPLE_MS * MS_US, sample, data, arg);
    ledger_sample(w);
    if (fault_lingers(w)) {
        world_disturb(w);
    }
    if (!w->loaded || !invariants_apply(w, world_now(w))) {
        memset(v->watches, 0, sizeof v->watches);
        return;
    }
    for (size_t k = 0; k < w->functions_count; k++) {
        outage_check(w, &w->ledger->records[k], &v->watches[k]);
        unused_check(w, &w->ledger->records[k], &v->watches[k]);
        preemption_check(w, &w->ledger->records[k], &v->watches[k]);
        stall_check(w, &w->ledger->records[k], &v->watches[k]);
    }
    calls_charge(w);
    instances_check(w);
}

/* ---- Balance ---- */

/* Whether all of its instances may take work, as far as the ledger can tell. */
static bool is_settled(const struct world *w, const struct function_record *r)
{
    return !ledger_is_recent(w, r->changing_us) && !ledger_is_recent(w, r->scaled_us) &&
           !ledger_is_recent(w, r->sharing_us) && ledger_rival(w, r->function, 0) == NULL;
}

/* Runs after the calls that were sent earlier have arrived. `load` is what the chosen instance had
 * in flight. An instance whose result may still have been on its way counts as loaded, and
 * so does one whose last attempt failed. The ledger does not know which instances are the needed
 * ones, so any scaling.min of them will do. */
static void balance_check(struct world *w, void *data, uint64_t load)
{
    const struct instance_run *chosen = data;
    const struct function_record *r = ledger_record(w, chosen->function);
    const uint64_t since_us = world_now(w) - 2 * NETWORK_MS * MS_US;
    uint32_t loaded = 0, lighter = 0, least = UINT32_MAX;
    for (uint32_t n = 0; n < w->agents->count; n++) {
        for (const struct instance_run *i = w->agents->each[n].instances; i != NULL; i = i->next) {
            if (i->gone || !i->ready || i->function != r->function) {
                continue;
            }
            const bool light = i != chosen && !i->stopping && i->failures == 0 &&
                               i->running + 2 <= load &&
                               later(i->returned_us, i->began_us + i->startup_us) < since_us;
            lighter += light;
            loaded += !light;
            least = light && i->running < least ? i->running : least;
        }
    }
    if (lighter == 0 || loaded >= r->min) {
        return;
    }
    ledger_sample(w); /* A rival may have begun to wait since the last sample. */
    if (is_settled(w, r) && invariants_apply(w, since_us)) {
        invariants_violate(w, INVARIANT_BALANCE,
                           "a call of %s goes to an instance with %" PRIu64
                           " in flight, while another of its scaling.min of %u has %u",
                           r->function->name, load, r->min, least);
    }
}

void invariants_start_stopped(struct world *w, const struct instance_run *i)
{
    if (!invariants_apply(w, world_now(w))) {
        return;
    }
    struct watch *k = watch_of(w, i->function);
    if (ms_since(w, k->futile_us) > FUTILE_MS) {
        k->futile_us = world_now(w);
        k->futile = 0;
    }
    if (++k->futile > FUTILE_MAX) {
        invariants_violate(w, INVARIANT_PREEMPTIONS,
                           "%u instances of %s were stopped during their start within %d s",
                           k->futile, i->function->name, FUTILE_MS / 1000);
    }
}

void invariants_dispatched(struct world *w, struct instance_run *i)
{
    if (invariants_apply(w, world_now(w)) && i->running >= 2 &&
        ledger_record(w, i->function)->min >= 2) {
        world_after(w, NETWORK_MS * MS_US, balance_check, i, i->running);
    }
}

/* ---- Life and names ---- */

struct invariants *invariants_new(struct world *w)
{
    if (w->services == NULL) {
        return NULL;
    }
    struct invariants *v = mem_must(mem_zalloc(1, sizeof *v));
    world_after(w, SAMPLE_MS * MS_US, sample, NULL, 0);
    return v;
}

void invariants_list(FILE *to)
{
    (void)fprintf(to, "invariants:\n");
    for (size_t k = 0; k < INVARIANT_COUNT_; k++) {
        (void)fprintf(to, "  %-18s %s\n", rows[k].name, rows[k].text);
    }
}
