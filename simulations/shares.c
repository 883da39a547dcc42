#include "simulations/shares.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/state/catalog.h"
#include "simulations/errands.h"
#include "simulations/invariants.h"

#include <math.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

constexpr double ROUNDING = 5.0; /* The leader's shares are whole numbers. */

/* ---- Life ---- */

void shares_init(struct shares *l, struct world *w)
{
    *l = (struct shares){.world = w, .functions_count = w->functions_count};
    for (size_t k = 0; k < LOAD_NAMESPACES_MAX; k++) {
        l->spaces[k] = (struct shares_namespace){1, {INFINITY, INFINITY, INFINITY}};
    }
    for (size_t k = 0; k < w->functions_count; k++) {
        const struct function *f = &w->functions[k];
        const double gpu = f->gpu_share_millis > 0 ? f->gpu_share_millis : 1000 * f->gpu_count;
        l->functions[k] = (struct shares_function){.of = f,
                                                   .load = &w->contention->loads[k],
                                                   .space = &l->spaces[f->tree.space],
                                                   .request = {f->cpu_millis, f->memory_mib, gpu}};
    }
}

void shares_close(struct shares *l)
{
    for (struct shares_instance *next; l->instances != nullptr; l->instances = next) {
        next = l->instances->next;
        mem_free(l->instances);
    }
}

void shares_fail(struct shares *l, enum fairness_check which, const char *format, ...)
{
    static const enum fairness_check finders[SIMULATION_BUG_COUNT_] = {
        [SIMULATION_BUG_LARGE_REQUEST] = FAIRNESS_FITS,
        [SIMULATION_BUG_SMALL_REQUEST] = FAIRNESS_FITS,
        [SIMULATION_BUG_OTHER_WEIGHT] = FAIRNESS_ORDER,
        [SIMULATION_BUG_KILL_CALLS] = FAIRNESS_WORK,
        [SIMULATION_BUG_RECLAIM_EARLY] = FAIRNESS_WORK,
        [SIMULATION_BUG_LOW_PRIORITY] = FAIRNESS_PROGRESS,
        [SIMULATION_BUG_FORGET_STARTS] = FAIRNESS_CHURN,
        [SIMULATION_BUG_WEIGHTS_FLAP] = FAIRNESS_CHURN,
        [SIMULATION_BUG_FALSE_MIN] = FAIRNESS_CLAIMS,
        [SIMULATION_BUG_NO_QUOTA] = FAIRNESS_QUOTAS,
        [SIMULATION_BUG_LOST_HOLDING] = FAIRNESS_QUOTAS,
        [SIMULATION_BUG_LOW_MAX] = FAIRNESS_REST,
    };
    char text[SIMULATION_FAILURE_BYTES_MAX];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    if (finders[l->world->bug] == FAIRNESS_ALL || finders[l->world->bug] == which) {
        invariants_violate(l->world, INVARIANT_FAIRNESS, "check %d at %.3f s: %s", (int)which,
                           (double)l->now_us / SECOND, text);
    }
}

/* ---- Recording ---- */

static void setting_note(struct shares *l, const char *key, double value)
{
    static const char prefix[] = "namespace.t";
    if (strncmp(key, prefix, strlen(prefix)) != 0) {
        l->reclaim_us = (int64_t)value * SECOND; /* the only other setting */
        return;
    }
    struct shares_namespace *n = &l->spaces[key[strlen(prefix)] - '0'];
    const char *word = strrchr(key, '.') + 1;
    if (strcmp(word, "weight") == 0) {
        n->weight = value;
    } else if (strcmp(word, "memory") == 0) {
        n->quota[AMOUNT_MEMORY] = value;
    } else {
        n->quota[strcmp(word, "cpu") == 0 ? AMOUNT_CPU : AMOUNT_GPU] = 1000 * value;
    }
}

void shares_command(struct shares *l, const struct command *cmd)
{
    if (cmd->type == COMMAND_SETTING) {
        setting_note(l, cmd->command_setting.key, strtod(cmd->command_setting.value, nullptr));
    } else if (cmd->type == COMMAND_DEPLOY) {
        struct shares_function *f = shares_function_get(l, cmd->command_deploy.spec->name);
        const struct digest broken = function_revision(f->of, VERSION_BROKEN);
        f->starved_us = l->now_us; /* A new revision waits anew. */
        f->needed_us = l->now_us;
        f->broken = digest_compare(&cmd->command_deploy.revision, &broken) == 0;
    } else if (cmd->type == COMMAND_SPAWN) {
        shares_function_get(l, cmd->command_spawn.function)->jobs++;
    }
}

/* The calls that waited at the former leader are sent again. */
void shares_lead(struct shares *l, struct core *core)
{
    l->core = core;
    l->registered = 0;
    l->failover_us = l->now_us;
    for (size_t k = 0; k < l->functions_count; k++) {
        l->functions[k].calls = 0;
    }
    for (struct shares_instance *i = l->instances; i != nullptr; i = i->next) {
        i->function->mistimed = i->function->mistimed || !i->ready;
    }
}

/* What was on its way to or from the former leader may be lost. */
void shares_register(struct shares *l, size_t node, const struct node_register *m)
{
    struct shares_instance *i, *next;
    l->registered |= 1U << node;
    DL_FOREACH_SAFE(l->instances, i, next) {
        const struct instance_report *r = m->instances;
        while (r < m->instances + m->instances_count && id_compare(r->instance, i->id) != 0) {
            r++;
        }
        if (i->node == node && r == m->instances + m->instances_count) {
            DL_DELETE(l->instances, i);
            mem_free(i);
        } else if (i->node == node) {
            i->ready = i->ready || r->state == INSTANCE_READY;
            i->stopped = r->state == INSTANCE_STOPPING;
            i->calls = i->jobs = 0;
        }
    }
    for (const struct attempt_report *a = m->attempts; a < m->attempts + m->attempts_count; a++) {
        if ((i = shares_instance_find(l, a->instance)) != nullptr) {
            *(a->durable ? &i->jobs : &i->calls) += 1;
        }
    }
}

void shares_start(struct shares *l, size_t node, const struct start *m)
{
    struct shares_instance *i = mem_must(mem_alloc(sizeof *i));
    *i = (struct shares_instance){.id = m->instance,
                                  .function = shares_function_get(l, m->spec->name),
                                  .node = node,
                                  .gpus = agent_gpus_named(&l->world->agents->each[node], m),
                                  .started_us = l->now_us,
                                  .used_us = l->now_us};
    DL_APPEND(l->instances, i);
}

static void call_dequeue(struct shares *l, struct client_request *call)
{
    struct shares_function *f = shares_function_get(l, call->function->name);
    if (call->queued_us > l->failover_us) {
        f->calls--;
        /* The wait may have been between two samples. */
        f->needed_us = call->queued_us < l->now_us ? l->now_us : f->needed_us;
    }
    call->queued_us = 0;
}

void shares_order(struct shares *l, const struct message *m)
{
    struct client_request **calls = l->world->clients->calls;
    struct shares_instance *i;
    if (m->type == MESSAGE_CALL_REPLY) {
        call_dequeue(l, calls[m->request / HOPS_MAX - 1]);
    } else if (m->type != MESSAGE_INVOKE ||
               (i = shares_instance_find(l, m->invoke.instance)) == nullptr) {
        return;
    } else if (m->invoke.durable) {
        i->jobs++;
        i->function->needed_us = l->now_us;
    } else {
        struct reader payload = reader_of(m->invoke.payload);
        call_dequeue(l, calls[reader_u64(&payload)]);
        i->calls++;
    }
}

static void result_note(struct shares *l, const struct result *m)
{
    struct shares_instance *i = shares_instance_find(l, m->instance);
    struct errand *e = errand_find(l->world->errands, m->invocation);
    if (e != nullptr && m->code == STATUS_OK && !e->reported) {
        e->reported = true;
        shares_function_get(l, e->function->name)->jobs--;
    }
    if (i != nullptr) {
        uint32_t *running = m->durable ? &i->jobs : &i->calls;
        *running -= *running > 0;
        i->used_us = m->durable || m->attempt_term == l->core->term ? l->now_us : i->used_us;
    }
}

void shares_report(struct shares *l, const struct message *m)
{
    struct shares_instance *i;
    if (m->type == MESSAGE_CALL) {
        l->world->clients->calls[m->request / HOPS_MAX - 1]->queued_us = l->now_us;
        shares_function_get(l, m->call.function)->calls++;
    } else if (m->type == MESSAGE_RESULT) {
        result_note(l, &m->result);
    } else if (m->type == MESSAGE_INSTANCE_EVENT &&
               (i = shares_instance_find(l, m->instance_event.report->instance)) != nullptr) {
        if (m->instance_event.report->state == INSTANCE_READY) {
            i->ready = true;
            i->used_us = l->now_us;
        } else if (m->instance_event.report->state == INSTANCE_ENDED) {
            DL_DELETE(l->instances, i);
            mem_free(i);
        }
    }
}

void shares_refresh(struct shares *l)
{
    for (struct shares_instance *i = l->instances; i != nullptr; i = i->next) {
        const struct instance *known = instance_find(l->core, i->id);
        i->idle_cpu = known != nullptr && known->cpu_released && i->calls + i->jobs == 0;
        i->leaving = known != nullptr && instance_is_leaving(known);
        if (i->leaving && !i->stopped) {
            i->function->needed_us = l->now_us; /* for a replacement */
        }
    }
}

/* ---- Functions and instances ---- */

size_t shares_node(const char *name)
{
    return (size_t)(name[1] - '1');
}

struct shares_function *shares_function_get(struct shares *l, const char *name)
{
    return &l->functions[function_find(l->world, name) - l->world->functions];
}

struct shares_instance *shares_instance_find(const struct shares *l, struct id128 id)
{
    struct shares_instance *i = l->instances;
    while (i != nullptr && id_compare(i->id, id) != 0) {
        i = i->next;
    }
    return i;
}

bool shares_holds(const struct shares_instance *i)
{
    return !i->stopped && !i->gone;
}

static bool counts(const struct shares_instance *i, bool with_leaving)
{
    return shares_holds(i) && (with_leaving || !i->leaving);
}

int64_t shares_instances(const struct shares *l, const struct shares_function *f, bool with_leaving)
{
    int64_t count = 0;
    for (const struct shares_instance *i = l->instances; i != nullptr; i = i->next) {
        count += i->function == f && counts(i, with_leaving);
    }
    return count;
}

bool shares_is_last_of_minimum(const struct shares *l, const struct shares_instance *i)
{
    return i->function->of->scale_min > 0 &&
           shares_instances(l, i->function, false) == (counts(i, false) ? 1 : 0);
}

int64_t shares_waiting(const struct shares *l, const struct shares_function *f)
{
    int64_t count = f->calls + f->jobs;
    for (const struct shares_instance *i = l->instances; i != nullptr; i = i->next) {
        count -= i->function == f ? i->jobs : 0;
    }
    return count;
}

int64_t shares_time_slice_us(const struct shares_function *f)
{
    return INT64_C(10) * f->of->start_ms_max * 1000;
}

/* ---- Capacity ---- */

bool shares_node_open(const struct shares *l, size_t node)
{
    const char *name = l->world->agents->each[node].name;
    const struct catalog_node *n = catalog_node_find(core_catalog(l->core), name);
    return n != nullptr && n->mode == NODE_MODE_NORMAL;
}

/* A device is shared within one function only. */
static bool fits_device(const struct shares *l, const struct shares_function *f, size_t node,
                        uint32_t device)
{
    double used = fmin(f->request[AMOUNT_GPU], 1000);
    for (const struct shares_instance *i = l->instances; i != nullptr; i = i->next) {
        if (i->node == node && shares_holds(i) && (i->gpus >> device & 1) != 0) {
            used += i->function == f ? f->request[AMOUNT_GPU] : 1000;
        }
    }
    return used <= 1000;
}

bool shares_fits_gpus(const struct shares *l, const struct shares_function *f, size_t node)
{
    double gpu = f->request[AMOUNT_GPU];
    for (uint32_t device = 0; gpu > 0 && device < l->world->contention->nodes[node].gpus;
         device++) {
        gpu -= fits_device(l, f, node, device) ? 1000 : 0;
    }
    return gpu <= 0;
}

bool shares_fits_node(const struct shares *l, const struct shares_function *f, size_t node)
{
    const uint32_t cpus = l->world->contention->nodes[node].cpus;
    double cpu = f->request[AMOUNT_CPU], memory = f->request[AMOUNT_MEMORY];
    for (const struct shares_instance *i = l->instances; i != nullptr; i = i->next) {
        if (i->node == node && shares_holds(i)) {
            cpu += i->idle_cpu ? 0 : i->function->request[AMOUNT_CPU];
            memory += i->function->request[AMOUNT_MEMORY];
        }
    }
    return cpu <= cpus * 1000 && memory <= cpus * LOAD_MIB_PER_CPU && shares_fits_gpus(l, f, node);
}

bool shares_fits_quota(const struct shares *l, const struct shares_function *f, bool with_leaving)
{
    for (enum amount a = 0; a < AMOUNTS; a++) {
        double held = f->request[a];
        for (const struct shares_instance *i = l->instances; i != nullptr; i = i->next) {
            held += i->function->space == f->space && counts(i, with_leaving)
                        ? i->function->request[a]
                        : 0;
        }
        if (f->request[a] > 0 && held > f->space->quota[a]) {
            return false;
        }
    }
    return true;
}

/* ---- Ranks ---- */

static double share_of(const double amounts[AMOUNTS], bool gpus)
{
    return gpus ? amounts[AMOUNT_GPU]
                : fmax(amounts[AMOUNT_CPU], amounts[AMOUNT_MEMORY] * 1000 / LOAD_MIB_PER_CPU);
}

static double share_held(const struct shares *l, const struct shares_function *f, bool gpus,
                         bool with_leaving)
{
    double held[AMOUNTS] = {};
    for (const struct shares_instance *i = l->instances; i != nullptr; i = i->next) {
        if (i->function == f && counts(i, with_leaving)) {
            held[AMOUNT_CPU] += i->idle_cpu ? 0 : f->request[AMOUNT_CPU];
            held[AMOUNT_MEMORY] += f->request[AMOUNT_MEMORY];
            held[AMOUNT_GPU] += f->request[AMOUNT_GPU];
        }
    }
    return share_of(held, gpus);
}

/* The place of f's next instance within its namespace: 0 for the first and within scaling.min. */
static double level_of(const struct shares *l, const struct shares_function *f, bool gpus,
                       bool with_leaving)
{
    const double base = fmax(f->of->scale_min, 1);
    if ((double)shares_instances(l, f, with_leaving) < base) {
        return 0;
    }
    return fmax(share_held(l, f, gpus, with_leaving) - (base - 1) * share_of(f->request, gpus), 1);
}

/* What the namespace has been given by the time of f's next instance, over its weight. */
static double line_of(const struct shares *l, const struct shares_function *f, bool gpus,
                      bool with_leaving)
{
    const bool first = shares_instances(l, f, with_leaving) == 0;
    const double level = level_of(l, f, gpus, with_leaving);
    double total = share_held(l, f, gpus, with_leaving);
    for (const struct shares_function *g = l->functions; g < l->functions + l->functions_count;
         g++) {
        if (g != f && g->space == f->space && g->of->priority == f->of->priority) {
            const double one = share_of(g->request, gpus);
            const double first_part = gpus ? one : fmin(one, share_of(f->request, gpus));
            const double earlier = fmax(g->of->scale_min, 1) + (one > 0 ? floor(level / one) : 0);
            total += fmin(share_held(l, g, gpus, true), first ? first_part : earlier * one);
        }
    }
    return total / f->space->weight;
}

bool shares_precedes(const struct shares *l, const struct shares_function *g,
                     const struct shares_function *f)
{
    return shares_precedes_by(l, g, f, f->request[AMOUNT_GPU] > 0 && g->request[AMOUNT_GPU] > 0);
}

bool shares_precedes_by(const struct shares *l, const struct shares_function *g,
                        const struct shares_function *f, bool gpus)
{
    if (g->of->priority != f->of->priority) {
        return g->of->priority > f->of->priority;
    }
    if (g->space == f->space) {
        return level_of(l, g, gpus, true) + ROUNDING < level_of(l, f, gpus, false);
    }
    return line_of(l, g, gpus, true) + ROUNDING < line_of(l, f, gpus, false);
}
