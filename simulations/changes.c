#include "simulations/changes.h"

#include "simulations/ledger.h"
#include "simulations/operators.h"

#include <stdcountof.h>

enum { CHANGES = 8, POLL_MS = 250, DRAINED_MS_MAX = 20000, MIN_MAX = 3 };
enum { HOLD_MS = 40000, FAILING_MS = 20000 };

static void deploy(struct world *w, struct function_record *r)
{
    r->previous = r->version;
    r->version = ++r->newest;
    operators_deploy(w->operators, world_now(w), r->function, r->version);
    ledger_replaces(w, r, "deploy");
}

static void roll_back(struct world *w, struct function_record *r)
{
    const uint32_t version = r->previous;
    if (version == 0) {
        deploy(w, r);
        return;
    }
    r->previous = r->version;
    r->version = version;
    operators_rollback(w->operators, world_now(w), r->function, version);
    ledger_replaces(w, r, "rollback");
}

static void restart(struct world *w, struct function_record *r)
{
    r->restarted_us = world_now(w);
    operators_restart(w->operators, world_now(w), r->function);
    ledger_replaces(w, r, "restart");
}

static void scale(struct world *w, struct function_record *r)
{
    r->min = (uint32_t)world_below(w, MIN_MAX + 1);
    r->scaled_us = world_now(w);
    world_trace(w, "operator: scale %s to at least %u", r->function->name, r->min);
    operators_scale(w->operators, world_now(w), r->function, r->min);
}

static void drain_end(struct world *w, void *, uint64_t)
{
    w->ledger->draining = nullptr;
}

/* The node comes back a while after its last instance has ended. */
static void drain_await(struct world *w, void *data, uint64_t empty_ms)
{
    const struct sim_agent *a = data;
    if (w->clients->stopped) {
        return;
    }
    if (operators_busy(w->operators) || !ledger_node_is_empty(a)) {
        world_after(w, POLL_MS * MS_US, drain_await, data, empty_ms);
    } else if (empty_ms >= POLL_MS) {
        world_after(w, POLL_MS * MS_US, drain_await, data, empty_ms - POLL_MS);
    } else {
        world_trace(w, "operator: uncordon %s", a->name);
        operators_drain_ends(w->operators, world_now(w), a->name);
        operators_node(w->operators, world_now(w), "node.uncordon", a->name);
        operators_call(w->operators, world_now(w), drain_end);
    }
}

static void drain(struct world *w, struct function_record *r)
{
    struct sim_agent *a = &w->agents->each[world_below(w, w->agents->count)];
    if (w->ledger->draining != nullptr) {
        restart(w, r);
        return;
    }
    world_trace(w, "operator: drain %s", a->name);
    w->ledger->draining = a;
    w->ledger->drain_us = world_now(w);
    ledger_sample(w); /* Idle instances stop before the next sample. */
    operators_node(w->operators, world_now(w), "node.drain", a->name);
    drain_await(w, a, world_below(w, DRAINED_MS_MAX));
}

static void hold_end(struct world *w, void *, uint64_t)
{
    world_trace(w, "operator: end the hold");
    w->ledger->holds--;
    operators_setting(w->operators, world_now(w), "work.hold", "");
}

static void hold(struct world *w, struct function_record *)
{
    world_trace(w, "operator: hold");
    w->ledger->holds++;
    operators_setting(w->operators, world_now(w), "work.hold", "maintenance");
    world_after(w, HOLD_MS * MS_US, hold_end, nullptr, 0);
}

static void change(struct world *w, void *data, uint64_t random)
{
    static void (*const actions[])(struct world *, struct function_record *) = {
        deploy, deploy, roll_back, restart, scale, drain, hold};
    if (w->clients->stopped) {
        return;
    }
    /* The ledger takes the time of the request for the time of the change. */
    if (operators_busy(w->operators)) {
        world_after(w, POLL_MS * MS_US, change, data, random);
        return;
    }
    w->streams[FEATURE_CHANGES] = random;
    world_stream_use(w, FEATURE_CHANGES);
    struct function_record *r = &w->ledger->records[world_below(w, w->functions_count)];
    const size_t first = w->manifests != nullptr && r->function->tree.member ? 3 : 0;
    const size_t count = countof(actions) - !world_has(w, FEATURE_NESTED);
    actions[first + world_below(w, count - first)](w, r);
}

void changes_plan(struct world *w)
{
    for (uint32_t k = 0; k < CHANGES; k++) {
        const uint64_t after_us = world_below(w, w->shape.load_seconds * SECOND_US * 2 / 3);
        world_after(w, after_us, change, nullptr, world_random(w));
    }
}

static void failing_set(struct world *w, void *data, uint64_t failing)
{
    struct function_record *r = data;
    world_trace(w, "%s %s", r->function->name, failing != 0 ? "fails from now on" : "is fixed");
    r->failing = failing != 0;
}

void changes_plan_bad_callee(struct world *w)
{
    const uint64_t after_us = world_below(w, w->shape.load_seconds * SECOND_US * 2 / 3);
    size_t k = world_between(w, 1, w->functions_count - 1);
    k = w->functions[k].tree.called ? k : 1;
    world_after(w, after_us, failing_set, &w->ledger->records[k], true);
    world_after(w, after_us + FAILING_MS * MS_US, failing_set, &w->ledger->records[k], false);
}
