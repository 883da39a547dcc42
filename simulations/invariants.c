#include "simulations/invariants.h"

#include "simulations/instances.h"
#include "simulations/ledger.h"
#include "simulations/server_checks.h"
#include "simulations/tree_checks.h"

#include <stdarg.h>

static const struct {
    const char *name;
    const char *text;
} rows[INVARIANT_COUNT_] = {
    [INVARIANT_CAUSES] = {"causes", "every failed invocation has a cause"},
    [INVARIANT_MINIMUM] = {"minimum", "scaling.min keeps an instance that takes work"},
    [INVARIANT_ROLLOUTS] = {"rollouts", "deploys, rollbacks and restarts end under load"},
    [INVARIANT_DRAINS] = {"drains", "drains end under load"},
    [INVARIANT_PREEMPTIONS] = {"preemptions", "a higher priority gets capacity in time"},
    [INVARIANT_BALANCE] = {"balance", "the instances of scaling.min share the calls"},
    [INVARIANT_TREES] = {"trees", "callers leave places, and a child gets capacity or an error"},
    [INVARIANT_RELEASES] = {"releases", "the functions of a manifest are released as a whole"},
    [INVARIANT_POOLS] = {"pools", "a pool adds the machines that work needs, and wastes none"},
    [INVARIANT_FAIRNESS] = {"fairness", "a full cluster is shared by priorities and weights"},
    [INVARIANT_WHY] = {"why", "skep why gives every waiter a true cause, and true times"},
    [INVARIANT_GPUS] = {"gpus", "an instance on a failed GPU gets no work, and stops"},
};

enum { OVERDUE_MS = 5000 }; /* beyond its longest run, after which a handler counts as hanging */

void invariants_violate(struct world *w, enum invariant which, const char *format, ...)
{
    char text[SIMULATION_FAILURE_BYTES_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    world_fail(w, "%s: %s", rows[which].name, text);
}

uint64_t invariants_healthy_us(const struct world *w)
{
    if (world_has_faults(w) && !w->calm) {
        return NEVER_US;
    }
    return w->disturbed_us == 0 ? 0 : w->disturbed_us + SETTLE_MS * MS_US;
}

bool invariants_apply(const struct world *w, uint64_t since_us)
{
    return w->services != nullptr && !w->clients->stopped && since_us >= invariants_healthy_us(w);
}

/* ---- Sampling ---- */

/* A fault can leave a handler hanging until its timeout. The fault lasts for that long. */
static bool fault_lingers(const struct world *w)
{
    for (uint32_t n = 0; n < w->agents->count; n++) {
        for (const struct instance_run *i = w->agents->each[n].instances; i != nullptr;
             i = i->next) {
            const struct run *oldest = i->runs;
            if (oldest != nullptr && oldest->began_us < w->disturbed_us &&
                world_ms_since(w, oldest->began_us) > function_work_ms(i->function) + OVERDUE_MS) {
                return true;
            }
        }
    }
    return false;
}

static void sample(struct world *w, void *data, uint64_t arg)
{
    if (w->clients->stopped) {
        return;
    }
    world_after(w, SAMPLE_MS * MS_US, sample, data, arg);
    ledger_sample(w);
    if (fault_lingers(w)) {
        world_disturb(w);
    }
    const bool applies = w->loaded && invariants_apply(w, world_now(w));
    server_checks_sample(w, applies);
    tree_checks_sample(w, applies);
}

/* ---- Life and names ---- */

void invariants_start(struct world *w)
{
    if (w->services != nullptr) {
        w->server_checks = server_checks_new();
        w->tree_checks = tree_checks_new();
        world_after(w, SAMPLE_MS * MS_US, sample, nullptr, 0);
    }
}

void invariants_list(FILE *to)
{
    (void)fprintf(to, "invariants:\n");
    for (size_t k = 0; k < INVARIANT_COUNT_; k++) {
        (void)fprintf(to, "  %-18s %s\n", rows[k].name, rows[k].text);
    }
}
