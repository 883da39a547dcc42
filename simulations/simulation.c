/* The course of a run, whatever its features are.
 *
 *     start -> deploy -> load and faults -> heal -> converged -> final calls -> quiet -> the
 *     leader's view is compared -> end */
#include "simulations/simulation.h"

#include "scheduler/core/releases/release_rule.h"
#include "simulations/agents.h"
#include "simulations/backups.h"
#include "simulations/canaries.h"
#include "simulations/checks.h"
#include "simulations/contention.h"
#include "simulations/faults.h"
#include "simulations/forgetting.h"
#include "simulations/instances.h"
#include "simulations/invariants.h"
#include "simulations/operators.h"
#include "simulations/pools.h"
#include "simulations/population.h"
#include "simulations/raft/lost_disks.h"
#include "simulations/raft/raft_chaos.h"
#include "simulations/reads.h"
#include "simulations/residents.h"
#include "simulations/restored.h"
#include "simulations/services.h"
#include "simulations/spawners.h"
#include "simulations/why.h"
#include "simulations/world.h"
#include "simulations/writers.h"

#include <inttypes.h>
#include <stdcountof.h>
#include <string.h>

enum {
    CONVERGE_MS = 90000, /* a function that did not start backs off for up to 30 s */
    POLL_MS = 200,
    /* For both steps of a release whose traffic has ended while it was in doubt. */
    RELEASE_MS = (RELEASE_DOUBT_MAX_S + RELEASE_LAST_DOUBT_MAX_S) * 1000,
    FINAL_EACH = 3,
    QUIET_MS = 45000, /* longer than any idle time, and than a drain waits for room */
};

#define RAFT_FAULTS "cpdsztmfnvqk"

/* ---- The end, step by step ---- */

static void finish_wait(struct world *w, void *, uint64_t since_us)
{
    char why[SIMULATION_FAILURE_BYTES_MAX / 2];
    bool busy = spawners_outstanding(w->spawners) > 0 || !checks_level(w->checks, why, sizeof why);
    if (busy && world_now(w) < since_us + CONVERGE_MS * MS_US) {
        world_after(w, POLL_MS * MS_US, finish_wait, nullptr, since_us);
        return;
    }
    checks_final(w->checks);
    reads_final(w->reads);
    w->done = true;
}

static void finish(struct world *w, void *, uint64_t)
{
    spawners_verify(w->spawners);
    finish_wait(w, nullptr, world_now(w));
}

static void inspect(struct world *w, void *, uint64_t)
{
    operators_inspect(w->operators, world_now(w), finish);
}

static void quiet_ends(struct world *w, void *data, uint64_t arg)
{
    if (world_has(w, FEATURE_FLEET)) {
        residents_end(w, inspect);
    } else {
        inspect(w, data, arg);
    }
}

static void wait_final(struct world *w, void *, uint64_t since_us)
{
    bool busy = w->clients->outstanding + spawners_outstanding(w->spawners) > 0 ||
                checks_queued(w->checks) > 0;
    if (busy && world_now(w) < since_us + CONVERGE_MS * MS_US) {
        world_after(w, POLL_MS * MS_US, wait_final, nullptr, since_us);
        return;
    }
    world_trace(w, "final work is done");
    world_after(w, QUIET_MS * MS_US, quiet_ends, nullptr, 0);
}

static void wait_converged(struct world *w, void *, uint64_t since_us)
{
    char why[SIMULATION_FAILURE_BYTES_MAX / 2];
    if (w->ledger != nullptr && instances_hang(w)) { /* Their timeouts can outlast the load. */
        world_after(w, POLL_MS * MS_US, wait_converged, nullptr, world_now(w));
        return;
    }
    if (checks_converged(w->checks, why, sizeof why) && services_rest(w, why, sizeof why) &&
        writers_rest(w, why, sizeof why)) {
        world_trace(w, "converged");
        clients_final(w->clients, FINAL_EACH);
        spawners_final(w->spawners, FINAL_EACH);
        wait_final(w, nullptr, world_now(w));
        return;
    }
    if (world_now(w) > since_us + CONVERGE_MS * MS_US) {
        world_fail(w, "did not converge: %s", why);
        return;
    }
    world_after(w, POLL_MS * MS_US, wait_converged, nullptr, since_us);
}

/* The load goes on until no bad canary is left, which might be promoted without it. */
static void wait_released(struct world *w, void *, uint64_t since_us)
{
    const bool releases = world_has(w, FEATURE_CANARIES);
    const bool judges = releases && (operators_busy(w->operators) || canaries_open(w, true));
    if (!judges && !w->clients->stopped) {
        w->clients->stopped = true;
        spawners_stop(w->spawners);
        if (w->contention != nullptr) {
            contention_end(w);
        }
        if (w->ledger != nullptr) {
            services_end(w);
        }
    }
    if (!judges && !(releases && canaries_open(w, false))) {
        wait_converged(w, nullptr, world_now(w));
    } else if (world_now(w) >
               since_us + (judges ? CONVERGE_MS : CONVERGE_MS + RELEASE_MS) * MS_US) {
        world_fail(w, "a canary release does not end");
    } else {
        world_after(w, POLL_MS * MS_US, wait_released, nullptr, since_us);
    }
}

static void heal(struct world *w, void *, uint64_t)
{
    world_trace(w, "heal");
    w->calm = true;
    faults_heal(w);
    if (world_has_faults(w)) {
        world_disturb(w);
    }
    if (w->pools != nullptr) {
        pools_heal(w, wait_released);
        return;
    }
    const uint64_t end_us = world_now(w) + (w->shape.load_seconds - w->shape.seconds) * SECOND_US;
    world_at(w, end_us, wait_released, nullptr, end_us);
}

/* All functions are deployed: load and faults begin. */
static void begin(struct world *w, void *, uint64_t)
{
    world_trace(w, "begin");
    w->loaded = true;
    clients_start(w->clients);
    spawners_start(w->spawners);
    feature_plan(w);
    operators_merge(w->operators);
    world_after(w, w->shape.seconds * SECOND_US, heal, nullptr, 0);
}

/* ---- The world ---- */

static void world_open(struct world *w, const struct simulation_options *options)
{
    w->features = simulation_features(options);
    w->shape = feature_shape(w->features);
    w->all_must_succeed = feature_all_must_succeed(w->features);
    w->trace = options->trace;
    w->bug = options->bug;
    population_open(w, options->seed * UINT64_C(0x9e3779b97f4a7c15) + 1);
    population_start(w);
    operators_start(w->operators);
    invariants_start(w);
    w->why = why_new(w);
    if (w->services != nullptr) {
        services_deploy(w);
    } else if (w->pools != nullptr) {
        pools_deploy(w);
    } else if (w->contention != nullptr) {
        contention_deploy(w);
    }
    for (size_t f = 0; f < FUNCTIONS_COUNT && w->ledger == nullptr; f++) {
        operators_deploy(w->operators, world_now(w), &functions[f], 1);
    }
    if (world_has(w, FEATURE_FLEET)) {
        residents_deploy(w, begin);
    } else if (world_has(w, FEATURE_RETENTION)) {
        operators_call(w->operators, world_now(w), forgetting_begin);
    } else {
        operators_call(w->operators, world_now(w), begin);
    }
}

/* Bare replicas, without cores: see raft_chaos.h. */
static struct status run_raft(const struct simulation_options *options,
                              struct simulation_result *out)
{
    const struct raft_chaos_options chaos = {
        .seed = options->seed, .faults = raft_chaos_faults(RAFT_FAULTS), .trace = options->trace};
    struct raft_chaos_result r = {.why = ""};
    *out = (struct simulation_result){.failure = ""};
    if (raft_chaos_run(&chaos, &r) != 0) {
        (void)snprintf(out->failure, sizeof out->failure, "%s: %s",
                       raft_chaos_verdict_name(r.verdict), r.why);
    }
    out->virtual_ms = r.virtual_ms;
    out->commands = r.acknowledged;
    out->leaders = r.terms;
    return status_of(out->failure[0] == '\0' ? STATUS_OK : STATUS_FAILED);
}

/* Bare replicas, of which a majority restarts with empty disks: see lost_disks.h. */
static struct status run_disks(const struct simulation_options *options,
                               struct simulation_result *out)
{
    struct lost_disks_result r;
    lost_disks_run(&(struct lost_disks_options){.seed = options->seed, .trace = options->trace},
                   &r);
    *out = (struct simulation_result){
        .virtual_ms = r.virtual_ms, .commands = r.commands, .leaders = r.leaders};
    (void)snprintf(out->failure, sizeof out->failure, "%s", r.failure);
    return status_of(out->failure[0] == '\0' ? STATUS_OK : STATUS_FAILED);
}

/* The scenarios that have a world of their own, and no features. */
static const struct other_world {
    const char *name, *text;
    struct status (*run)(const struct simulation_options *options, struct simulation_result *out);
} other_worlds[] = {
    {"raft", "bare replicas under chaos; takes no bugs", run_raft},
    {"disks", "a majority restarts with empty disks; takes no bugs", run_disks},
};

enum { OTHER_WORLDS = countof(other_worlds) };

static const struct other_world *other_world_find(const char *scenario)
{
    for (size_t i = 0; i < OTHER_WORLDS && scenario != nullptr; i++) {
        if (strcmp(other_worlds[i].name, scenario) == 0) {
            return &other_worlds[i];
        }
    }
    return nullptr;
}

bool simulation_has_features(const char *scenario)
{
    uint64_t features;
    return scenario == nullptr || strcmp(scenario, "mix") == 0 ||
           feature_preset(scenario, &features);
}

bool simulation_known(const char *scenario)
{
    return simulation_has_features(scenario) || other_world_find(scenario) != nullptr;
}

uint64_t simulation_features(const struct simulation_options *options)
{
    uint64_t wished;
    if (options->scenario == nullptr || !feature_preset(options->scenario, &wished)) {
        wished = feature_draw(options->seed);
    }
    return feature_resolve(wished, options->with, options->without);
}

struct status simulation_run(const struct simulation_options *options,
                             struct simulation_result *out)
{
    if (!simulation_has_features(options->scenario)) {
        const struct other_world *other = other_world_find(options->scenario);
        return other == nullptr ? status_of(STATUS_NOT_FOUND) : other->run(options, out);
    }
    TRY(feature_check(options->with, nullptr));
    struct world w = {};
    world_open(&w, options);
    uint64_t start_us = world_now(&w);
    world_run(&w);
    uint64_t end_us = world_now(&w);
    if (w.failure[0] == '\0' && backups_saved(w.backups) != nullptr) {
        restored_run(&w, backups_saved(w.backups));
    }
    *out = (struct simulation_result){.hash = w.hash,
                                      .events = w.events,
                                      .virtual_ms = (end_us - start_us) / MS_US,
                                      .calls = w.clients->calls_count,
                                      .calls_ok = w.clients->ok,
                                      .spawned = spawners_spawned(w.spawners),
                                      .done = spawners_done(w.spawners),
                                      .commands = checks_commands(w.checks),
                                      .leaders = checks_leaders(w.checks),
                                      .deadlocks = w.deadlocks,
                                      .tight_deadlocks = w.tight_deadlocks};
    memcpy(out->failure, w.failure, sizeof out->failure);
    population_close(&w);
    return status_of(out->failure[0] == '\0' ? STATUS_OK : STATUS_FAILED);
}

bool simulation_deadlocks_exceed(const struct simulation_options *options, uint64_t seeds,
                                 uint64_t tight_seeds)
{
    return options->with == (FEATURE_BIT(NESTED) | FEATURE_BIT(QUOTAS)) &&
           options->without == feature_faults() && seeds >= SIMULATION_TIGHT_SEEDS_MIN &&
           100 * tight_seeds > SIMULATION_TIGHT_PERCENT_MAX * seeds;
}

/* ---- Names ---- */

#define BUG_ROW(upper, name, text) {name, text},
static const struct {
    const char *name, *text;
} bugs[SIMULATION_BUG_COUNT_] = {SIMULATION_BUGS(BUG_ROW)};
#undef BUG_ROW

struct status simulation_bug_parse(const char *name, enum simulation_bug *out, struct errmsg *msg)
{
    for (int i = 0; i < SIMULATION_BUG_COUNT_; i++) {
        if (strcmp(bugs[i].name, name) == 0) {
            *out = (enum simulation_bug)i;
            return status_ok();
        }
    }
    return status_fail(msg, STATUS_NOT_FOUND, "no bug is named %.40s", name);
}

void simulation_list(FILE *to)
{
    feature_list(to);
    (void)fprintf(to, "  %-18s %s\n", "mix", "each seed draws its features; the default");
    for (size_t i = 0; i < OTHER_WORLDS; i++) {
        (void)fprintf(to, "  %-18s %s\n", other_worlds[i].name, other_worlds[i].text);
    }
    invariants_list(to);
    (void)fprintf(to, "bugs:\n");
    for (int i = 0; i < SIMULATION_BUG_COUNT_; i++) {
        (void)fprintf(to, "  %-18s %s\n", bugs[i].name, bugs[i].text);
    }
}
