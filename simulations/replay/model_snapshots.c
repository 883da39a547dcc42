#include "simulations/replay/model_snapshots.h"

#include "agent/core/keep_plan.h"
#include "agent/core/snapshot_cache.h"
#include "common/config/config.h"
#include "proto/snapshot_costs.h"

enum { STANDBYS_MAX = 64, STANDBY_IDLE_MS = 5 * 60 * 1000 }; /* as in agent/warm/standbys.h */

struct model_snapshot {
    struct digest revision;
    struct model_snapshots *table;
    const struct workload_function *function;
    struct tally *tally;
    bool exists, held, standby, in_window;
    uint32_t instances;
    int64_t open_us; /* when reading it from the disk ends */
    uint64_t started_ms;
    uint64_t used; /* the node's count of starts at its last start */
    struct cached_snapshot cached;
    struct keep_plan open_plan, standby_plan;
    struct agenda_alarm alarm;
    UT_hash_handle hh;
};

struct model_snapshots {
    struct agenda *agenda;
    bool changed;
    struct model_snapshot *snapshots;
    struct snapshot_cache cache;
    uint32_t standbys, existing;
    uint64_t starts;
    struct snapshot_inventory inventory;
};

static uint64_t now_ms(const struct model_snapshots *t)
{
    return (uint64_t)t->agenda->now_us / 1000;
}

static uint64_t bytes_of_snapshot(const struct model_snapshot *s)
{
    return (uint64_t)s->function->keys.memory << 20;
}

static bool is_open(const struct model_snapshot *s)
{
    return s->cached.owner != nullptr;
}

static struct model_snapshot *find(const struct model_snapshots *t, const struct digest *revision)
{
    struct model_snapshot *s;
    HASH_FIND(hh, t->snapshots, revision, sizeof *revision, s);
    return s;
}

static void recount(struct model_snapshot *s, bool wants_standby)
{
    struct model_snapshots *t = s->table;
    const bool held = is_open(s) || s->instances > 0;
    const bool standby = wants_standby && is_open(s) && (s->standby || t->standbys < STANDBYS_MAX);
    tally_change(s->tally, t->agenda->now_us, TALLY_SNAPSHOTS, held - s->held);
    tally_change(s->tally, t->agenda->now_us, TALLY_STANDBYS, standby - s->standby);
    t->standbys += (uint32_t)(standby - s->standby);
    s->held = held;
    s->standby = standby;
}

static bool is_busy(const void *owner)
{
    const struct model_snapshot *s = owner;
    return s->open_us > s->table->agenda->now_us;
}

/* Equal worths leave the order of use. */
static void use(struct model_snapshot *s)
{
    snapshot_cache_use(&s->table->cache, &s->cached);
}

static void cache_enter(struct model_snapshot *s)
{
    struct snapshot_cache *cache = &s->table->cache;
    snapshot_cache_add(cache, &s->cached, s, s->function->name.text, bytes_of_snapshot(s));
    for (struct model_snapshot *gone;
         (gone = snapshot_cache_evict(cache, is_busy, s)) != nullptr;) {
        recount(gone, false);
    }
}

static void disk_read(struct model_snapshot *s)
{
    const int64_t us = (int64_t)snapshot_open_us(bytes_of_snapshot(s));
    s->open_us = s->table->agenda->now_us + us;
    s->tally->start_s += (double)us / 1e6;
    s->tally->disk_reads++;
    cache_enter(s);
}

static void follow(void *data)
{
    struct model_snapshot *s = data;
    struct model_snapshots *t = s->table;
    const uint64_t now = now_ms(t), idle_ms = s->started_ms + STANDBY_IDLE_MS;
    uint64_t next_ms = now < idle_ms ? idle_ms : UINT64_MAX;
    bool standby = now < idle_ms;
    if (s->open_plan.given) {
        const bool wanted = keep_plan_holds(&s->open_plan, now);
        if (!wanted) {
            snapshot_cache_remove(&t->cache, &s->cached);
        } else if (!s->in_window && !is_open(s)) {
            disk_read(s);
        }
        s->in_window = wanted;
        standby = keep_plan_holds(&s->standby_plan, now);
        const uint64_t standby_ms = keep_plan_next_ms(&s->standby_plan, now);
        next_ms = keep_plan_next_ms(&s->open_plan, now);
        next_ms = standby_ms < next_ms ? standby_ms : next_ms;
    }
    recount(s, standby);
    agenda_cancel(t->agenda, &s->alarm);
    if (next_ms != UINT64_MAX) {
        agenda_set(t->agenda, &s->alarm, (int64_t)next_ms * 1000);
    }
}

struct model_start model_snapshots_start(struct model_snapshots *t, const struct digest *revision,
                                         const struct workload_function *f, struct tally *tally)
{
    struct model_snapshot *s = find(t, revision);
    if (s == nullptr) {
        s = mem_must(mem_alloc(sizeof *s));
        *s = (struct model_snapshot){.revision = *revision,
                                     .table = t,
                                     .function = f,
                                     .tally = tally,
                                     .alarm = {.ring = follow, .data = s}};
        HASH_ADD(hh, t->snapshots, revision, sizeof s->revision, s);
    }
    struct model_start start = {"cold", (int64_t)(f->keys.start * 1000), 0};
    if (s->exists) {
        if (!is_open(s)) {
            disk_read(s);
        }
        use(s);
        const int64_t wait_us = is_busy(s) ? s->open_us - t->agenda->now_us : 0;
        start = s->standby && wait_us == 0
                    ? (struct model_start){"standby", STANDBY_START_US, 0}
                    : (struct model_start){"restored", wait_us + SNAPSHOT_RESTORE_US, wait_us};
    }
    tally->start_s += s->exists ? SNAPSHOT_RESTORE_US / 1e6 : (double)start.us / 1e6;
    s->instances++;
    s->used = ++t->starts;
    s->open_plan = s->standby_plan = (struct keep_plan){.given = false};
    recount(s, false);
    return start;
}

/* An agent that has SNAPSHOTS_MAX snapshots forgets the longest unused to make another. */
static void oldest_forget(struct model_snapshots *t)
{
    struct model_snapshot *oldest = nullptr;
    for (struct model_snapshot *s = t->snapshots; s != nullptr; s = s->hh.next) {
        if (s->exists && (oldest == nullptr || s->used < oldest->used)) {
            oldest = s;
        }
    }
    CHECK(oldest != nullptr);
    oldest->exists = false;
    t->existing--;
    snapshot_cache_remove(&t->cache, &oldest->cached);
    agenda_cancel(t->agenda, &oldest->alarm);
    recount(oldest, false);
}

void model_snapshots_ready(struct model_snapshots *t, const struct digest *revision)
{
    struct model_snapshot *s = find(t, revision);
    if (!s->exists && bytes_of_snapshot(s) <= t->cache.bytes_max) {
        if (t->existing == SNAPSHOTS_MAX) {
            oldest_forget(t);
        }
        t->existing++;
        s->exists = t->changed = true;
        cache_enter(s);
    }
    s->started_ms = now_ms(t);
    follow(s);
}

void model_snapshots_ended(struct model_snapshots *t, const struct digest *revision)
{
    struct model_snapshot *s = find(t, revision);
    s->instances--;
    recount(s, s->standby);
}

void model_snapshots_keep(struct model_snapshots *t, const struct snapshot_keep *m)
{
    struct model_snapshot *s = find(t, &m->revision);
    CHECK(s != nullptr);
    if (!s->exists) {
        return;
    }
    s->open_plan = keep_plan_of(m->open, m->open_count, now_ms(t));
    s->standby_plan = keep_plan_of(m->standby, m->standby_count, now_ms(t));
    s->in_window = true;
    follow(s);
}

struct snapshot_inventory *model_snapshots_inventory(struct model_snapshots *t)
{
    if (!t->changed) {
        return nullptr;
    }
    struct snapshot_inventory *all = &t->inventory;
    t->changed = false;
    mem_free(all->snapshots);
    *all = (struct snapshot_inventory){
        .snapshots = mem_must(mem_zalloc(HASH_COUNT(t->snapshots), sizeof *all->snapshots))};
    for (const struct model_snapshot *s = t->snapshots; s != nullptr; s = s->hh.next) {
        if (s->exists) {
            all->snapshots[all->snapshots_count++] =
                (struct snapshot_report){.revision = s->revision,
                                         .function = s->function->name.text,
                                         .state = SNAPSHOT_OFFERED,
                                         .why = "",
                                         .memory_bytes = bytes_of_snapshot(s)};
        }
    }
    return all;
}

struct model_snapshots *model_snapshots_new(struct agenda *agenda, const struct node_keys *keys)
{
    struct model_snapshots *t = mem_must(mem_zalloc(1, sizeof *t));
    const uint64_t memory_bytes = (uint64_t)keys->memory << 20;
    t->agenda = agenda;
    t->cache.bytes_max = keys->cache > 0 ? (uint64_t)keys->cache << 20
                                         : config_snapshot_memory_default(memory_bytes);
    return t;
}

void model_snapshots_clear(struct model_snapshots *t)
{
    for (struct model_snapshot *s = t->snapshots; s != nullptr; s = s->hh.next) {
        snapshot_cache_remove(&t->cache, &s->cached);
        agenda_cancel(t->agenda, &s->alarm);
        recount(s, false);
    }
}

void model_snapshots_free(struct model_snapshots *t)
{
    if (t == nullptr) {
        return;
    }
    struct model_snapshot *s = t->snapshots, *next;
    HASH_CLEAR(hh, t->snapshots);
    for (; s != nullptr; s = next) {
        next = s->hh.next;
        mem_free(s);
    }
    mem_free(t->inventory.snapshots);
    mem_free(t);
}
