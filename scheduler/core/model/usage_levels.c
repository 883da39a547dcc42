#include "scheduler/core/model/usage_levels.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/node_gpus.h"
#include "scheduler/core/model/nodes.h"
#include "scheduler/core/model/usage_accounts.h"
#include "scheduler/core/stats/meter.h"

static_assert(SERIES_INSTANCES + INSTANCE_LEVELS == SERIES_SEEN, "instances have those levels");

enum {
    RATE_US_MIN = 100000, /* between two readings of a CPU time, for a meaningful rate */
    HEARTBEAT_US = 1000000,
};
/* of CPU time between two readings: 12 days */
constexpr uint64_t READING_US_MAX = UINT64_C(1) << 40;

/* The levels that the ledger has. It gets the CPU time from the readings instead. */
static const enum ledger_value ledger_levels[SERIES_VALUES] = {
    [SERIES_CPU_RESERVED] = LEDGER_CPU_RESERVED,
    [SERIES_MEMORY_RESERVED] = LEDGER_MEMORY_RESERVED,
    [SERIES_MEMORY_USED] = LEDGER_MEMORY_USED,
    [SERIES_GPU_RESERVED] = LEDGER_GPU_RESERVED,
    [SERIES_GPU_BUSY] = LEDGER_GPU_USED};
static_assert(LEDGER_CALLS == 0, "the other entries name no level");

static uint64_t memory_units(uint64_t bytes)
{
    return bytes / SERIES_MEMORY_UNIT + (bytes % SERIES_MEMORY_UNIT != 0);
}

static uint32_t bounded(uint64_t value)
{
    return value < UINT32_MAX ? (uint32_t)value : UINT32_MAX;
}

/* NULL unless the instance is counted. Sandboxes count for their function. */
static struct usage *usage_of(const struct instance *i)
{
    const struct function_state *f = i->function;
    return i->levels[0] == 0 ? nullptr : (f->base != nullptr ? f->base : f)->usage;
}

static uint64_t started_ms(const struct instance *i)
{
    return i->id.high >> 16;
}

static void level_set(struct core *c, struct instance *i, enum series_value level, uint64_t value)
{
    uint32_t *own = &i->levels[level - SERIES_INSTANCES];
    if (*own == bounded(value)) {
        return;
    }
    struct meter *meters[USAGE_METERS_MAX];
    const size_t count = usage_meters(c, i->function, i->node, meters);
    for (size_t k = 0; k < count; k++) {
        struct meter *m = meters[k];
        if (m->kind != ACTIVITY_NODE || level < SERIES_CPU_USED) {
            meter_level_set(c, m, level, m->levels[level] - *own + bounded(value));
        }
    }
    if (count > 0 && ledger_levels[level] != LEDGER_CALLS) {
        const struct function_state *f = i->function;
        usage_account_level(c, (f->base != nullptr ? f->base : f)->usage, ledger_levels[level],
                            (int64_t)bounded(value) - *own);
    }
    *own = count > 0 ? bounded(value) : *own;
}

/* Whether the adopted instance's CPU level can stand for the time before its adoption. Its first
 * level is the mean since its start, which may include a busy time that was already counted. */
static bool cpu_is_representative(const struct core *c, const struct instance *i)
{
    return !i->usage_adopted || started_ms(i) >= usage_accounts_inherited_ms(c);
}

/* Its use is not known for that time, so its first measurements stand for it. */
static void time_before_adoption_add(struct core *c, struct instance *i)
{
    const uint32_t cpu = i->levels[SERIES_CPU_USED - SERIES_INSTANCES];
    struct ledger_amounts levels = {
        .values = {[LEDGER_CPU_USED] = cpu_is_representative(c, i) ? cpu : 0}};
    for (enum series_value level = SERIES_CPU_RESERVED; level < SERIES_SEEN; level++) {
        if (ledger_levels[level] != LEDGER_CALLS) {
            levels.values[ledger_levels[level]] = i->levels[level - SERIES_INSTANCES];
        }
    }
    /* An adopted instance reserves its CPU for a second, however long it has been idle. */
    if (i->shelf != SHELF_NONE) {
        levels.values[LEDGER_CPU_RESERVED] = 0;
    }
    if (usage_of(i) != nullptr) {
        usage_account_adopt(c, usage_of(i), &levels, started_ms(i), i->created_us);
    }
    i->usage_owed = false;
}

/* A node's instances are adopted before it counts as registered. Those of a node that this leader
 * has lost or removed have been counted before. */
static void counting_begin(struct core *c, struct instance *i)
{
    const struct node *n = i->node;
    i->usage_adopted = !n->registered;
    i->usage_owed = i->usage_adopted && n->admitted && n->counted_term != c->term &&
                    usage_accounts_inherited_ms(c) != 0;
    usage_accounts_note_change(c);
    level_set(c, i, SERIES_INSTANCES, 1);
}

void usage_levels_instance(struct core *c, struct instance *i)
{
    if (i->state == INSTANCE_ENDED) {
        if (i->usage_owed) {
            time_before_adoption_add(c, i);
        }
        usage_accounts_note_change(c);
        for (enum series_value level = SERIES_INSTANCES; level < SERIES_SEEN; level++) {
            level_set(c, i, level, 0);
        }
        return;
    }
    if (i->levels[0] == 0) {
        counting_begin(c, i);
    }
    level_set(c, i, SERIES_CPU_RESERVED, i->cpu_released ? 0 : i->cpu_millis);
    level_set(c, i, SERIES_MEMORY_RESERVED, memory_units(i->memory_bytes));
    level_set(c, i, SERIES_GPU_RESERVED, i->gpu_millis);
}

/* The first reading gives the mean since the start, whose time is in the instance's ID. */
static void instance_measured(struct core *c, struct core_time now, struct instance *i,
                              const struct instance_usage *u, uint64_t read_us)
{
    const uint64_t now_ms = c->usages.now_ms;
    const uint64_t age_us = now_ms > started_ms(i) ? (now_ms - started_ms(i)) * 1000 : 0;
    const uint64_t span_us = i->usage_us == 0 ? (age_us > HEARTBEAT_US ? age_us : HEARTBEAT_US)
                             : read_us > i->usage_us ? read_us - i->usage_us
                                                     : 0;
    if (span_us >= RATE_US_MIN && u->cpu_us >= i->usage.cpu_us) {
        const uint64_t millis = (u->cpu_us - i->usage.cpu_us) / (span_us / 1000);
        level_set(c, i, SERIES_CPU_USED, millis);
        const uint64_t before_us = i->usage.cpu_wait_us;
        const uint64_t waited_us =
            before_us != 0 && u->cpu_wait_us > before_us ? u->cpu_wait_us - before_us : 0;
        cpu_load_note(c, now, i, millis, waited_us / (span_us / 1000));
    }
    if (usage_of(i) != nullptr && u->cpu_us > i->usage.cpu_us &&
        (i->usage_us != 0 || !i->usage_adopted)) {
        const uint64_t used_us = u->cpu_us - i->usage.cpu_us;
        usage_account_add(usage_of(i), LEDGER_CPU_USED,
                          used_us < READING_US_MAX ? used_us : READING_US_MAX);
    }
    i->usage_adopted = i->usage_adopted && i->usage_us == 0;
    level_set(c, i, SERIES_MEMORY_USED, memory_units(u->memory_bytes));
    i->usage = *u;
    i->usage_us = read_us;
}

struct gpu_use {
    uint64_t busy_millis, memory_units;
};

static void gpu_use_add(struct gpu_use *use, const struct gpu_report *g, size_t users)
{
    const uint32_t percent = g->busy_percent < 100 ? g->busy_percent : 100;
    use->busy_millis += (g->known & GPU_KNOWS_BUSY) != 0 ? percent * 10 / users : 0;
    use->memory_units +=
        (g->known & GPU_KNOWS_MEMORY) != 0 ? memory_units(g->memory_used_bytes) / users : 0;
}

/* The driver reports devices, so the instances that share one get equal parts. */
static void instance_gpus_measured(struct core *c, struct instance *i)
{
    const struct gpu_inventory *all = &i->node->gpu;
    struct gpu_use use = {};
    for (size_t k = 0; k < all->gpus_count; k++) {
        const struct gpu_report *g = &all->gpus[k];
        const size_t users =
            fleet_hold_has_gpu(i->hold, g->uuid) ? node_gpu_users(i->node, g->uuid).count : 0;
        if (users > 0) {
            gpu_use_add(&use, g, users);
        }
    }
    level_set(c, i, SERIES_GPU_BUSY, use.busy_millis);
    level_set(c, i, SERIES_GPU_MEMORY, use.memory_units);
}

static void node_measured(struct core *c, struct node *n, const struct heartbeat *h)
{
    struct gpu_use use = {};
    for (size_t k = 0; k < n->gpu.gpus_count; k++) {
        const struct gpu_report *g = &n->gpu.gpus[k];
        if (g->parent == nullptr || g->parent[0] == '\0') { /* A MIG instance is part of its GPU. */
            gpu_use_add(&use, g, 1);
        }
    }
    meter_level_set(c, n->meter, SERIES_CPU_USED, h->cpu_used_millis);
    meter_level_set(c, n->meter, SERIES_MEMORY_USED, bounded(memory_units(h->memory_used_bytes)));
    meter_level_set(c, n->meter, SERIES_GPU_BUSY, use.busy_millis);
    meter_level_set(c, n->meter, SERIES_GPU_MEMORY, bounded(use.memory_units));
    meter_level_set(c, n->meter, SERIES_SEEN, SERIES_SEEN_LEVEL);
}

void usage_levels_heartbeat(struct core *c, struct core_time now, struct node *n,
                            const struct heartbeat *h)
{
    c->usages.now_ms = now.unix_ms;
    /* Heartbeats may arrive in a burst, so the agent's clock measures the time between them. */
    const uint64_t read_us = h->unix_ms != 0 ? h->unix_ms * 1000 : now.mono_us;
    for (size_t k = 0; k < h->instances_count; k++) {
        struct instance *i = instance_find(c, h->instances[k].instance);
        if (i != nullptr && i->node == n) {
            instance_measured(c, now, i, &h->instances[k], read_us);
        }
    }
    const bool gpus_are_new = h->gpu_count > 0 && n->gpu.gpus_count > 0;
    for (struct instance *i = gpus_are_new ? n->instances : nullptr; i != nullptr;
         i = i->node_next) {
        if (i->gpus > 0) {
            instance_gpus_measured(c, i);
        }
    }
    /* After an outage, cluster time is behind until the nodes have confirmed the clock. */
    const bool adopts =
        usage_accounts_inherited_ms(c) != 0 && clock_latest_ms(c, now) == durable_wall_ms(c, now);
    for (struct instance *i = adopts ? n->instances : nullptr; i != nullptr; i = i->node_next) {
        if (i->usage_owed && (i->usage_us == 0 || cpu_is_representative(c, i))) {
            if (i->gpus > 0) { /* Few heartbeats have an inventory, but the registration had one. */
                instance_gpus_measured(c, i);
            }
            time_before_adoption_add(c, i);
        }
    }
    if (meter_ensure(&n->meter, ACTIVITY_NODE, n->name)) {
        node_measured(c, n, h);
    }
}

void usage_levels_flush(struct core *c)
{
    for (struct instance *i = c->instances; i != nullptr; i = i->hh.next) {
        if (i->usage_owed) {
            time_before_adoption_add(c, i);
        }
    }
}

void usage_levels_node_lost(struct core *c, struct node *n)
{
    n->counted_term = n->instances != nullptr ? c->term : n->counted_term;
    for (enum series_value level = SERIES_CPU_USED; level < SERIES_VALUES && n->meter != nullptr;
         level++) {
        meter_level_set(c, n->meter, level, 0);
    }
}
