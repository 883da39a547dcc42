#include "simulations/faults.h"

#include "simulations/agents.h"
#include "simulations/gateways.h"
#include "simulations/gpu_faults.h"
#include "simulations/schedulers.h"
#include "simulations/spawners.h"
#include "simulations/stores.h"

#include <inttypes.h>
#include <stdcountof.h>

enum {
    NORMAL_DISK_MIN_US = 100,
    NORMAL_DISK_MAX_US = 1500,
    JUMP_MS_MAX = 120000,
    ERRORS_PER_MILLION = 30000,
    STORM_TIMES = 3,
    FLEET_TIMES = 5,
};

/* ---- Faults ---- */

static uint64_t fault_time(struct world *w)
{
    return world_now(w) + world_between(w, 2000, w->shape.seconds * 1000 - 2000) * MS_US;
}

static void disk_mend(struct world *w, const struct scheduler *s)
{
    sim_raft_disk_fail(w->raft, s->id, false);
    sim_raft_disk_errors(w->raft, s->id, 0);
    sim_raft_disk_full(w->raft, s->id, false);
}

static void scheduler_back(struct world *w, void *data, uint64_t)
{
    struct scheduler *s = data;
    if (s->member && s->core == nullptr) {
        s->disk_fails = false;
        disk_mend(w, s);
        scheduler_start(s);
    }
}

static void kill_scheduler(struct world *w, struct scheduler *s)
{
    if (s != nullptr && s->core != nullptr && !w->calm) {
        scheduler_crash(s);
        world_after(w, world_between(w, 100, 4000) * MS_US, scheduler_back, s, 0);
    }
}

/* A failed disk works again; a replica that has not written meanwhile never knew. */
static void disk_back(struct world *w, void *data, uint64_t)
{
    struct scheduler *s = data;
    disk_mend(w, s); /* also that of a removed member, which may be added again */
    scheduler_back(w, s, 0);
}

static void fault_scheduler(struct world *w, void *, uint64_t)
{
    uint64_t at = world_below(w, w->schedulers->count);
    kill_scheduler(w, &w->schedulers->each[at]);
}

static void fault_leader(struct world *w, void *, uint64_t)
{
    struct scheduler *leader = schedulers_leader(w->schedulers);
    if (leader == nullptr && !w->calm) {
        world_after(w, 100 * MS_US, fault_leader, nullptr, 0);
    }
    kill_scheduler(w, leader);
}

/* The leader as often as anybody else. NULL: that one is down, or faults are over. */
static struct scheduler *pick_scheduler(struct world *w)
{
    struct scheduler *leader = schedulers_leader(w->schedulers);
    struct scheduler *s = &w->schedulers->each[world_below(w, w->schedulers->count)];
    s = leader != nullptr && world_chance(w, 500) ? leader : s;
    return s->core == nullptr || scheduler_paused(s) || w->calm ? nullptr : s;
}

static void fault_pause_scheduler(struct world *w, void *, uint64_t)
{
    struct scheduler *s = pick_scheduler(w);
    if (s != nullptr) {
        scheduler_pause(s, world_between(w, 50, 6000) * MS_US);
    }
}

enum { DISK_FAILS, DISK_ERRORS, DISK_FULL, DISK_KINDS };

/* A write fails, now or soon: the replica stops, and comes back on a disk that works again. */
static void fault_disk_fails(struct world *w, void *, uint64_t)
{
    struct scheduler *s = pick_scheduler(w);
    if (s != nullptr) {
        uint64_t kind = world_below(w, DISK_KINDS);
        world_trace(w, "the disk of %s fails: %" PRIu64, s->name, kind);
        s->disk_fails = true;
        sim_raft_disk_fail(w->raft, s->id, kind == DISK_FAILS);
        sim_raft_disk_errors(w->raft, s->id, kind == DISK_ERRORS ? ERRORS_PER_MILLION : 0);
        sim_raft_disk_full(w->raft, s->id, kind == DISK_FULL);
        world_after(w, world_between(w, 500, 5000) * MS_US, disk_back, s, 0);
    }
}

/* The wall clock is set: forth or back, by seconds or minutes. */
static void fault_clock(struct world *w, void *, uint64_t)
{
    struct scheduler *s = pick_scheduler(w);
    if (s != nullptr) {
        uint64_t most_ms = world_chance(w, 500) ? 3000 : JUMP_MS_MAX;
        s->clock_ahead_ms = (int64_t)world_below(w, 2 * most_ms) - (int64_t)most_ms;
        world_trace(w, "the clock of %s is set to %" PRId64 " ms", s->name, s->clock_ahead_ms);
    }
}

static void fault_transfer(struct world *w, void *, uint64_t)
{
    struct scheduler *leader = schedulers_leader(w->schedulers);
    struct scheduler *to = pick_scheduler(w);
    if (leader != nullptr && to != nullptr && to != leader && !w->calm) {
        world_trace(w, "transfer from %s to %s", leader->name, to->name);
        replica_transfer(leader->replica, to->id, schedulers_transferred, w);
    }
}

static void agent_back(struct world *, void *data, uint64_t)
{
    struct sim_agent *a = data;
    if (a->core == nullptr && !a->retired) {
        agent_start(a);
    }
}

/* NULL: there is none, or faults are over. */
static struct sim_agent *pick_agent(struct world *w)
{
    struct sim_agent *a =
        &w->agents->each[world_below(w, w->agents->count + (w->agents->count == 0))];
    for (uint32_t tries = 0; a->retired && tries < AGENTS_MAX; tries++) {
        a = &w->agents->each[world_below(w, w->agents->count)];
    }
    return a->endpoint == nullptr || w->calm ? nullptr : a;
}

static void fault_agent(struct world *w, void *, uint64_t lose)
{
    struct sim_agent *a = pick_agent(w);
    if (a == nullptr || a->core == nullptr) {
        return;
    }
    if (lose != 0) {
        agent_lose(a);
    } else {
        agent_crash(a);
    }
    world_after(w, world_between(w, 100, 7000) * MS_US, agent_back, a, 0);
}

static void fault_pause_agent(struct world *w, void *, uint64_t)
{
    struct sim_agent *a = pick_agent(w);
    if (a != nullptr && a->core != nullptr && !agent_paused(a)) {
        agent_pause(a, world_between(w, 100, 9000) * MS_US);
    }
}

static void fault_slow_agent(struct world *w, void *, uint64_t)
{
    struct sim_agent *a = pick_agent(w);
    if (a != nullptr) {
        a->endpoint->lag_us = world_between(w, 5, 800) * MS_US;
        world_trace(w, "%s is slow: %" PRIu64 " us", a->name, a->endpoint->lag_us);
    }
}

static void fault_lying_agent(struct world *w, void *, uint64_t)
{
    struct sim_agent *a = pick_agent(w);
    if (a != nullptr) {
        a->lies = true;
    }
}

static void fault_reset(struct world *w, void *data, uint64_t mean_ms)
{
    if (w->calm) {
        return;
    }
    network_reset_one(w->network);
    world_stream_use(w, FEATURE_RESETS);
    world_after(w, 1 + world_around(w, mean_ms) * MS_US, fault_reset, data, mean_ms);
}

/* The connections of a live leader are reset: those to one other scheduler, or to all. */
static void fault_reset_leader(struct world *w, void *, uint64_t)
{
    const struct scheduler *leader = schedulers_leader(w->schedulers);
    uint32_t count = w->schedulers->count;
    uint32_t reset = world_chance(w, 500) ? 1 : count;
    uint64_t first = world_below(w, count);
    for (uint32_t i = 0; leader != nullptr && !w->calm && i < reset; i++) {
        network_reset(w->network, leader->endpoint,
                      w->schedulers->each[(first + i) % count].endpoint);
    }
}

static void fault_disk(struct world *w, void *, uint64_t)
{
    uint64_t id = 1 + world_below(w, w->schedulers->count);
    if (!w->calm) {
        world_trace(w, "the disk of s%" PRIu64 " is slow", id);
        sim_raft_disk_speed(w->raft, id,
                            (struct sim_disk_speed){1000, world_between(w, 2000, 100000)});
    }
}

/* ---- Power ---- */

void faults_power(struct world *w, void *, uint64_t)
{
    world_trace(w, "the power fails");
    for (uint32_t i = 0; i < w->agents->count; i++) {
        struct sim_agent *a = &w->agents->each[i];
        if (a->core != nullptr) {
            agent_lose(a);
            world_after(w, world_between(w, 50, 5000) * MS_US, agent_back, a, 0);
        }
    }
    for (uint32_t i = 0; i < w->schedulers->count; i++) {
        struct scheduler *s = &w->schedulers->each[i];
        if (s->core != nullptr) {
            scheduler_crash(s);
            world_after(w, world_between(w, 50, 3000) * MS_US, scheduler_back, s, 0);
        }
    }
}

/* Sometimes once more while they start. */
static void fault_power(struct world *w, void *data, uint64_t arg)
{
    if (w->calm) {
        return;
    }
    faults_power(w, data, arg);
    if (world_chance(w, 300)) {
        world_after(w, world_between(w, 100, 4000) * MS_US, fault_power, data, arg);
    }
}

/* ---- Freezes ---- */

enum {
    FREEZE_MS_MIN = 2000,
    FREEZE_MS_MAX = 40000,
    AGENT_LATE_MS_MAX = 2000, /* less than any silence that loses a node */
    AWAKE_MS_MAX = 12000,
};

/* A majority of the schedulers stands still. In a paused machine, the agents do too, and each of
 * them wakes before or after the schedulers. */
static void freeze(struct world *w, void *data, uint64_t end_us)
{
    const uint64_t for_ms = world_between(w, FREEZE_MS_MIN, FREEZE_MS_MAX);
    const uint64_t over_us = (for_ms + AGENT_LATE_MS_MAX) * MS_US;
    if (world_now(w) + over_us > end_us) {
        return;
    }
    const uint32_t count = w->schedulers->count;
    const uint64_t frozen = world_between(w, count / 2 + 1, count), first = world_below(w, count);
    for (uint64_t i = 0; i < frozen; i++) {
        scheduler_pause(&w->schedulers->each[(first + i) % count], for_ms * MS_US);
    }
    const bool with_agents = frozen == count && world_chance(w, 500);
    for (uint32_t i = 0; with_agents && i < w->agents->count; i++) {
        agent_pause(&w->agents->each[i], world_between(w, 1, for_ms + AGENT_LATE_MS_MAX) * MS_US);
    }
    world_after(w, over_us + world_between(w, 1, AWAKE_MS_MAX) * MS_US, freeze, data, end_us);
}

void faults_freezes(struct world *w)
{
    const uint64_t end_us = world_now(w) + w->shape.seconds * SECOND_US;
    world_after(w, world_between(w, 5000, AWAKE_MS_MAX) * MS_US, freeze, nullptr, end_us);
}

/* ---- Payloads ---- */

static void store_empties(struct world *, void *data, uint64_t)
{
    const struct scheduler *s = data;
    store_full(s->store, false);
}

/* Of one scheduler, or of all. */
static void fault_stores_full(struct world *w, void *, uint64_t)
{
    uint32_t one = (uint32_t)world_below(w, w->schedulers->count);
    bool all = world_chance(w, 700);
    uint64_t for_us = world_between(w, 200, 12000) * MS_US;
    for (uint32_t i = 0; i < w->schedulers->count && !w->calm; i++) {
        struct scheduler *s = &w->schedulers->each[i];
        if (all || i == one) {
            world_trace(w, "the payload store of %s is full", s->name);
            store_full(s->store, true);
            world_after(w, for_us, store_empties, s, 0);
        }
    }
}

enum { HARM_ONE, HARM_ALL, HARM_OTHERS, HARM_KINDS };

/* One scheduler's, or all; or one is spared, and is down for a while. */
static void fault_stores_harmed(struct world *w, void *, uint64_t)
{
    uint32_t one = (uint32_t)world_below(w, w->schedulers->count);
    uint64_t kind = world_below(w, HARM_KINDS);
    bool damaged = world_chance(w, 500);
    uint32_t permille = kind == HARM_ONE ? (uint32_t)world_between(w, 50, 1000) : 900;
    for (uint32_t i = 0; i < w->schedulers->count && !w->calm; i++) {
        struct scheduler *s = &w->schedulers->each[i];
        if (kind == HARM_ALL || (i == one) == (kind == HARM_ONE)) {
            world_trace(w, "%s has %u of 1000 payloads %s", s->name, permille,
                        damaged ? "damaged" : "lost");
            store_harm(s->store, permille, damaged);
        }
    }
    if (kind == HARM_OTHERS) {
        kill_scheduler(w, &w->schedulers->each[one]);
    }
}

/* ---- Partitions: of one kind around one victim; to be undone they are walked again ---- */

enum partition_kind {
    PARTITION_PEERS,      /* a scheduler does not reach the others, nor they it */
    PARTITION_DEAF,       /* a scheduler does not hear the others */
    PARTITION_DUMB,       /* the others do not hear a scheduler */
    PARTITION_CLIENTS,    /* a scheduler reaches the other schedulers and the operator only */
    PARTITION_AGENTS,     /* every third agent is cut off */
    PARTITION_ONE_AGENT,  /* an agent and one scheduler do not reach each other */
    PARTITION_DEAF_AGENT, /* an agent reaches the schedulers, and hears none of them */
    PARTITION_KINDS,
};

static void cut_pair(struct world *w, struct endpoint *a, struct endpoint *b, bool cut)
{
    network_block(w->network, a, b, cut);
    network_block(w->network, b, a, cut);
}

static void partition_set(struct world *w, enum partition_kind kind, uint64_t victim, bool cut)
{
    struct schedulers *all = w->schedulers;
    struct scheduler *s = &all->each[victim % all->count];
    for (uint32_t i = 0; i < all->count && kind <= PARTITION_DUMB; i++) {
        struct endpoint *other = all->each[i].endpoint;
        if (other != s->endpoint && kind != PARTITION_DUMB) {
            network_block(w->network, other, s->endpoint, cut);
        }
        if (other != s->endpoint && kind != PARTITION_DEAF) {
            network_block(w->network, s->endpoint, other, cut);
        }
    }
    for (uint32_t i = 0; i < w->agents->count; i++) {
        struct endpoint *agent = w->agents->each[i].endpoint;
        bool chosen = kind == PARTITION_CLIENTS ||
                      (kind == PARTITION_AGENTS && i % 3 == victim % 3) ||
                      (kind == PARTITION_ONE_AGENT && i == victim % w->agents->count);
        for (uint32_t k = 0; k < all->count && kind == PARTITION_DEAF_AGENT; k++) {
            if (i == victim % w->agents->count) {
                network_block(w->network, all->each[k].endpoint, agent, cut);
            }
        }
        for (uint32_t k = 0; k < all->count && chosen; k++) {
            if (kind == PARTITION_AGENTS || &all->each[k] == s) {
                cut_pair(w, agent, all->each[k].endpoint, cut);
            }
        }
    }
    for (uint32_t i = 0; i < w->clients->count && kind == PARTITION_CLIENTS; i++) {
        cut_pair(w, w->clients->each[i].endpoint, s->endpoint, cut);
    }
    for (uint32_t i = 0; w->gateways != nullptr && i < GATEWAYS; i++) {
        struct endpoint *gateway = gateways_endpoint(w->gateways, i);
        for (uint32_t k = 0; k < all->count; k++) {
            if ((kind == PARTITION_CLIENTS && &all->each[k] == s) ||
                (kind == PARTITION_AGENTS && i == victim % (GATEWAYS + 1))) {
                cut_pair(w, gateway, all->each[k].endpoint, cut);
            }
        }
        if (kind == PARTITION_ONE_AGENT && i == victim % GATEWAYS) {
            cut_pair(w, gateway, w->agents->each[victim % w->agents->count].endpoint, cut);
        }
    }
    for (uint32_t i = 0; i < spawners_count(w->spawners) && kind == PARTITION_CLIENTS; i++) {
        cut_pair(w, spawners_endpoint(w->spawners, i), s->endpoint, cut);
    }
}

static void partition_end(struct world *w, void *, uint64_t arg)
{
    world_trace(w, "partition %" PRIu64 " around %" PRIu64 " ends", arg >> 32, arg & 0xffffffff);
    partition_set(w, (enum partition_kind)(arg >> 32), arg & 0xffffffff, false);
}

static void fault_partition(struct world *w, void *, uint64_t)
{
    struct scheduler *leader = schedulers_leader(w->schedulers);
    uint64_t kind = world_below(w, PARTITION_KINDS);
    uint64_t victim =
        leader != nullptr && world_chance(w, 500) ? leader->number : world_below(w, 60);
    if (w->calm) {
        return;
    }
    world_trace(w, "partition %" PRIu64 " around %" PRIu64, kind, victim);
    partition_set(w, (enum partition_kind)kind, victim, true);
    world_after(w, world_between(w, 300, 7000) * MS_US, partition_end, nullptr,
                kind << 32 | victim);
}

/* ---- Plans ---- */

static const struct fault {
    enum feature feature;
    uint32_t count_max; /* in a run without the feature `storm` */
    event_fn fn;
    uint64_t arg;
} rows[] = {
    {FEATURE_PARTITIONS, 4, fault_partition, 0},
    {FEATURE_LEADER_CRASH, 1, fault_leader, 0},
    {FEATURE_SCHEDULER_CRASHES, 4, fault_scheduler, 0},
    {FEATURE_SCHEDULER_CRASHES, 4, fault_reset_leader, 0},
    {FEATURE_SCHEDULER_PAUSES, 2, fault_pause_scheduler, 0},
    {FEATURE_DISK_FAILURES, 1, fault_disk_fails, 0},
    {FEATURE_SLOW_DISKS, 2, fault_disk, 0},
    {FEATURE_CLOCK_JUMPS, 8, fault_clock, 0},
    {FEATURE_TRANSFERS, 4, fault_transfer, 0},
    {FEATURE_AGENT_CRASHES, 6, fault_agent, 0},
    {FEATURE_NODE_LOSSES, 3, fault_agent, 1},
    {FEATURE_AGENT_PAUSES, 3, fault_pause_agent, 0},
    {FEATURE_SLOW_AGENTS, 2, fault_slow_agent, 0},
    {FEATURE_LYING_AGENTS, 1, fault_lying_agent, 0},
    {FEATURE_POWER_FAILURES, 5, fault_power, 0},
    {FEATURE_FULL_STORES, 4, fault_stores_full, 0},
    {FEATURE_DAMAGED_STORES, 4, fault_stores_harmed, 0},
};

static uint32_t intensity(const struct world *w)
{
    return world_has(w, FEATURE_STORM) ? STORM_TIMES : 1;
}

/* The plan has drawn the state of the stream, so earlier events do not change the victim. */
static void fault_inject(struct world *w, void *data, uint64_t random)
{
    const struct fault *row = data;
    w->streams[row->feature] = random;
    world_stream_use(w, row->feature);
    row->fn(w, nullptr, row->arg);
}

void faults_plan(struct world *w, enum feature feature)
{
    for (size_t r = 0; r < countof(rows); r++) {
        if (rows[r].feature != feature) {
            continue;
        }
        const bool of_nodes = rows[r].fn == fault_agent || rows[r].fn == fault_pause_agent;
        const uint64_t times = of_nodes && world_has(w, FEATURE_FLEET) ? FLEET_TIMES : intensity(w);
        for (uint64_t left = world_between(w, 1, rows[r].count_max) * times; left > 0; left--) {
            const uint64_t at_us = fault_time(w);
            world_at(w, at_us, fault_inject, (void *)(uintptr_t)&rows[r], world_random(w));
        }
    }
}

void faults_packet_loss(struct world *w)
{
    const uint32_t lost = (uint32_t)world_between(w, 10, 30) * intensity(w);
    const bool disorder = world_chance(w, 500);
    network_loss(w->network, lost, disorder ? lost / 3 : 0, disorder ? lost / 6 : 0);
}

void faults_resets(struct world *w)
{
    const uint64_t mean_ms = (UINT64_C(300) << world_below(w, 4)) / intensity(w);
    world_after(w, mean_ms * MS_US, fault_reset, nullptr, mean_ms);
}

void faults_disks(struct world *w)
{
    for (uint32_t i = 0; i < w->schedulers->count; i++) {
        sim_raft_disk_speed(w->raft, i + 1,
                            (struct sim_disk_speed){NORMAL_DISK_MIN_US, NORMAL_DISK_MAX_US});
    }
}

void faults_heal(struct world *w)
{
    network_heal(w->network);
    gpu_faults_heal(w);
    faults_disks(w);
    for (uint32_t i = 0; i < w->schedulers->count; i++) {
        struct scheduler *s = &w->schedulers->each[i];
        disk_back(w, s, 0);
        if (s->store != nullptr) {
            store_full(s->store, false);
        }
    }
    for (uint32_t i = 0; i < w->agents->count; i++) {
        w->agents->each[i].lies = false;
        agent_back(w, &w->agents->each[i], 0);
    }
}
