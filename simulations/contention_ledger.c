#include "simulations/contention_ledger.h"

#include "scheduler/core/model/instances.h"
#include "scheduler/core/scaling/instance_states.h"
#include "scheduler/state/catalog.h"
#include "simulations/replay/arrivals.h"
#include "simulations/replay/model_manifest.h"

#include <math.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#define ROUNDING 5.0 /* The leader's shares are whole numbers. */

/* ---- Life ---- */

void ledger_init(struct ledger *l, const struct workload *w, const struct replay_run *run)
{
    *l = (struct ledger){.workload = w, .run = run, .functions_count = w->functions_count};
    for (size_t k = 0; k < LOAD_NAMESPACES_MAX; k++) {
        l->spaces[k] = (struct ledger_namespace){1, {INFINITY, INFINITY, INFINITY}};
    }
    for (size_t k = 0; k < w->functions_count; k++) {
        const struct workload_function *f = w->functions[k];
        const double gpu = f->keys.share > 0 ? f->keys.share : 1000 * f->keys.gpus;
        l->functions[k] = (struct ledger_function){.name = f->name.text,
                                                   .keys = &f->keys,
                                                   .content_us = -SECOND_US / 10, /* its deploy */
                                                   .space = &l->spaces[f->name.text[1] - '0'],
                                                   .request = {f->keys.cpu, f->keys.memory, gpu}};
    }
}

void ledger_close(struct ledger *l)
{
    for (struct ledger_instance *next; l->instances != NULL; l->instances = next) {
        next = l->instances->next;
        mem_free(l->instances);
    }
}

void ledger_fail(struct ledger *l, enum invariant which, const char *format, ...)
{
    if (l->failure[0] != '\0' || (l->only != INVARIANT_ALL && l->only != which)) {
        return;
    }
    const int used = snprintf(l->failure, sizeof l->failure, "invariant %d at %.3f s: ", (int)which,
                              (double)l->now_us / SECOND_US);
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(l->failure + used, sizeof l->failure - (size_t)used, format, arguments);
    va_end(arguments);
}

/* ---- Recording ---- */

static void setting_note(struct ledger *l, const char *key, double value)
{
    static const char prefix[] = "namespace.t";
    if (strncmp(key, prefix, strlen(prefix)) != 0) {
        l->reclaim_us = (int64_t)value * SECOND_US;
        return;
    }
    struct ledger_namespace *n = &l->spaces[key[strlen(prefix)] - '0'];
    const char *word = strrchr(key, '.') + 1;
    if (strcmp(word, "weight") == 0) {
        n->weight = value;
    } else if (strcmp(word, "memory") == 0) {
        n->quota[AMOUNT_MEMORY] = value;
    } else {
        n->quota[strcmp(word, "cpu") == 0 ? AMOUNT_CPU : AMOUNT_GPU] = 1000 * value;
    }
}

void ledger_command(struct ledger *l, const struct command *cmd)
{
    if (cmd->type == COMMAND_SETTING) {
        setting_note(l, cmd->command_setting.key, strtod(cmd->command_setting.value, NULL));
    } else if (cmd->type == COMMAND_DEPLOY) {
        const struct function_spec *spec = cmd->command_deploy.spec;
        struct ledger_function *f = ledger_function_get(l, spec->name);
        f->starved_us = l->now_us; /* A new revision waits anew. */
        f->broken = strcmp(spec->handler, MODEL_HANDLER_BROKEN) == 0;
    }
}

static void start_note(struct ledger *l, size_t node, const struct start *m)
{
    struct ledger_instance *i = mem_must(mem_alloc(sizeof *i));
    *i = (struct ledger_instance){.id = m->instance,
                                  .function = ledger_function_get(l, m->spec->name),
                                  .node = node,
                                  .started_us = l->now_us,
                                  .used_us = l->now_us};
    for (size_t k = 0; k < m->gpus_count; k++) {
        i->gpus |= 1u << (strrchr(m->gpus[k].text, '-')[1] - '0');
    }
    DL_APPEND(l->instances, i);
}

void ledger_order(struct ledger *l, size_t node, const struct message *m)
{
    struct ledger_instance *i;
    if (m->type == MESSAGE_START) {
        start_note(l, node, &m->start);
    } else if (m->type == MESSAGE_STOP && (i = ledger_instance_find(l, m->stop.instance)) != NULL) {
        i->stopped = true;
    } else if (m->type == MESSAGE_INVOKE &&
               (i = ledger_instance_find(l, m->invoke.instance)) != NULL) {
        struct arrival input;
        memcpy(&input, m->invoke.payload.data, sizeof input);
        if (input.at_us < l->now_us) {
            i->function->needed_us = l->now_us; /* The wait may have been between two samples. */
        }
        i->jobs += m->invoke.durable;
        i->calls += !m->invoke.durable;
    } else if (m->type == MESSAGE_LEAD && m->term != l->term) {
        l->term = m->term;
        l->failover_us = l->now_us;
        DL_FOREACH(l->instances, i) {
            i->orphans = i->calls;
            i->function->mistimed = i->function->mistimed || !i->ready;
        }
    }
}

void ledger_report(struct ledger *l, const struct message *m)
{
    struct ledger_instance *i;
    if (m->type == MESSAGE_RESULT && (i = ledger_instance_find(l, m->result.instance)) != NULL) {
        i->jobs -= m->result.durable;
        i->calls -= !m->result.durable;
        const bool orphan = !m->result.durable && m->result.attempt_term != l->term;
        i->orphans -= orphan;
        i->used_us = orphan ? i->used_us : l->now_us;
    } else if (m->type == MESSAGE_INSTANCE_EVENT) {
        i = ledger_instance_find(l, m->instance_event.report->instance);
        if (m->instance_event.report->state == INSTANCE_READY) {
            i->ready = true;
            i->used_us = l->now_us;
        } else if (m->instance_event.report->state == INSTANCE_ENDED) {
            DL_DELETE(l->instances, i);
            mem_free(i);
        }
    }
}

void ledger_refresh(struct ledger *l)
{
    for (struct ledger_instance *i = l->instances; i != NULL; i = i->next) {
        const struct instance *known = instance_find(l->core, i->id);
        i->idle_cpu = known != NULL && known->cpu_released && i->calls + i->jobs == 0;
        i->leaving = known != NULL && instance_is_leaving(known);
        if (i->leaving && !i->stopped) {
            i->function->needed_us = l->now_us; /* for a replacement */
        }
    }
}

/* ---- Functions and instances ---- */

struct ledger_function *ledger_function_get(struct ledger *l, const char *name)
{
    return &l->functions[workload_function_find(l->workload, name)->index];
}

struct ledger_instance *ledger_instance_find(const struct ledger *l, struct id128 id)
{
    struct ledger_instance *i = l->instances;
    while (i != NULL && id_compare(i->id, id) != 0) {
        i = i->next;
    }
    return i;
}

bool ledger_holds(const struct ledger_instance *i)
{
    return !i->stopped && !i->gone;
}

static bool counts(const struct ledger_instance *i, bool with_leaving)
{
    return ledger_holds(i) && (with_leaving || !i->leaving);
}

int64_t ledger_instances(const struct ledger *l, const struct ledger_function *f, bool with_leaving)
{
    int64_t count = 0;
    for (const struct ledger_instance *i = l->instances; i != NULL; i = i->next) {
        count += i->function == f && counts(i, with_leaving);
    }
    return count;
}

int64_t ledger_waiting(const struct ledger *l, const struct ledger_function *f)
{
    int64_t count = l->run->tallies[f - l->functions].gauges[TALLY_OPEN];
    for (const struct ledger_instance *i = l->instances; i != NULL; i = i->next) {
        count -= i->function == f ? i->calls + i->jobs - i->orphans : 0;
    }
    return count;
}

int64_t ledger_time_slice_us(const struct ledger_function *f)
{
    return (int64_t)(10 * f->keys->start * 1000);
}

/* ---- Capacity ---- */

bool ledger_node_open(const struct ledger *l, size_t node)
{
    const char name[] = {'n', (char)('1' + node), '\0'};
    const struct catalog_node *n = catalog_node_find(core_catalog(l->core), name);
    return n != NULL && n->mode == NODE_MODE_NORMAL;
}

/* A device is shared within one function only. */
static bool fits_device(const struct ledger *l, const struct ledger_function *f, size_t node,
                        uint32_t device)
{
    double used = fmin(f->request[AMOUNT_GPU], 1000);
    for (const struct ledger_instance *i = l->instances; i != NULL; i = i->next) {
        if (i->node == node && ledger_holds(i) && (i->gpus >> device & 1) != 0) {
            used += i->function == f ? f->request[AMOUNT_GPU] : 1000;
        }
    }
    return used <= 1000;
}

bool ledger_fits_gpus(const struct ledger *l, const struct ledger_function *f, size_t node)
{
    double gpu = f->request[AMOUNT_GPU];
    for (uint32_t device = 0; gpu > 0 && device < (uint32_t)l->workload->groups[node].gpus;
         device++) {
        gpu -= fits_device(l, f, node, device) ? 1000 : 0;
    }
    return gpu <= 0;
}

bool ledger_fits_node(const struct ledger *l, const struct ledger_function *f, size_t node)
{
    const struct node_keys *n = &l->workload->groups[node];
    double cpu = f->request[AMOUNT_CPU], memory = f->request[AMOUNT_MEMORY];
    for (const struct ledger_instance *i = l->instances; i != NULL; i = i->next) {
        if (i->node == node && ledger_holds(i)) {
            cpu += i->idle_cpu ? 0 : i->function->request[AMOUNT_CPU];
            memory += i->function->request[AMOUNT_MEMORY];
        }
    }
    return cpu <= n->cpu && memory <= n->memory && ledger_fits_gpus(l, f, node);
}

bool ledger_fits_quota(const struct ledger *l, const struct ledger_function *f, bool with_leaving)
{
    for (enum amount a = 0; a < AMOUNTS; a++) {
        double held = f->request[a];
        for (const struct ledger_instance *i = l->instances; i != NULL; i = i->next) {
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

static double share_held(const struct ledger *l, const struct ledger_function *f, bool gpus,
                         bool with_leaving)
{
    double held[AMOUNTS] = {0};
    for (const struct ledger_instance *i = l->instances; i != NULL; i = i->next) {
        if (i->function == f && counts(i, with_leaving)) {
            held[AMOUNT_CPU] += i->idle_cpu ? 0 : f->request[AMOUNT_CPU];
            held[AMOUNT_MEMORY] += f->request[AMOUNT_MEMORY];
            held[AMOUNT_GPU] += f->request[AMOUNT_GPU];
        }
    }
    return share_of(held, gpus);
}

/* The place of f's next instance within its namespace: 0 for the first and within scaling.min. */
static double level_of(const struct ledger *l, const struct ledger_function *f, bool gpus,
                       bool with_leaving)
{
    const double base = fmax(f->keys->min, 1);
    if ((double)ledger_instances(l, f, with_leaving) < base) {
        return 0;
    }
    return fmax(share_held(l, f, gpus, with_leaving) - (base - 1) * share_of(f->request, gpus), 1);
}

/* What the namespace has been given by the time of f's next instance, over its weight. */
static double line_of(const struct ledger *l, const struct ledger_function *f, bool gpus,
                      bool with_leaving)
{
    const bool first = ledger_instances(l, f, with_leaving) == 0;
    const double level = level_of(l, f, gpus, with_leaving);
    double total = share_held(l, f, gpus, with_leaving);
    for (const struct ledger_function *g = l->functions; g < l->functions + l->functions_count;
         g++) {
        if (g != f && g->space == f->space && g->keys->priority == f->keys->priority) {
            const double one = share_of(g->request, gpus);
            const double first_part = gpus ? one : fmin(one, share_of(f->request, gpus));
            const double earlier = fmax(g->keys->min, 1) + (one > 0 ? floor(level / one) : 0);
            total += fmin(share_held(l, g, gpus, true), first ? first_part : earlier * one);
        }
    }
    return total / f->space->weight;
}

bool ledger_precedes(const struct ledger *l, const struct ledger_function *g,
                     const struct ledger_function *f)
{
    return ledger_precedes_by(l, g, f, f->request[AMOUNT_GPU] > 0 && g->request[AMOUNT_GPU] > 0);
}

bool ledger_precedes_by(const struct ledger *l, const struct ledger_function *g,
                        const struct ledger_function *f, bool gpus)
{
    if (g->keys->priority != f->keys->priority) {
        return g->keys->priority > f->keys->priority;
    }
    if (g->space == f->space) {
        return level_of(l, g, gpus, true) + ROUNDING < level_of(l, f, gpus, false);
    }
    return line_of(l, g, gpus, true) + ROUNDING < line_of(l, f, gpus, false);
}
