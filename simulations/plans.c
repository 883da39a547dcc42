#include "simulations/plans.h"

#include "simulations/agents.h"
#include "simulations/operators.h"
#include "simulations/racers.h"

#include <stdcountof.h>

void plans_admin(struct world *w)
{
    uint64_t now = world_now(w), part = w->shape.seconds * SECOND_US / 10;
    struct operators *o = w->operators;
    const char *first = w->agents->each[world_below(w, w->agents->count / 2)].name;
    const char *second =
        w->agents->each[w->agents->count / 2 + world_below(w, w->agents->count / 2)].name;
    operators_setting(o, now + part, "tenant.u1.running", "2");
    /* With payload files, the limit refuses many spawns, some after their input was stored. */
    operators_setting(o, now + part, "tenant.default.queued",
                      world_has(w, FEATURE_PAYLOADS) ? "8" : "40");
    operators_node(o, now + 2 * part, "node.cordon", first);
    const struct function *released = &functions[world_below(w, FUNCTIONS_COUNT)];
    operators_deploy(o, now + 2 * part, released, canary_version(CANARY_HELD, 0));
    operators_deploy(o, now + 3 * part, &functions[world_below(w, FUNCTIONS_COUNT)], 2);
    operators_node(o, now + 4 * part, "node.drain", second);
    operators_deploy(o, now + 5 * part, &functions[0], 2);
    operators_node(o, now + 6 * part, "node.uncordon", first);
    operators_rollback(o, now + 7 * part, &functions[0], 1);
    operators_setting(o, now + 7 * part, "tenant.default.rate", "50");
    operators_release(o, now + 7 * part, released,
                      world_chance(w, 500) ? "release.promote" : "release.abort");
    operators_deploy(o, now + 8 * part, &functions[world_below(w, FUNCTIONS_COUNT)], 3);
    operators_deploy(o, now + 9 * part, &functions[world_below(w, FUNCTIONS_COUNT)],
                     VERSION_BROKEN);
    racers_start(w->racers);
}

/* Of functions whose callers have time for three starts and the way back. */
void plans_broken_deploys(struct world *w)
{
    static const uint32_t patient[] = {0, 1, 4, 5};
    uint64_t part = w->shape.seconds * SECOND_US / 16;
    uint64_t now = world_now(w) + 2 * part; /* Each function has served. */
    struct operators *o = w->operators;
    for (uint32_t i = 0; i < 12; i++) {
        const struct function *f = &functions[patient[world_below(w, 4)]];
        const char *node = w->agents->each[1 + world_below(w, w->agents->count - 1)].name;
        operators_deploy(o, now + i * part, f, VERSION_BROKEN);
        if (i % 3 == 0) {
            operators_node(o, now + i * part, "node.drain", node);
            operators_drain_ends(o, now + i * part, node);
            operators_node(o, now + i * part, "node.uncordon", node);
        }
        if (i % 2 == 0) {
            operators_deploy(o, now + i * part + part / 2, f, 2 + i);
        }
    }
}

void plans_members(struct world *w)
{
    uint64_t now = world_now(w), part = w->shape.seconds * SECOND_US / 10;
    struct operators *o = w->operators;
    uint32_t leaves = (uint32_t)world_below(w, w->shape.schedulers);
    for (uint32_t i = 0; i < w->shape.spares; i++) {
        operators_join(o, now + (1 + i) * part, w->shape.schedulers + i);
    }
    operators_leave(o, now + 4 * part, leaves);
    operators_join(o, now + 6 * part, leaves);
}

void plans_growth(struct world *w)
{
    static const struct {
        uint32_t part, scheduler;
        bool leaves;
    } steps[] = {
        {1, 1, false}, {2, 2, false}, {5, 0, true},  {6, 3, false},
        {7, 0, false}, {8, 1, true},  {9, 4, false},
    };
    uint64_t now = world_now(w), part = w->shape.seconds * SECOND_US / 12;
    for (size_t i = 0; i < countof(steps); i++) {
        void (*step)(struct operators *, uint64_t, uint32_t) =
            steps[i].leaves ? operators_leave : operators_join;
        step(w->operators, now + steps[i].part * part, steps[i].scheduler);
    }
}
