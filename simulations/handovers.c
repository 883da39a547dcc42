#include "simulations/handovers.h"

#include "scheduler/core/cluster/shutdown.h"
#include "simulations/agents.h"
#include "simulations/clients.h"

enum {
    PAUSE_MS = 600,     /* between two changes, on average */
    FAREWELL_MS = 300,  /* for the last answers of a scheduler */
    DOWN_MS_MAX = 1000, /* from an exit to the next start */
    REJOIN_MS = 2500,   /* until everybody has dialled a restarted daemon */
    EXIT_STEP_MS = 50,
};

static void change_begin(struct world *w, void *data, uint64_t arg);

static void change_after(struct world *w, uint64_t ms)
{
    world_after(w, (ms + world_around(w, PAUSE_MS)) * MS_US, change_begin, nullptr, 0);
}

void handovers_plan(struct world *w)
{
    change_after(w, REJOIN_MS);
}

/* A calm world expects every daemon to run. */
static void start_later(struct world *w, event_fn start, void *daemon)
{
    if (w->calm) {
        start(w, daemon, 0);
    } else {
        world_after(w, world_between(w, 1, DOWN_MS_MAX) * MS_US, start, daemon, 0);
    }
}

/* ---- Schedulers ---- */

static void scheduler_back(struct world *w, void *data, uint64_t)
{
    struct scheduler *s = data;
    if (s->core == nullptr) {
        scheduler_start(s);
    }
    change_after(w, REJOIN_MS);
}

static void scheduler_exit(struct world *w, void *data, uint64_t)
{
    scheduler_crash(data);
    start_later(w, scheduler_back, data);
}

static void scheduler_wait(struct world *w, void *data, uint64_t)
{
    struct scheduler *s = data;
    if (!shutdown_step(s->core, scheduler_time(s), w->bug == SIMULATION_BUG_HASTY_STOP)) {
        world_after(w, CORE_TICK_MS * MS_US, scheduler_wait, s, 0);
        return;
    }
    /* The farewell, which the daemon sends outside the core. */
    for (uint32_t i = 0; i < w->clients->count; i++) {
        w->clients->each[i].handles[s->number] = 0;
    }
    world_after(w, FAREWELL_MS * MS_US, scheduler_exit, s, 0);
}

static void on_transferred(void *data, struct status status, const char *message)
{
    struct scheduler *s = data;
    world_trace(s->world, "transfer: %s %s", status_name(status.code), message);
    change_after(s->world, 0);
}

static void on_handed_over(void *data, struct status status, const char *message)
{
    struct scheduler *s = data;
    world_trace(s->world, "transfer: %s %s", status_name(status.code), message);
    world_after(s->world, 0, scheduler_wait, s, 0);
}

/* ---- Agents ---- */

static void agent_back(struct world *w, void *data, uint64_t)
{
    struct sim_agent *a = data;
    if (a->core == nullptr) {
        agent_start(a);
    }
    change_after(w, REJOIN_MS / 2);
}

static void agent_wait(struct world *w, void *data, uint64_t)
{
    struct sim_agent *a = data;
    if (w->bug != SIMULATION_BUG_HASTY_EXIT && !agent_exits(a)) {
        world_after(w, EXIT_STEP_MS * MS_US, agent_wait, a, 0);
        return;
    }
    agent_crash(a);
    start_later(w, agent_back, a);
}

static struct sim_agent *busiest_agent(struct world *w)
{
    struct sim_agent *most = &w->agents->each[world_below(w, w->agents->count)];
    for (uint32_t i = 0; i < w->agents->count; i++) {
        struct sim_agent *a = &w->agents->each[i];
        most =
            agent_core_stats(a->core).attempts > agent_core_stats(most->core).attempts ? a : most;
    }
    return most;
}

static void change_begin(struct world *w, void *, uint64_t)
{
    struct scheduler *leader = schedulers_leader(w->schedulers);
    if (w->calm) {
        return;
    }
    if (leader == nullptr) {
        change_after(w, 0);
        return;
    }
    world_stream_use(w, FEATURE_HANDOVERS);
    const uint64_t ahead = world_between(w, 1, w->schedulers->count - 1);
    struct scheduler *other = &w->schedulers->each[(leader->number + ahead) % w->schedulers->count];
    const uint64_t kind = world_below(w, 10);
    world_stream_use(w, STREAM_WORLD);
    if (kind < 4) {
        world_trace(w, "transfer from %s to %s", leader->name, other->name);
        replica_transfer(leader->replica, other->id, on_transferred, leader);
    } else if (kind < 6) {
        world_trace(w, "%s, the leader, is told to stop", leader->name);
        replica_transfer(leader->replica, 0, on_handed_over, leader);
    } else if (kind < 7) {
        world_trace(w, "%s is told to stop", other->name);
        scheduler_wait(w, other, 0);
    } else {
        struct sim_agent *a = busiest_agent(w);
        world_trace(w, "%s is told to stop", a->name);
        agent_wait(w, a, 0);
    }
}
