#include "simulations/replay/model_pools.h"

#include "common/arena.h"

#include <math.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>

enum { SECOND_US = 1000000, SETUP_S = 20, ORDERS_MAX = 64, NUMBER_BYTES = 32 };

struct model_machine {
    struct model_pools *pools;
    const struct workload_pool *pool; /* NULL: the slot is free */
    struct name name;
    bool joined;
    struct agenda_alarm boot;
};

struct model_pool_order {
    const char *id, *verb, *machine;
};

struct model_pools {
    struct model_pools_env env;
    struct model_machine *machines;
    struct agenda_alarm second;
    struct node_keys fixed; /* the sum of the nodes that are in no pool */
    /* The last answer. */
    struct arena arena;
    struct model_pool_order orders[ORDERS_MAX];
    size_t orders_count;
    struct status answer;
    struct errmsg refusal;
};

/* ---- Requests ---- */

static const char *field_keep(struct model_pools *p, const struct record *r, const char *key)
{
    for (const struct pair *f = r->fields; f < r->fields + r->fields_count; f++) {
        if (strcmp(f->key, key) == 0) {
            return mem_must(arena_text(&p->arena, f->value, strlen(f->value)));
        }
    }
    return "";
}

void model_pools_receive(struct model_pools *p, const struct message *m)
{
    if (m->type == MESSAGE_REPLY && m->reply.code != STATUS_OK) {
        p->answer =
            status_fail(&p->refusal, status_from_wire(m->reply.code), "%s", m->reply.message);
    }
    for (size_t k = 0; m->type == MESSAGE_RECORDS && k < m->records.rows_count; k++) {
        const struct record *r = &m->records.rows[k];
        CHECK(p->orders_count < ORDERS_MAX);
        p->orders[p->orders_count++] = (struct model_pool_order){
            field_keep(p, r, "order"), field_keep(p, r, "do"), field_keep(p, r, "machine")};
    }
}

static struct status admin(struct model_pools *p, const char *action,
                           const struct workload_pool *pool, struct pair *args, size_t count)
{
    const struct message m = {
        .type = MESSAGE_ADMIN,
        .request = 1,
        .admin = {.action = action, .name = pool->name.text, .args = args, .args_count = count}};
    p->answer = status_ok();
    p->env.ask(p->env.data, &m);
    return p->answer;
}

static struct pair number(struct model_pools *p, const char *key, double value, const char *unit)
{
    char *text = mem_must(arena_alloc(&p->arena, NUMBER_BYTES));
    (void)snprintf(text, NUMBER_BYTES, "%.10g%s", value, unit);
    return (struct pair){.key = key, .value = text};
}

/* Until time 0, min has the pool add the machines of count=. */
static struct status pool_set(struct model_pools *p, const struct workload_pool *pool)
{
    const struct pool_keys *k = &pool->keys;
    struct pair args[] = {
        number(p, "min", p->env.agenda->now_us < 0 ? fmax(k->min, k->node.count) : k->min, ""),
        number(p, "max", k->max, ""),
        number(p, "spare", k->spare, "%"),
        k->idle == 0 ? (struct pair){.key = "idle", .value = ""} : number(p, "idle", k->idle, "s"),
        number(p, "cpu", k->node.cpu, "m"),
        number(p, "memory", k->node.memory, "Mi"),
        number(p, "gpus", k->node.gpus, "")};
    return admin(p, "pool.set", pool, args, countof(args));
}

/* ---- Orders ---- */

static struct model_machine *machines_end(const struct model_pools *p)
{
    return p->machines + p->env.workload->machines_max;
}

/* name NULL: a free slot. */
static struct model_machine *machine_find(const struct model_pools *p, const char *name)
{
    for (struct model_machine *m = p->machines; m < machines_end(p); m++) {
        if (name == nullptr ? m->pool == nullptr
                            : m->pool != nullptr && strcmp(m->name.text, name) == 0) {
            return m;
        }
    }
    return nullptr;
}

static void boot_ring(void *data)
{
    struct model_machine *m = data;
    const struct model_pools_env *env = &m->pools->env;
    m->joined = true;
    env->join(env->data, (size_t)(m - m->pools->machines), m->name.text, &m->pool->keys.node);
}

static void machine_add(struct model_pools *p, const struct workload_pool *pool, const char *name)
{
    struct model_machine *m = machine_find(p, nullptr);
    struct agenda *agenda = p->env.agenda;
    CHECK(m != nullptr); /* The leader keeps to max. */
    *m = (struct model_machine){.pools = p, .pool = pool, .boot = {.ring = boot_ring, .data = m}};
    (void)snprintf(m->name.text, sizeof m->name.text, "%s", name);
    agenda_set(agenda, &m->boot, agenda->now_us + (int64_t)(pool->keys.boot * SECOND_US));
    p->env.sum->boots += agenda->now_us >= 0;
}

static void machine_remove(struct model_pools *p, struct model_machine *m)
{
    agenda_cancel(p->env.agenda, &m->boot);
    if (m->joined) {
        p->env.end(p->env.data, (size_t)(m - p->machines));
    }
    m->pool = nullptr;
}

static size_t machines_list(struct model_pools *p, const struct workload_pool *pool,
                            struct pair *out)
{
    size_t count = 0;
    for (const struct model_machine *m = p->machines; m < machines_end(p); m++) {
        if (m->pool == pool) {
            const size_t size = strlen(m->name.text) + sizeof " running";
            char *text = mem_must(arena_alloc(&p->arena, size));
            (void)snprintf(text, size, "%s %s", m->name.text, m->joined ? "running" : "booting");
            out[count++] = (struct pair){.key = "machine", .value = text};
        }
    }
    return count;
}

static void order_run(struct model_pools *p, const struct workload_pool *pool,
                      const struct model_pool_order *o)
{
    struct model_machine *m = machine_find(p, o->machine);
    struct pair *args =
        mem_must(arena_zalloc(&p->arena, (size_t)pool->keys.max + 1, sizeof(struct pair)));
    size_t count = 1;
    args[0] = (struct pair){.key = "order", .value = o->id};
    if (strcmp(o->verb, "list") == 0) {
        count += machines_list(p, pool, args + 1);
    } else if (strcmp(o->verb, "add") == 0 && m == nullptr) {
        machine_add(p, pool, o->machine);
    } else if (strcmp(o->verb, "remove") == 0 && m != nullptr) {
        machine_remove(p, m);
    }
    CHECK(status_is_ok(admin(p, "pool.report", pool, args, count)));
}

static void orders_run(struct model_pools *p, const struct workload_pool *pool)
{
    const struct message m = {.type = MESSAGE_QUERY,
                              .request = 1,
                              .query = {.what = "pool_orders",
                                        .name = pool->name.text,
                                        .state = "replay",
                                        .limit = ORDERS_MAX}};
    arena_reset(&p->arena);
    p->orders_count = 0;
    p->env.ask(p->env.data, &m);
    for (size_t k = 0; k < p->orders_count; k++) {
        order_run(p, pool, &p->orders[k]);
    }
}

/* ---- Figures ---- */

/* The machines that the running attempts fill, beside the other nodes. */
static double floor_now(const struct model_pools *p)
{
    const struct workload *w = p->env.workload;
    const struct node_keys *size = &w->pools[0].keys.node;
    double cpu = -p->fixed.cpu, memory = -p->fixed.memory, gpus = -p->fixed.gpus;
    for (size_t i = 0; i < w->functions_count; i++) {
        const int64_t running = p->env.tallies[i].gauges[TALLY_RUNNING];
        if (running > 0) {
            const struct function_keys *k = &w->functions[i]->keys;
            const double instances = (double)running / k->slots;
            cpu += instances * k->cpu;
            memory += instances * k->memory;
            gpus += instances * (k->share > 0 ? k->share / 1000 : k->gpus);
        }
    }
    const double by_gpus = size->gpus > 0 ? gpus / size->gpus : 0;
    return ceil(fmax(fmax(cpu / size->cpu, memory / size->memory), fmax(by_gpus, 0)));
}

/* Adds the second that begins now to the parts of the run that it overlaps. */
static void series_add(const struct model_pools *p, double series[TALLY_POINTS], double value)
{
    const double from = (double)p->env.agenda->now_us / SECOND_US;
    const double part_s = p->env.workload->seconds / TALLY_POINTS;
    for (size_t k = (size_t)(from / part_s); k < TALLY_POINTS && (double)k * part_s < from + 1;
         k++) {
        const double begin = (double)k * part_s;
        series[k] += value * fmax(0, fmin(from + 1, begin + part_s) - fmax(from, begin));
    }
}

static void second_count(const struct model_pools *p)
{
    struct machine_sums *sum = p->env.sum;
    double ready = 0, booting = 0;
    for (const struct model_machine *m = p->machines; m < machines_end(p); m++) {
        if (m->pool != nullptr) {
            *(m->joined ? &ready : &booting) += 1;
            sum->cpu_s += m->pool->keys.node.cpu / 1000;
            sum->gpu_s += m->pool->keys.node.gpus;
        }
    }
    const double least = p->env.workload->pools_count == 1 ? floor_now(p) : 0;
    sum->machine_s += ready + booting;
    sum->floor_s += least;
    series_add(p, sum->ready_s, ready);
    series_add(p, sum->booting_s, booting);
    series_add(p, sum->floors_s, least);
}

/* ---- Life ---- */

static void second_ring(void *data)
{
    struct model_pools *p = data;
    const struct workload *w = p->env.workload;
    const int64_t now_us = p->env.agenda->now_us;
    for (const struct workload_pool *pool = w->pools; pool < w->pools + w->pools_count; pool++) {
        CHECK(now_us != 0 || status_is_ok(pool_set(p, pool)));
        orders_run(p, pool);
    }
    if (now_us >= 0) {
        second_count(p);
    }
    agenda_set(p->env.agenda, &p->second, now_us + SECOND_US);
}

int64_t model_pools_lead_us(const struct workload *w)
{
    double seconds = 0;
    for (const struct workload_pool *pool = w->pools; pool < w->pools + w->pools_count; pool++) {
        const double machines = fmax(pool->keys.min, pool->keys.node.count);
        seconds = fmax(seconds, machines > 0 ? pool->keys.boot + machines + SETUP_S : 0);
    }
    return (int64_t)ceil(seconds) * SECOND_US;
}

struct model_pools *model_pools_new(const struct model_pools_env *env)
{
    struct model_pools *p = mem_must(mem_zalloc(1, sizeof *p));
    p->env = *env;
    p->machines = mem_must(mem_zalloc(env->workload->machines_max, sizeof *p->machines));
    p->second = (struct agenda_alarm){.ring = second_ring, .data = p};
    return p;
}

struct status model_pools_start(struct model_pools *p, struct errmsg *msg)
{
    const struct workload *w = p->env.workload;
    for (const struct workload_pool *pool = w->pools; pool < w->pools + w->pools_count; pool++) {
        const struct status s = pool_set(p, pool);
        if (!status_is_ok(s)) {
            return workload_blame(pool->place, status_fail(msg, s.code, "%s", p->refusal.text),
                                  msg);
        }
    }
    if (w->pools_count > 0) {
        agenda_set(p->env.agenda, &p->second, p->env.agenda->now_us);
    }
    return status_ok();
}

void model_pools_note_node(struct model_pools *p, const struct node_keys *keys)
{
    p->fixed.cpu += keys->cpu;
    p->fixed.memory += keys->memory;
    p->fixed.gpus += keys->gpus;
}

void model_pools_free(struct model_pools *p)
{
    arena_close(&p->arena);
    mem_free(p->machines);
    mem_free(p);
}
