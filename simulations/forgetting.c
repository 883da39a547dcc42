#include "simulations/forgetting.h"

#include "common/store/digest.h"
#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/cluster/retention_watch.h"
#include "simulations/agents.h"
#include "simulations/errands.h"
#include "simulations/operators.h"
#include "simulations/stores.h"

#include <inttypes.h>
#include <string.h>

#define LIMIT "18s"

enum {
    LIMIT_MS = 18000,
    STEP_MS = 250,
    LOOK_STEPS = 4,
    WORK_MS = 6000,  /* for so long work is spawned; the limit is set in the middle of it */
    LEAVE_MS = 4500, /* the follower goes, and the first agent that has work */
    BACK_MS = 28000,
    END_MS = 42000,
    CATCH_UP_MS = 10000, /* an election, and a sweep */
    INPUT_BYTES = 16,
};

/* Events have an argument and no memory of their own: it says who is away. */
struct absence {
    uint32_t step;
    uint8_t scheduler, agent; /* the number and 1; 0: nobody */
};

static uint64_t packed(struct absence a)
{
    return (uint64_t)a.step << 16 | (uint64_t)a.scheduler << 8 | a.agent;
}

static struct absence unpacked(uint64_t arg)
{
    return (struct absence){(uint32_t)(arg >> 16), (uint8_t)(arg >> 8), (uint8_t)arg};
}

/* ---- What scheduler/server does ---- */

static void on_done(void *, struct status, const char *, uint64_t)
{
}

static void pace(struct scheduler *s)
{
    uint64_t step_ms = core_retention(s->core).step_ms;
    if (core_catalog(s->core)->jobs.retention_ms != 0) {
        bool keeps = s->world->bug == SIMULATION_BUG_KEEP_LOG;
        replica_snapshot_age(s->replica, keeps ? retention_of(0).step_ms : step_ms);
        store_pace(s->store, step_ms);
    }
}

static void marker_spawn(struct scheduler *s)
{
    char text[MARKER_TEXT_BYTES];
    struct digest file;
    if (core_marker_due(s->core, scheduler_time(s), text)) {
        const struct bytes bytes = bytes_of(text, strlen(text));
        CHECK(status_is_ok(digest_of(&bytes, 1, &file)));
        store_put(s->store, &file, bytes);
        core_marker_spawn(s->core, scheduler_time(s), text, &file, on_done, nullptr);
    }
}

/* ---- Load and faults ---- */

static void work_spawn(struct world *w, struct scheduler *s)
{
    uint8_t input[INPUT_BYTES];
    struct errand *e = errand_new(w->errands, &functions[world_below(w, FUNCTIONS_COUNT)]);
    uint64_t now_ms = core_wall_ms(s->core, scheduler_time(s));
    const struct command cmd = {
        .type = COMMAND_SPAWN,
        .by = "",
        .command_spawn = {.invocation = id_make(now_ms, world_random(w), world_random(w)),
                          .function = e->function->name,
                          .tenant = "u1",
                          .key = "",
                          .payload = bytes_of(input, errand_payload(e, input, sizeof input)),
                          .payload_bytes = sizeof input,
                          .priority = SPAWN_PRIORITY_DEFAULT,
                          .not_before_ms = world_chance(w, 200) ? now_ms + SPAWN_TTL_MS_DEFAULT : 0,
                          .deadline_at_ms = now_ms + SPAWN_DELAY_MS_MAX,
                          .ttl_ms = SPAWN_TTL_MS_MAX,
                          .schedule = ""}};
    e->open = 1;
    core_submit(s->core, scheduler_time(s), &cmd, on_done, nullptr);
}

static void agent_cut(struct world *w, const struct sim_agent *a, bool cut)
{
    world_trace(w, "%s is %s", a->name, cut ? "cut off" : "back");
    for (uint32_t i = 0; i < w->schedulers->count; i++) {
        network_block(w->network, a->endpoint, w->schedulers->each[i].endpoint, cut);
        network_block(w->network, w->schedulers->each[i].endpoint, a->endpoint, cut);
    }
}

static void leave(struct world *w, const struct scheduler *leader, struct absence *away)
{
    if (away->scheduler == 0) {
        uint32_t other = 1 + (uint32_t)world_below(w, w->schedulers->count - 1);
        away->scheduler = (uint8_t)(1 + (leader->number + other) % w->schedulers->count);
        scheduler_crash(&w->schedulers->each[away->scheduler - 1]);
    }
    for (uint32_t i = 0; i < w->agents->count && away->agent == 0; i++) {
        if (agent_core_stats(w->agents->each[i].core).attempts > 0) {
            away->agent = (uint8_t)(i + 1);
            agent_cut(w, &w->agents->each[i], true);
        }
    }
}

/* ---- The search ---- */

struct forgetting_search {
    struct world *world;
    char needle[MARKER_NEEDLE_BYTES];
    const char *place;
    const char *found, *found_in; /* NULL: nothing */
};

static void bytes_search(void *data, struct bytes bytes)
{
    struct forgetting_search *k = data;
    const struct world *w = k->world;
    const char *found = nullptr;
    if (marker_oldest(k->needle, bytes) < world_unix_ms(w) - LIMIT_MS) {
        found = "a marker";
    }
    for (uint64_t i = 0; i < errands_count(w->errands) && found == nullptr && bytes.size > 0; i++) {
        const struct errand *e = errand_at(w->errands, i);
        uint8_t input[INPUT_BYTES];
        if (e->asked_us + LIMIT_MS * MS_US < world_now(w) &&
            memmem(bytes.data, bytes.size, input, errand_payload(e, input, sizeof input)) !=
                nullptr) {
            found = "an input";
        }
    }
    if (found != nullptr) {
        k->found = found;
        k->found_in = k->place;
    }
}

static void disk_search(struct forgetting_search *k, const struct scheduler *s)
{
    k->found = nullptr;
    k->place = "its log or snapshot";
    sim_raft_disk_each(k->world->raft, s->id, bytes_search, k);
    k->place = "a payload file";
    store_each(s->store, bytes_search, k);
}

static void look(struct world *w, const struct scheduler *leader, struct absence away)
{
    uint64_t ms = (uint64_t)away.step * STEP_MS;
    struct forgetting_search k = {.world = w};
    jobs_marker_needle(&core_catalog(leader->core)->jobs, k.needle);
    for (uint32_t i = 0; i < w->schedulers->count; i++) {
        const struct scheduler *s = &w->schedulers->each[i];
        bool was_away = i + 1 == away.scheduler;
        disk_search(&k, s);
        if (k.found != nullptr && (!was_away || ms >= BACK_MS + CATCH_UP_MS)) {
            world_fail(w, "%s has %s in %s that outlives the limit", s->name, k.found, k.found_in);
        } else if (k.found == nullptr && was_away && ms == BACK_MS) {
            world_fail(w, "the search finds nothing on the disk of %s, which was away", s->name);
        }
    }
    for (uint32_t i = 0; i < w->agents->count; i++) {
        const struct sim_agent *a = &w->agents->each[i];
        struct agent_results r = agent_core_results(a->core, world_now(w) + a->clock_offset_us);
        if (r.age_ms > LIMIT_MS) {
            world_fail(w, "%s keeps a result for %" PRIu64 " ms", a->name, r.age_ms);
        }
    }
}

/* ---- Step by step ---- */

static void come_back(struct world *w, struct absence away)
{
    if (away.scheduler != 0) {
        scheduler_start(&w->schedulers->each[away.scheduler - 1]);
    }
    if (away.agent != 0) {
        agent_cut(w, &w->agents->each[away.agent - 1], false);
    }
}

static void end(struct world *w, const struct scheduler *leader)
{
    const struct job_table *jobs = &core_catalog(leader->core)->jobs;
    if (jobs_count(jobs) > 0 || jobs->markers_count == 0) {
        world_fail(w, "%" PRIu64 " invocations and %u markers are left", jobs_count(jobs),
                   jobs->markers_count);
    }
    w->done = true;
}

static void lead(struct world *w, struct scheduler *leader, struct absence *away)
{
    uint64_t ms = (uint64_t)away->step * STEP_MS;
    marker_spawn(leader);
    for (int i = 0; i < 2 && ms < WORK_MS; i++) {
        work_spawn(w, leader);
    }
    if (ms >= LEAVE_MS && ms < WORK_MS) {
        leave(w, leader, away);
    }
    if (away->step % LOOK_STEPS == 0) {
        look(w, leader, *away);
    }
    if (ms >= END_MS) {
        end(w, leader);
    }
}

static void step(struct world *w, void *, uint64_t arg)
{
    struct absence away = unpacked(arg);
    struct scheduler *leader = schedulers_leader(w->schedulers);
    for (uint32_t i = 0; i < w->schedulers->count; i++) {
        if (w->schedulers->each[i].core != nullptr) {
            pace(&w->schedulers->each[i]);
        }
    }
    if (leader != nullptr) {
        lead(w, leader, &away);
    }
    if (away.step * STEP_MS == BACK_MS) {
        come_back(w, away);
    }
    away.step++;
    world_after(w, STEP_MS * MS_US, step, nullptr, packed(away));
}

void forgetting_begin(struct world *w, void *data, uint64_t)
{
    operators_setting(w->operators, world_now(w) + WORK_MS / 2 * MS_US, RETENTION_SETTING, LIMIT);
    step(w, data, 0);
}
