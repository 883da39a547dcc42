#include "simulations/restarts.h"

#include "simulations/agents.h"
#include "simulations/functions.h"
#include "simulations/schedulers.h"

enum {
    PAUSE_MS = 500, /* between two restarts, on average */
    LOOK_MS = 50,
    PATIENCE_MS = 15000,
    IN_FLIGHT_MS = 200, /* for the invocations that were sent before the finish */
};

static void restart_begin(struct world *w, void *data, uint64_t arg);

static void restart_later(struct world *w)
{
    world_after(w, world_around(w, PAUSE_MS) * MS_US, restart_begin, nullptr, 0);
}

static void old_exclude(struct world *w, void *data, uint64_t asked_us)
{
    for (uint32_t n = 0; n < w->agents->count; n++) {
        for (struct instance_run *i = w->agents->each[n].instances; i != nullptr; i = i->next) {
            i->excluded = i->excluded || (i->function == data && i->began_us < asked_us);
        }
    }
}

static void finish_await(struct world *w, void *data, uint64_t asked_us)
{
    const struct function *f = data;
    const struct scheduler *leader = schedulers_leader(w->schedulers);
    const struct catalog_function *k =
        leader == nullptr ? nullptr : catalog_function_find(core_catalog(leader->core), f->name);
    if (k != nullptr && k->restart_finished_ms == k->restarted_ms) {
        world_trace(w, "the restart of %s is finished", f->name);
        world_after(w, IN_FLIGHT_MS * MS_US, old_exclude, data, asked_us);
        restart_later(w);
    } else if (world_now(w) - asked_us > PATIENCE_MS * MS_US) {
        world_fail(w, "the restart of %s does not finish", f->name);
    } else {
        world_after(w, LOOK_MS * MS_US, finish_await, data, asked_us);
    }
}

struct asked_restart {
    struct world *world;
    const struct function *function;
    uint64_t at_us;
};

static void on_committed(void *data, struct status status, const char *, uint64_t)
{
    struct asked_restart *a = data;
    if (status_is_ok(status)) {
        world_after(a->world, 0, finish_await, (void *)(uintptr_t)a->function, a->at_us);
    } else {
        restart_later(a->world);
    }
    mem_free(a);
}

static void restart_begin(struct world *w, void *, uint64_t)
{
    struct scheduler *leader = schedulers_leader(w->schedulers);
    if (w->calm) {
        return;
    }
    if (leader == nullptr) {
        restart_later(w);
        return;
    }
    world_stream_use(w, FEATURE_RESTARTS);
    const size_t n = world_below(w, FUNCTIONS_COUNT);
    const size_t told = w->bug == SIMULATION_BUG_RESTART_LOST ? (n + 1) % FUNCTIONS_COUNT : n;
    const struct asked_restart asked = {w, &functions[n], world_now(w)};
    const struct command cmd = {.type = COMMAND_FUNCTION_RESTART,
                                .by = "user/operator",
                                .command_function_restart = {functions[told].name}};
    world_stream_use(w, STREAM_WORLD);
    world_trace(w, "restart %s", functions[n].name);
    core_submit(leader->core, scheduler_time(leader), &cmd, on_committed,
                mem_must(mem_dup(&asked, sizeof asked)));
}

void restarts_plan(struct world *w)
{
    restart_later(w);
}
