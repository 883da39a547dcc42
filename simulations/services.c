#include "simulations/services.h"

#include "simulations/instances.h"
#include "simulations/ledger.h"
#include "simulations/operators.h"
#include "simulations/residents.h"
#include "simulations/spawners.h"

enum {
    NAMESPACES = 3, /* `default` included */
    NODES_MAX = 4,
    SHORT_RUN_MS_MAX = 1000,
    BUSY_RUN_MS = 4000, /* below the shortest timeout */
    START_MS_MAX = 10000,
    /* Bounds of the mean time between two invocations of a function. */
    GAP_US_MIN = 400000,
    GAP_US_MAX = 15000000,
    DEPLOY_GAP_MS = 4000, /* lets the instances of the previous function become idle */
    PHASE_MS_MAX = 60000,
    /* Of the tree below f1. */
    TREE_DEPTH_MAX = 3,
    TREE_SIZE_MAX = 8,
};

struct sim_service {
    bool durable;        /* it is spawned, not called */
    bool steady;         /* otherwise its load comes and goes */
    uint64_t gap_us;     /* between invocations, on average */
    uint32_t burst;      /* invocations at a time; 0: only its parents invoke it */
    uint32_t timeout_ms; /* of its callers; 0: the default */
    uint32_t instances;  /* that its load and scaling.min need */
    uint64_t random;     /* the state of its own stream */
};

struct services {
    struct function functions[SERVICES_MAX];
    struct sim_service each[SERVICES_MAX];
    struct arena specs;
    /* Of each node, but for the GPUs of n1. */
    uint64_t cpu_millis, memory_mib, gpus;
};

static const char *const namespaces[NAMESPACES] = {"default", "red", "blue"};

#define WRITE(yaml, ...) CHECK(status_is_ok(buffer_printf(yaml, __VA_ARGS__)))
#define PICK(w, ...)                                                                               \
    ((const uint32_t[]){                                                                           \
        __VA_ARGS__})[world_below(w, sizeof((const uint32_t[]){__VA_ARGS__}) / sizeof(uint32_t))]

static uint64_t clamp(uint64_t value, uint64_t low, uint64_t high)
{
    return value < low ? low : value > high ? high : value;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* Each doubling between the bounds is about equally likely. */
static uint64_t log_uniform(struct world *w, uint64_t low, uint64_t high)
{
    const uint64_t doublings = (uint64_t)(63 - __builtin_clzll(high / low));
    const uint64_t top = high >> world_below(w, larger(doublings, 1));
    return world_between(w, larger(top / 2, low), top);
}

/* ---- Trees ---- */

static void callee_draw(struct world *w, struct services *all, size_t k, size_t callee)
{
    struct tree_place *t = &all->functions[k].tree, *below = &all->functions[callee].tree;
    const uint32_t spare = (k == 0 ? 2 * TREE_SIZE_MAX : TREE_SIZE_MAX) - t->size;
    struct callee c = {.function = &all->functions[callee], .count = PICK(w, 1, 1, 2, 4)};
    c.spawned = world_chance(w, 600);
    c.own_key = world_chance(w, 300);
    c.count = (uint32_t)clamp(c.count, 0, spare / below->size);
    if (c.count > 0 && (k == 0 || below->depth < TREE_DEPTH_MAX)) {
        t->callees[t->callees_count++] = c;
        t->size += c.count * below->size;
        t->depth = (uint32_t)larger(t->depth, below->depth + 1);
        t->below |= below->below | 1U << callee;
        below->called = true;
    }
}

static void trees_draw(struct world *w, struct services *all)
{
    const size_t count = w->functions_count;
    world_stream_use(w, FEATURE_NESTED);
    const uint32_t home = (uint32_t)world_below(w, NAMESPACES);
    for (size_t k = count; k-- > 0;) {
        struct tree_place *t = &all->functions[k].tree;
        t->size = t->depth = 1;
        t->member = world_chance(w, 750) || k == 1;
        t->space = t->member ? home : (home + PICK(w, 1, 2)) % NAMESPACES;
        t->takes_parts = k == 1 && world_has(w, FEATURE_PARTS);
        if (k + 1 < count && (k == 0 || world_chance(w, 500))) {
            callee_draw(w, all, k, k + 1);
        }
        if (k + 2 < count && world_chance(w, 200)) {
            callee_draw(w, all, k, world_between(w, k + 2, count - 1));
        }
    }
    world_stream_use(w, FEATURE_SERVICES);
}

/* A sensitive function may call only others of its class. */
static void trees_sum(const struct world *w, struct services *all)
{
    for (size_t k = w->functions_count; k-- > 0;) {
        struct function *f = &all->functions[k];
        struct tree_place *t = &f->tree;
        for (uint32_t n = 0; n < t->callees_count; n++) {
            const struct tree_place *below = &t->callees[n].function->tree;
            t->cpu_millis = (uint32_t)larger(t->cpu_millis, below->cpu_millis);
            t->memory_mib = (uint32_t)larger(t->memory_mib, below->memory_mib);
            t->gpus = (uint32_t)larger(t->gpus, below->gpus);
            f->phi = f->phi && t->callees[n].function->phi;
        }
        t->cpu_millis += f->cpu_millis;
        t->memory_mib += f->memory_mib;
        t->gpus += f->gpu_count;
        f->phi = f->phi && !world_has(w, FEATURE_PARTS);
        for (size_t n = k + 1; n < w->functions_count; n++) {
            uint32_t *inherited = &all->functions[n].tree.inherited;
            *inherited = (uint32_t)larger(*inherited, (t->below >> n & 1) != 0 ? f->priority : 0);
        }
    }
}

/* The manifest's namespace has them. Waiting parents lend their CPU, and keep their memory and
 * their running attempt. */
static void quotas_draw(struct world *w, struct services *all)
{
    uint32_t cpu_millis = 0, memory_mib = 0, depth = 0;
    for (size_t k = 0; k < w->functions_count; k++) {
        depth = (uint32_t)larger(depth, all->functions[k].tree.depth);
        cpu_millis = (uint32_t)larger(cpu_millis, all->functions[k].cpu_millis);
        memory_mib = (uint32_t)larger(memory_mib, all->functions[k].tree.memory_mib);
    }
    world_stream_use(w, FEATURE_QUOTAS);
    cpu_millis *= PICK(w, 0, 0, 1, 2, 4);
    memory_mib *= PICK(w, 0, 0, 1, 2);
    const uint32_t running_max = depth * PICK(w, 0, 0, 1, 1, 2);
    for (size_t k = 0; k < w->functions_count; k++) {
        struct tree_place *t = &all->functions[k].tree;
        t->quota_cpu_millis = t->member ? cpu_millis : 0;
        t->quota_memory_mib = t->member ? memory_mib : 0;
        t->running_max = t->member ? running_max : 0;
    }
    world_stream_use(w, FEATURE_SERVICES);
}

static void quota_set(struct world *w, const char *key, uint32_t value, const char *unit)
{
    char name[NAME_BYTES_MAX];
    char *text = mem_must(arena_alloc(&w->services->specs, NAME_BYTES_MAX));
    (void)snprintf(name, sizeof name, "namespace.%s.%s", namespaces[w->functions[1].tree.space],
                   key);
    (void)snprintf(text, NAME_BYTES_MAX, "%u%s", value, unit);
    if (value > 0) {
        world_trace(w, "%s is %s", name, text);
        operators_setting(w->operators, world_now(w), name, text);
    }
}

/* ---- Functions ---- */

static bool is_latecomer(const struct world *w, size_t number)
{
    return world_has(w, FEATURE_LATECOMER) && number + 1 == w->functions_count;
}

static void key_draw(struct world *w, struct buffer *yaml, const char *key, uint64_t value,
                     const char *unit)
{
    if (world_chance(w, 500)) {
        WRITE(yaml, "%s: %llu%s, ", key, (unsigned long long)value, unit);
    }
}

static void manifest_draw(struct world *w, uint32_t number, bool gpu, struct buffer *yaml)
{
    const struct tree_place *t = &w->functions[number].tree;
    const uint64_t drawn = world_chance(w, 500) ? 0 : world_between(w, 1, NAMESPACES - 1);
    const uint64_t space = world_has(w, FEATURE_NESTED) ? t->space : drawn;
    WRITE(yaml, "{name: %s%sf%u, runtime: c, handler: ./handler, ",
          space == 0 ? "" : namespaces[space], space == 0 ? "" : "/", number + 1);
    for (uint32_t n = 0; n < t->callees_count; n++) {
        const struct function *callee = t->callees[n].function;
        WRITE(yaml, "%s%s/f%td%s, ", n == 0 ? "calls: [" : "", namespaces[callee->tree.space],
              callee - w->functions + 1, n + 1 == t->callees_count ? "]" : "");
    }
    if (t->callees_count > 0 || t->takes_parts) {
        WRITE(yaml, "timeout: %dms, ", CALLER_TIMEOUT_MS);
    } else {
        key_draw(w, yaml, "timeout", PICK(w, 5, 20, 60, 120), "s");
    }
    key_draw(w, yaml, "startup_timeout", PICK(w, 15, 30), "s");
    WRITE(yaml, "resources: {%s", gpu ? "gpu: {count: 1}, " : "");
    key_draw(w, yaml, "cpu", PICK(w, 250, 1000, 2000), "m");
    key_draw(w, yaml, "memory", PICK(w, 64, 512, 2048), "Mi");
    WRITE(yaml, "}, scaling: {");
    const uint32_t slots = PICK(w, 8, 64);
    const uint32_t min = PICK(w, 1, 1, 1, 2, 3);
    if (world_chance(w, 500) || world_has(w, FEATURE_BUSY_SERVERS) || t->takes_parts) {
        WRITE(yaml, "concurrency: %u, ", slots);
    }
    if ((world_chance(w, 500) || world_has(w, FEATURE_BUSY_SERVERS)) && !is_latecomer(w, number)) {
        WRITE(yaml, "min: %u, ", min);
    }
    key_draw(w, yaml, "max", PICK(w, 3, 4, 8), "");
    key_draw(w, yaml, "idle", PICK(w, 2, 30, 3600), "s");
    if (!t->called) { /* A parent whose call is refused does not lend its CPU. */
        key_draw(w, yaml, "queue", PICK(w, 10, 100), "");
    }
    WRITE(yaml, "}, placement: {");
    const uint32_t priority = PICK(w, 1, 4, 6, 9);
    if (world_chance(w, 500) || is_latecomer(w, number)) {
        WRITE(yaml, "priority: %u", is_latecomer(w, number) ? 9 : priority);
    }
    WRITE(yaml, "}}");
}

static void function_draw(struct world *w, uint32_t number, struct arena *a, struct function *out)
{
    struct buffer yaml = {};
    const bool gpu = world_chance(w, number == 0 ? 1000 : 500) && world_has(w, FEATURE_GPUS);
    manifest_draw(w, number, gpu, &yaml);
    function_parse(w, a, out, "%.*s", (int)yaml.size, (const char *)yaml.data);
    buffer_close(&yaml);
    out->start_ms_max = (uint32_t)log_uniform(w, 250, START_MS_MAX);
    out->start_ms_min = out->start_ms_max / 2;
    out->phi = number % 2 == 0;
}

/* Every number is drawn under all features, so that a feature changes only its own property. */
static void handler_draw(struct world *w, const struct sim_service *s, struct function *f)
{
    const uint64_t short_ms = log_uniform(w, 1, SHORT_RUN_MS_MAX);
    const uint64_t long_ms = log_uniform(w, SHORT_RUN_MS_MAX, f->timeout_ms - f->timeout_ms / 20);
    const bool alone = !function_is_in_tree(f);
    const bool is_long = world_chance(w, 700) && world_has(w, FEATURE_LONG_HANDLERS) && alone;
    const uint32_t stays_open = PICK(w, 0, 100, 300);
    f->streams = world_chance(w, 700) && world_has(w, FEATURE_OPEN_STREAMS) && !s->durable && alone;
    f->stays_open = f->streams ? stays_open : 0;
    const uint64_t least_ms = world_has(w, FEATURE_BUSY_SERVERS) ? BUSY_RUN_MS : 0;
    f->run_us_max = (uint32_t)(larger(is_long ? long_ms : short_ms, least_ms) * MS_US);
    f->run_us_min = (uint32_t)larger(f->run_us_max / 8, MS_US);
}

static void load_draw(struct world *w, const struct function *f, struct sim_service *s)
{
    const uint64_t mean_us = ((uint64_t)f->run_us_min + f->run_us_max) / 2 +
                             (uint64_t)f->timeout_ms * f->stays_open; /* ms * permille = us */
    const uint64_t busy_percent = PICK(w, 20, 70, 150, 300);          /* of one instance's slots */
    const uint64_t patience_ms = log_uniform(w, 1000, 16000);
    s->gap_us = clamp(mean_us * 100 / (busy_percent * f->concurrency), GAP_US_MIN, GAP_US_MAX);
    s->instances = (uint32_t)clamp(mean_us / s->gap_us / f->concurrency + 1,
                                   larger(f->scale_min, 1), f->scale_max);
    s->timeout_ms = world_chance(w, 500) ? (uint32_t)(f->run_us_max / MS_US + patience_ms) : 0;
    s->steady = world_chance(w, 600);
    s->random = world_random(w);
    s->burst = 1;
    if (function_is_in_tree(f)) {
        s->burst = f->tree.called ? PICK(w, 0, 0, 1) : PICK(w, 1, 4, 10);
        s->gap_us = larger(s->gap_us, GAP_US_MIN * f->tree.size) * larger(s->burst, 1);
        s->timeout_ms = world_chance(w, 300) ? s->timeout_ms : 0;
    }
}

/* ---- Nodes ---- */

static void nodes_draw(struct world *w, struct services *all)
{
    const uint64_t percent = PICK(w, 50, 100, 300);
    uint64_t cpu_millis = 0, memory_mib = 0, gpus = 0;
    w->shape.agents = (uint32_t)world_between(w, 2, NODES_MAX);
    for (size_t k = 0; k < w->functions_count; k++) {
        const struct function *f = &all->functions[k];
        const uint64_t instances = is_latecomer(w, k) ? 0 : all->each[k].instances;
        cpu_millis += instances * f->cpu_millis;
        memory_mib += instances * f->memory_mib;
        gpus += instances * f->gpu_count;
        all->cpu_millis = larger(all->cpu_millis, f->cpu_millis);
        all->memory_mib = larger(all->memory_mib, f->memory_mib);
    }
    uint64_t gpus_min = 1;
    for (size_t k = 0; k < w->functions_count; k++) {
        /* A path fits one node, or has a node for each of its functions. */
        const struct tree_place *t = &all->functions[k].tree;
        const bool spreads = t->depth <= w->shape.agents && t->gpus == 0;
        all->memory_mib = larger(all->memory_mib, spreads ? 0 : t->memory_mib);
        gpus_min = larger(gpus_min, t->gpus);
    }
    all->cpu_millis = larger(all->cpu_millis, cpu_millis * percent / 100 / w->shape.agents);
    all->memory_mib = larger(all->memory_mib, memory_mib * percent / 100 / w->shape.agents);
    all->gpus = gpus == 0 ? 0 : clamp(gpus * percent / 100, gpus_min, AGENT_GPUS_MAX);
    world_trace(w, "%u nodes have %llu%% of the demand: each %llu millis and %llu MiB; %llu GPUs",
                w->shape.agents, (unsigned long long)percent, (unsigned long long)all->cpu_millis,
                (unsigned long long)all->memory_mib, (unsigned long long)all->gpus);
}

void services_equip(const struct services *s, struct sim_agent *a)
{
    const uint64_t gpus = a->number == 0 ? s->gpus : 0;
    a->cpu_millis = (uint32_t)s->cpu_millis;
    a->memory_bytes = s->memory_mib << 20;
    if (gpus > 0) {
        residents_give_gpus(a, gpus);
    }
}

/* ---- Load ---- */

/* Each function's load has its own stream, whatever the order of the events is. */
static void stream_enter(struct world *w, const struct sim_service *s)
{
    w->streams[FEATURE_SERVICES] = s->random;
    world_stream_use(w, FEATURE_SERVICES);
}

static void invoke(struct world *w, void *data, uint64_t phase_end_us)
{
    struct sim_service *s = data;
    const struct function *f = &w->functions[s - w->services->each];
    if (w->clients->stopped) {
        return;
    }
    stream_enter(w, s);
    uint64_t next_us = world_now(w) + 1 + world_around(w, s->gap_us);
    if (!s->steady && next_us > phase_end_us) {
        next_us += world_below(w, PHASE_MS_MAX * MS_US);
        phase_end_us = next_us + world_below(w, PHASE_MS_MAX * MS_US);
    }
    world_at(w, next_us, invoke, s, phase_end_us);
    s->random = world_random(w);
    for (uint32_t n = 0; n < s->burst; n++) {
        if (s->durable) {
            spawners_spawn(w->spawners, f);
        } else {
            clients_call(w->clients, f, s->timeout_ms);
        }
    }
}

void services_plan(struct world *w)
{
    for (size_t k = 0; k < w->functions_count; k++) {
        const uint64_t late_s = is_latecomer(w, k) ? w->shape.load_seconds / 3 : 0;
        const uint64_t spread_s = world_chance(w, 300) ? w->shape.load_seconds / 4 : 10;
        const uint64_t first_us =
            world_now(w) + (late_s + world_between(w, 1, spread_s)) * SECOND_US;
        world_at(w, first_us, invoke, &w->services->each[k],
                 first_us + world_below(w, PHASE_MS_MAX * MS_US));
    }
}

/* ---- The beginning and the end ---- */

void services_deploy(struct world *w)
{
    const uint64_t now_us = world_now(w);
    operators_finalize(w->operators, now_us, true);
    for (size_t k = 1; k < NAMESPACES; k++) {
        operators_namespace(w->operators, now_us, namespaces[k]);
    }
    quota_set(w, "cpu", w->functions[1].tree.quota_cpu_millis, "m");
    quota_set(w, "memory", w->functions[1].tree.quota_memory_mib, "Mi");
    quota_set(w, "running", w->functions[1].tree.running_max, "");
    for (size_t k = 0; k < w->functions_count; k++) {
        /* A parent leaves capacity only for the callees that exist when it starts. */
        const size_t n = world_has(w, FEATURE_NESTED) ? w->functions_count - 1 - k : k;
        operators_deploy(w->operators, now_us + k * DEPLOY_GAP_MS * MS_US, &w->functions[n], 1);
    }
}

void services_end(struct world *w)
{
    for (uint32_t n = 0; n < w->agents->count; n++) {
        instances_return(&w->agents->each[n]);
        if (w->services != nullptr) {
            operators_node(w->operators, world_now(w), "node.uncordon", w->agents->each[n].name);
        }
    }
    for (size_t k = 0; k < w->functions_count; k++) {
        operators_scale(w->operators, world_now(w), &w->functions[k], 0);
        operators_deploy(w->operators, world_now(w), &w->functions[k], VERSION_LAST);
    }
}

bool services_rest(const struct world *w, char *why, size_t why_size)
{
    for (uint32_t n = 0; n < w->agents->count && world_has(w, FEATURE_NESTED); n++) {
        if (!ledger_node_is_empty(&w->agents->each[n])) {
            (void)snprintf(why, why_size, "%s still has instances", w->agents->each[n].name);
            return false;
        }
    }
    return true;
}

struct services *services_new(struct world *w)
{
    if (!world_has(w, FEATURE_SERVICES)) {
        return nullptr;
    }
    struct services *all = mem_must(mem_zalloc(1, sizeof *all));
    world_stream_use(w, FEATURE_SERVICES);
    w->functions = all->functions;
    w->functions_count = world_between(w, 2, SERVICES_MAX);
    if (world_has(w, FEATURE_NESTED)) {
        trees_draw(w, all);
    }
    for (uint32_t k = 0; k < w->functions_count; k++) {
        struct function *f = &all->functions[k];
        struct sim_service *s = &all->each[k];
        function_draw(w, k, &all->specs, f);
        s->durable = world_chance(w, f->tree.callees_count > 0 ? 600 : k == 0 ? 0 : 300);
        handler_draw(w, s, f);
        load_draw(w, f, s);
        world_trace(w, "%s starts in %u ms and runs for %u ms at most; it is %s every %llu ms%s",
                    f->name, f->start_ms_max, f->run_us_max / 1000,
                    s->durable   ? "spawned"
                    : f->streams ? "streamed"
                                 : "called",
                    (unsigned long long)(s->gap_us / MS_US), s->steady ? "" : ", with pauses");
        for (const struct callee *c = f->tree.callees; c < f->tree.callees + f->tree.callees_count;
             c++) {
            world_trace(w, "%s gets bursts of %u, and %s f%td %u times%s", f->name, s->burst,
                        c->spawned ? "spawns" : "calls", c->function - w->functions + 1, c->count,
                        c->spawned && c->own_key ? " with its own keys" : "");
        }
    }
    trees_sum(w, all);
    if (world_has(w, FEATURE_QUOTAS)) {
        quotas_draw(w, all);
    }
    nodes_draw(w, all);
    world_stream_use(w, STREAM_WORLD);
    return all;
}

void services_free(struct services *s)
{
    if (s != nullptr) {
        arena_close(&s->specs);
        mem_free(s);
    }
}
