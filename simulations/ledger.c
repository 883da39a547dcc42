#include "simulations/ledger.h"

#include "common/function/manifest_limits.h"
#include "scheduler/core/health/instance_health.h"
#include "simulations/errands.h"
#include "simulations/instances.h"

#include <string.h>

enum { RECENT_MS = 5000 };

struct ledger *ledger_new(const struct world *w)
{
    if (w->functions == functions) {
        return nullptr;
    }
    struct ledger *l = mem_must(mem_zalloc(1, sizeof *l));
    for (size_t k = 0; k < w->functions_count; k++) {
        const struct function *f = &w->functions[k];
        l->records[k] =
            (struct function_record){.function = f, .version = 1, .newest = 1, .min = f->scale_min};
    }
    return l;
}

/* ---- Questions ---- */

struct function_record *ledger_record(const struct world *w, const struct function *f)
{
    return &w->ledger->records[f - w->functions];
}

bool ledger_is_outdated(const struct function_record *r, const struct instance_run *i)
{
    const struct digest current = function_revision(r->function, r->version);
    if (r->canary != 0 && function_canary_version(r->function, &i->revision) == r->canary) {
        return false;
    }
    return i->began_us < r->restarted_us || digest_compare(&i->revision, &current) != 0;
}

bool ledger_call_waits(const struct client_request *call)
{
    return !call->answered && call->executed == 0;
}

bool ledger_node_is_empty(const struct sim_agent *a)
{
    const struct instance_run *i = a->instances;
    while (i != nullptr && i->gone) {
        i = i->next;
    }
    return i == nullptr;
}

static bool runs_ancestor(const struct instance_run *i, const struct kin *k)
{
    for (; k != nullptr && k->awaited_us != 0 && k->parent->owner != nullptr;
         k = run_kin(k->parent)) {
        if (k->parent->owner == i) {
            return true;
        }
    }
    return false;
}

/* The ancestors of `child`, which may be NULL, stay and lend their CPU. */
static bool would_fit(const struct sim_agent *a, const struct function *f, uint32_t priority,
                      const struct kin *child)
{
    uint64_t cpu_millis = f->tree.cpu_millis, memory_mib = f->tree.memory_mib, gpus = f->tree.gpus;
    for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
        const bool outranks = function_top_priority(i->function) >= priority;
        if (!i->gone && (outranks || runs_ancestor(i, child))) {
            cpu_millis += outranks ? i->cpu_millis : 0;
            memory_mib += i->function->memory_mib;
            gpus += i->function->gpu_count;
        }
    }
    return cpu_millis <= a->cpu_millis && memory_mib << 20 <= a->memory_bytes &&
           gpus <= a->inventory.gpus_count;
}

static bool quota_allows(const struct world *w, const struct function *f)
{
    const struct tree_place *t = &f->tree;
    uint64_t cpu_millis = t->cpu_millis, memory_mib = t->memory_mib;
    const struct tree_place *quota = &w->functions[1].tree; /* f2 is always a member. */
    if (quota->quota_cpu_millis + quota->quota_memory_mib == 0) {
        return true;
    }
    for (uint32_t n = 0; n < w->agents->count; n++) {
        for (const struct instance_run *i = w->agents->each[n].instances; i != nullptr;
             i = i->next) {
            cpu_millis += !i->gone && i->function->tree.member ? i->cpu_millis : 0;
            memory_mib += !i->gone && i->function->tree.member ? i->function->memory_mib : 0;
        }
    }
    return (!t->member && t->callees_count == 0) ||
           ((quota->quota_cpu_millis == 0 || cpu_millis <= quota->quota_cpu_millis) &&
            (quota->quota_memory_mib == 0 || memory_mib <= quota->quota_memory_mib));
}

static const struct sim_agent *node_find(const struct world *w, const struct function *f,
                                         uint32_t priority, const struct kin *child)
{
    for (uint32_t n = 0; n < w->agents->count; n++) {
        const struct sim_agent *a = &w->agents->each[n];
        if (a != w->ledger->draining && would_fit(a, f, priority, child)) {
            return quota_allows(w, f) ? a : nullptr;
        }
    }
    return nullptr;
}

const struct sim_agent *ledger_node_for(const struct world *w, const struct function *f,
                                        uint32_t priority)
{
    return node_find(w, f, priority, nullptr);
}

bool ledger_can_preempt(const struct world *w, const struct function_record *r)
{
    const struct function *f = r->function;
    for (uint64_t k = w->ledger->first_call; k < w->clients->calls_count; k++) {
        const struct client_request *call = w->clients->calls[k];
        if (call->function == f && ledger_call_waits(call) &&
            node_find(w, f, f->priority, &call->kin) != nullptr) {
            return true;
        }
    }
    return r->min > 0 && ledger_node_for(w, f, f->priority) != nullptr;
}

bool ledger_is_recent(const struct world *w, uint64_t at_us)
{
    return at_us != 0 && world_now(w) <= at_us + RECENT_MS * MS_US;
}

const struct function *ledger_rival(const struct world *w, const struct function *f,
                                    uint32_t priority)
{
    for (size_t k = 0; k < w->functions_count; k++) {
        const struct function *other = &w->functions[k];
        if (other != f && function_top_priority(other) >= priority &&
            ledger_is_recent(w, w->ledger->records[k].wanting_us)) {
            return other;
        }
    }
    return nullptr;
}

uint32_t ledger_child_priority(const struct run *parent, const struct function *callee)
{
    uint32_t priority = callee->priority, cap = UINT32_MAX;
    for (const struct run *r = parent; r != nullptr && r->owner != nullptr;
         r = run_kin(r)->awaited_us != 0 ? run_kin(r)->parent : nullptr) {
        const struct function *f = r->owner->function;
        cap = f->tree.space != callee->tree.space ? MANIFEST_PRIORITY_DEFAULT : cap;
        const uint32_t given = f->priority < cap ? f->priority : cap;
        priority = given > priority ? given : priority;
    }
    return priority;
}

uint64_t ledger_needed_work_ms(const struct world *w, const struct function *f)
{
    const bool changes = ledger_is_recent(w, ledger_record(w, f)->changing_us);
    return f->streams && !changes && function_work_ms(f) > GRACE_MS ? GRACE_MS
                                                                    : function_work_ms(f);
}

uint64_t ledger_victims_ms(const struct world *w, uint32_t priority, bool *streams)
{
    uint64_t longest_ms = 0;
    for (uint32_t n = 0; n < w->agents->count; n++) {
        for (const struct instance_run *i = w->agents->each[n].instances; i != nullptr;
             i = i->next) {
            if (i->runs != nullptr && i->runs->call != nullptr &&
                i->function->priority < priority) {
                longest_ms = later(longest_ms, ledger_needed_work_ms(w, i->function));
                *streams = *streams || i->function->streams;
            }
        }
    }
    return longest_ms;
}

/* ---- Keeping it ---- */

void ledger_replaces(struct world *w, struct function_record *r, const char *change)
{
    world_trace(w, "operator: %s of %s", change, r->function->name);
    r->change = change;
    r->change_us = r->changing_us = world_now(w);
    r->replacing = true;
}

/* Whether the instance exceeds its CPU quota, or the CPU of a node that it shares with a higher
 * priority. It may be closed for that, and then stopped for whichever function waits. */
static bool exceeds_cpu(const struct world *w, const struct instance_run *own)
{
    const struct function *f = own->function;
    uint64_t in_quota = 0, on_node = 0;
    bool outranked = false;
    for (const struct sim_agent *a = w->agents->each; a < w->agents->each + w->agents->count; a++) {
        for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
            const bool beside = !i->gone && a == own->agent;
            in_quota += !i->gone && i->function->tree.member ? i->cpu_millis : 0;
            on_node += beside ? i->cpu_millis : 0;
            outranked = outranked ||
                        (beside && i != own && function_top_priority(i->function) > f->priority);
        }
    }
    return (f->tree.quota_cpu_millis != 0 && in_quota > f->tree.quota_cpu_millis) ||
           (outranked && on_node > own->agent->cpu_millis);
}

void ledger_stops(struct world *w, const struct instance_run *i, const char *reason)
{
    ledger_sample(w); /* The wait that caused it may end before the next sample. */
    if (i == nullptr) {
        return;
    }
    struct function_record *r = ledger_record(w, i->function);
    r->stopped_us = world_now(w);
    if (strstr(reason, "evicted for") != nullptr) {
        r->displaced_us = world_now(w);
    }
    if (strstr(reason, "evicted for a function of") != nullptr) {
        r->evicted_us = world_now(w);
    }
    if (strstr(reason, "which has a higher priority") != nullptr ||
        strstr(reason, "exceeds its quota") != nullptr || exceeds_cpu(w, i) ||
        (strstr(reason, "is overbooked") != nullptr &&
         ledger_rival(w, r->function, r->function->priority + 1) != nullptr)) {
        r->taken_us = world_now(w);
    }
}

/* Idle instances count too, though they have released their CPU. */
static uint64_t cpu_requested(const struct sim_agent *a)
{
    uint64_t cpu_millis = 0;
    for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
        cpu_millis += i->gone ? 0 : i->cpu_millis;
    }
    return cpu_millis;
}

/* A waiting parent takes its CPU back whenever a child ends. */
static bool may_be_overbooked(const struct sim_agent *a)
{
    uint64_t cpu_millis = 0;
    for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
        cpu_millis += i->running > 0 || instance_needs_cpu(i) ? i->cpu_millis : 0;
    }
    return cpu_millis > a->cpu_millis;
}

/* Counts the function's instances. Returns how many durable attempts they run. */
static uint32_t instances_count(const struct world *w, struct function_record *r)
{
    const uint64_t now_us = world_now(w);
    uint32_t attempts = 0, running = 0;
    r->starting = r->ready = r->outdated = r->current = r->busy = 0;
    for (uint32_t n = 0; n < w->agents->count; n++) {
        const struct sim_agent *a = &w->agents->each[n];
        for (const struct instance_run *i = a->instances; i != nullptr; i = i->next) {
            if (i->gone || i->stopping || i->function != r->function) {
                continue;
            }
            const bool outdated = ledger_is_outdated(r, i);
            r->starting += !i->ready;
            r->ready += i->ready;
            r->busy += i->running > 0;
            r->changing_us = i->ending ? now_us : r->changing_us;
            r->outdated += outdated;
            r->current += i->ready && !outdated;
            /* During a replacement, max times concurrency leaves slots free on purpose. */
            running += i->running;
            const bool is_full =
                i->running >= i->concurrency ||
                (running > 0 && running >= (uint64_t)r->function->scale_max * i->concurrency);
            r->full_us = is_full ? now_us : r->full_us;
            attempts += i->runs != nullptr && i->runs->errand != nullptr ? i->running : 0;
            r->invoked_us = i->invoked_us > r->invoked_us ? i->invoked_us : r->invoked_us;
            r->began_us = i->began_us > r->began_us ? i->began_us : r->began_us;
            /* A function scales out before its slots are full. */
            const bool nearly_full = i->concurrency > 1 && 4 * i->running >= 3 * i->concurrency;
            r->wanting_us = nearly_full || may_be_overbooked(a) ? now_us : r->wanting_us;
            if (i->ready && instances_cpu(a) > a->cpu_millis) {
                r->overbooked_us = now_us;
                r->overbooked = a;
            }
            r->sharing_us = cpu_requested(a) > a->cpu_millis ? now_us : r->sharing_us;
            r->crowded_us = outdated && cpu_requested(a) > a->cpu_millis ? now_us : r->crowded_us;
            if (a == w->ledger->draining || i->failures >= HEALTH_FAILURES_MAX) {
                r->changing_us = r->wanting_us = now_us;
            }
        }
    }
    return attempts;
}

static uint64_t oldest_waiting_us(const struct world *w, const struct function *f)
{
    for (uint64_t k = w->ledger->first_call; k < w->clients->calls_count; k++) {
        const struct client_request *call = w->clients->calls[k];
        if (call->function == f && ledger_call_waits(call)) {
            return call->asked_us;
        }
    }
    return 0;
}

/* An upper bound: the ledger learns of a dead invocation only when a spawner reads it. */
static bool errand_is_open(const struct errand *e)
{
    return !e->accepted && e->seen != INVOCATION_DEAD && e->seen != INVOCATION_CANCELED &&
           (e->acknowledged || e->open > 0);
}

static uint32_t errands_open(const struct world *w, struct function_record *r, uint32_t attempts)
{
    uint32_t count = 0, queued = 0;
    for (uint64_t k = w->ledger->first_errand; k < errands_count(w->errands); k++) {
        const struct errand *e = errand_at(w->errands, k);
        if (e->function == r->function && errand_is_open(e)) {
            count++;
            queued += e->acknowledged && e->ended_us <= e->redriven_us;
        }
    }
    r->queued = queued > attempts ? queued - attempts : 0;
    return count;
}

static void record_sample(const struct world *w, struct function_record *r)
{
    const uint64_t now_us = world_now(w);
    const uint32_t outdated = r->outdated, current = r->current;
    const uint32_t attempts = instances_count(w, r);
    r->progress_us = r->outdated < outdated || (r->current > current && r->current <= r->outdated)
                         ? now_us
                         : r->progress_us;
    r->replacing = r->replacing && (r->outdated > 0 || r->current == 0);
    r->changing_us = r->replacing || r->canary != 0 ? now_us : r->changing_us;
    r->waiting_us = oldest_waiting_us(w, r->function);
    if (r->ready > 0 && r->function->tree.callees_count > 0 && !quota_allows(w, r->function)) {
        r->wanting_us = now_us; /* A parent takes back the quota that it has lent. */
    }
    if (errands_open(w, r, attempts) > attempts || r->waiting_us != 0 || r->outdated > 0 ||
        r->starting > 0 || r->ready < r->min || r->canary != 0) {
        r->wanting_us = now_us;
    }
}

static void child_note(const struct world *w, const struct function *f, const struct kin *kin)
{
    struct function_record *r = ledger_record(w, f);
    const uint32_t priority = kin->awaited_us == 0 ? 0 : ledger_child_priority(kin->parent, f);
    if (priority > r->child_priority) {
        r->child_priority = priority;
        r->parent = kin->parent;
    }
}

static void children_sample(const struct world *w)
{
    for (uint64_t k = w->ledger->first_call; k < w->clients->calls_count; k++) {
        const struct client_request *call = w->clients->calls[k];
        if (ledger_call_waits(call)) {
            child_note(w, call->function, &call->kin);
        }
    }
    for (uint64_t k = w->ledger->first_errand; k < errands_count(w->errands); k++) {
        const struct errand *e = errand_at(w->errands, k);
        if (e->executions_count == 0) {
            child_note(w, e->function, &e->kin);
        }
    }
}

void ledger_sample(struct world *w)
{
    struct ledger *l = w->ledger;
    while (l->first_call < w->clients->calls_count && w->clients->calls[l->first_call]->answered) {
        l->first_call++;
    }
    while (l->first_errand < errands_count(w->errands) &&
           errand_at(w->errands, l->first_errand)->accepted) {
        l->first_errand++;
    }
    for (size_t k = 0; k < w->functions_count; k++) {
        record_sample(w, &l->records[k]);
        l->records[k].child_priority = 0;
    }
    children_sample(w);
}
