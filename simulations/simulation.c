/* The scenarios: who there is, what goes wrong, and how the end is reached.
 *
 *     start -> deploy -> load and faults -> heal -> converged -> final calls -> quiet -> the
 *     leader's view is compared -> end */
#include "simulations/simulation.h"

#include "simulations/agents.h"
#include "simulations/backups.h"
#include "simulations/canaries.h"
#include "simulations/checks.h"
#include "simulations/contention.h"
#include "simulations/faults.h"
#include "simulations/forgetting.h"
#include "simulations/handovers.h"
#include "simulations/keepers.h"
#include "simulations/lost_disks.h"
#include "simulations/operators.h"
#include "simulations/pool_scenario.h"
#include "simulations/population.h"
#include "simulations/racers.h"
#include "simulations/raft_chaos.h"
#include "simulations/reads.h"
#include "simulations/replacements.h"
#include "simulations/residents.h"
#include "simulations/restarts.h"
#include "simulations/restored.h"
#include "simulations/spawners.h"
#include "simulations/streamers.h"
#include "simulations/versions.h"
#include "simulations/world.h"

#include <inttypes.h>
#include <string.h>

enum {
    CONVERGE_MS = 90000, /* a function that did not start backs off for up to 30 s */
    POLL_MS = 200,
    RELEASE_MS = 240000, /* for both steps of a release without traffic */
    FINAL_EACH = 3,
    QUIET_MS = 45000, /* longer than any idle time, and than a drain waits for room */
};

static const struct scenario scenarios[] = {
    {.name = "spine",
     .text =
         "3 schedulers, 20 agents; loss, resets, a partition, a leader's crash, agents' crashes, "
         "lost nodes, operators at work",
     .schedulers = 3,
     .agents = 20,
     .clients = 6,
     .seconds = 30,
     .think_ms = 15,
     .raft_lost = 20,
     .reset_ms = 700,
     .partitions = 1,
     .agent_crashes = 3,
     .node_losses = 1,
     .slow_disks = 1,
     .spawners = 1,
     .spawn_ms = 200,
     .leader_crash = true,
     .operators = true,
     .wild_instances = true},
    {.name = "quiet",
     .text = "nothing fails: every call is answered OK and every spawn is done",
     .schedulers = 3,
     .agents = 10,
     .clients = 3,
     .seconds = 10,
     .think_ms = 100,
     .spawners = 3,
     .spawn_ms = 30},
    {.name = "storm",
     .text = "5 schedulers; everything that can fail does so again and again",
     .schedulers = 5,
     .agents = 24,
     .clients = 6,
     .seconds = 40,
     .think_ms = 20,
     .raft_lost = 60,
     .raft_doubled = 20,
     .raft_late = 10,
     .reset_ms = 250,
     .partitions = 7,
     .scheduler_crashes = 8,
     .scheduler_pauses = 2,
     .disk_failures = 2,
     .transfers = 2,
     .agent_crashes = 12,
     .node_losses = 5,
     .agent_pauses = 4,
     .slow_agents = 2,
     .lying_agents = 1,
     .slow_disks = 3,
     .spawners = 2,
     .spawn_ms = 150,
     .leader_crash = true,
     .operators = true,
     .wild_instances = true},
    {.name = "durable",
     .text = "3 schedulers, 8 agents; spawns, cancels, redrives; crashes, partitions, pauses, "
             "failing disks, lying agents",
     .schedulers = 3,
     .agents = 8,
     .clients = 1,
     .seconds = 20,
     .think_ms = 200,
     .raft_lost = 30,
     .raft_doubled = 10,
     .raft_late = 5,
     .reset_ms = 600,
     .partitions = 3,
     .scheduler_crashes = 3,
     .scheduler_pauses = 1,
     .disk_failures = 1,
     .transfers = 1,
     .agent_crashes = 4,
     .node_losses = 2,
     .agent_pauses = 2,
     .slow_agents = 1,
     .lying_agents = 1,
     .slow_disks = 1,
     .spawners = 4,
     .spawn_ms = 100,
     .leader_crash = true,
     .operators = true,
     .wild_instances = true},
    {.name = "clocks",
     .text = "as durable, and the schedulers' wall clocks jump by up to two minutes",
     .schedulers = 3,
     .agents = 8,
     .clients = 1,
     .seconds = 20,
     .think_ms = 200,
     .raft_lost = 20,
     .reset_ms = 1000,
     .partitions = 1,
     .scheduler_crashes = 2,
     .clock_jumps = 6,
     .transfers = 2,
     .agent_crashes = 2,
     .agent_pauses = 1,
     .spawners = 3,
     .spawn_ms = 100,
     .leader_crash = true,
     .operators = true,
     .wild_instances = true},
    {.name = "members",
     .text = "3 schedulers and 2 spares: members join, leave and come back under load",
     .schedulers = 3,
     .spares = 2,
     .agents = 6,
     .clients = 1,
     .seconds = 24,
     .think_ms = 200,
     .raft_lost = 10,
     .reset_ms = 2000,
     .partitions = 1,
     .scheduler_crashes = 1,
     .agent_crashes = 1,
     .slow_disks = 1,
     .spawners = 2,
     .spawn_ms = 80,
     .wild_instances = true},
    {.name = "upgrade",
     .text = "3 schedulers of version 1 are replaced one by one, one goes back; then the version "
             "rises, and one comes back as it was",
     .schedulers = 3,
     .agents = 6,
     .clients = 1,
     .seconds = 24,
     .think_ms = 200,
     .raft_lost = 20,
     .reset_ms = 1500,
     .partitions = 2,
     .scheduler_crashes = 2,
     .scheduler_pauses = 1,
     .transfers = 2,
     .agent_crashes = 1,
     .slow_disks = 1,
     .spawners = 2,
     .spawn_ms = 80,
     .leader_crash = true,
     .upgrade = true,
     .wild_instances = true},
    {.name = "power",
     .text = "one scheduler founds, others join and replace it; all lose their power at once, "
             "again and again; a backup is restored into a new cluster",
     .schedulers = 1,
     .spares = 4,
     .agents = 6,
     .clients = 1,
     .seconds = 36,
     .think_ms = 200,
     .raft_lost = 10,
     .reset_ms = 3000,
     .scheduler_crashes = 1,
     .slow_disks = 1,
     .spawners = 2,
     .spawn_ms = 80,
     .payloads = true,
     .backup = true,
     .power_failures = 4,
     .wild_instances = true},
    {.name = "payloads",
     .text = "payload stores fill up, lose files and have damaged ones; a backup is restored into "
             "a new cluster",
     .schedulers = 3,
     .agents = 8,
     .clients = 1,
     .seconds = 30,
     .think_ms = 200,
     .raft_lost = 10,
     .scheduler_crashes = 3,
     .slow_disks = 1,
     .spawners = 3,
     .spawn_ms = 80,
     .payloads = true,
     .backup = true,
     .full_stores = 3,
     .harmed_stores = 3,
     .wild_instances = true},
    {.name = "backup",
     .text = "a backup is made while much is spawned and ends, and is restored into a new cluster",
     .schedulers = 3,
     .agents = 8,
     .clients = 1,
     .seconds = 20,
     .think_ms = 200,
     .raft_lost = 20,
     .reset_ms = 2000,
     .partitions = 1,
     .scheduler_crashes = 1,
     .transfers = 1,
     .agent_crashes = 2,
     .slow_disks = 2,
     .spawners = 4,
     .spawn_ms = 60,
     .payloads = true,
     .backup = true,
     .operators = true,
     .wild_instances = true},
    {.name = "releases",
     .text =
         "revisions that never start are deployed, and one node after another is drained: every "
         "call is answered OK all the same",
     .schedulers = 3,
     .agents = 8,
     .clients = 3,
     .seconds = 40,
     .think_ms = 60,
     .spawners = 2,
     .spawn_ms = 60,
     .releases = true},
    {.name = "access",
     .text = "people grant, end, suspend and declare emergencies at random, while leaders change",
     .schedulers = 3,
     .agents = 6,
     .clients = 1,
     .seconds = 15,
     .think_ms = 200,
     .spawners = 1,
     .spawn_ms = 200,
     .raft_lost = 20,
     .reset_ms = 1000,
     .partitions = 2,
     .scheduler_crashes = 3,
     .transfers = 1,
     .slow_disks = 1,
     .leader_crash = true,
     .wild_instances = true,
     .keepers = true},
    {.name = "audit",
     .text = "mode enforce; users read each other's outcomes while schedulers crash, pause and are "
             "cut off",
     .schedulers = 3,
     .agents = 4,
     .clients = 1,
     .seconds = 16,
     .think_ms = 200,
     .raft_lost = 30,
     .raft_late = 5,
     .reset_ms = 800,
     .partitions = 2,
     .scheduler_crashes = 4,
     .scheduler_pauses = 1,
     .disk_failures = 1,
     .transfers = 2,
     .slow_disks = 1,
     .spawners = 4,
     .spawn_ms = 80,
     .leader_crash = true,
     .wild_instances = true,
     .audit = true},
    {.name = "fleet",
     .text = "160 unequal nodes with labels and GPUs, functions with constraints and some that fit "
             "nowhere; leaders change, nodes are lost",
     .schedulers = 3,
     .agents = 160,
     .clients = 2,
     .seconds = 20,
     .think_ms = 40,
     .raft_lost = 10,
     .reset_ms = 300,
     .partitions = 2,
     .scheduler_crashes = 1,
     .transfers = 1,
     .agent_crashes = 15,
     .node_losses = 15,
     .agent_pauses = 5,
     .spawners = 1,
     .spawn_ms = 100,
     .leader_crash = true,
     .wild_instances = true,
     .residents = true},
};

#define RAFT_FAULTS "cpdsztmfnvqk"

enum { SCENARIOS = sizeof scenarios / sizeof scenarios[0] };
/* The last one takes as long as many others: mix leaves it out. */
enum { SCENARIOS_MIXED = SCENARIOS - 1 };

/* ---- The operators' plan ---- */

/* What operators do meanwhile: nodes out and in again, new revisions, back to old ones; one node
 * stays drained. */
static void operators_plan(struct world *w)
{
    uint64_t now = world_now(w), part = w->scenario->seconds * SECOND_US / 10;
    struct operators *o = w->operators;
    const char *first = w->agents->each[world_below(w, w->agents->count / 2)].name;
    const char *second =
        w->agents->each[w->agents->count / 2 + world_below(w, w->agents->count / 2)].name;
    operators_setting(o, now + part, "tenant.u1.running", "2");
    /* With payload files, the limit refuses many spawns, some after their input was stored. */
    operators_setting(o, now + part, "tenant.default.queued", w->scenario->payloads ? "8" : "40");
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
}

/* Of functions whose callers have time for three starts and the way back. */
static void releases_plan(struct world *w)
{
    static const uint32_t patient[] = {0, 1, 4, 5};
    uint64_t part = w->scenario->seconds * SECOND_US / 16;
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

/* Members come and go, one at a time: the spares join, one founder leaves and comes back. */
static void members_plan(struct world *w)
{
    uint64_t now = world_now(w), part = w->scenario->seconds * SECOND_US / 10;
    struct operators *o = w->operators;
    uint32_t leaves = (uint32_t)world_below(w, w->scenario->schedulers);
    for (uint32_t i = 0; i < w->scenario->spares; i++) {
        operators_join(o, now + (1 + i) * part, w->scenario->schedulers + i);
    }
    operators_leave(o, now + 4 * part, leaves);
    operators_join(o, now + 6 * part, leaves);
}

/* One scheduler has founded the cluster; others join it and take its place. */
static void growth_plan(struct world *w)
{
    static const struct {
        uint32_t part, scheduler;
        bool leaves;
    } steps[] = {
        {1, 1, false}, {2, 2, false}, {5, 0, true},  {6, 3, false},
        {7, 0, false}, {8, 1, true},  {9, 4, false},
    };
    uint64_t now = world_now(w), part = w->scenario->seconds * SECOND_US / 12;
    for (size_t i = 0; i < sizeof steps / sizeof steps[0]; i++) {
        void (*step)(struct operators *, uint64_t, uint32_t) =
            steps[i].leaves ? operators_leave : operators_join;
        step(w->operators, now + steps[i].part * part, steps[i].scheduler);
    }
}

/* ---- The end, step by step ---- */

static void finish_wait(struct world *w, void *data, uint64_t since_us)
{
    (void)data;
    char why[SIMULATION_FAILURE_BYTES_MAX / 2];
    bool busy = spawners_outstanding(w->spawners) > 0 || !checks_level(w->checks, why, sizeof why);
    if (busy && world_now(w) < since_us + CONVERGE_MS * MS_US) {
        world_after(w, POLL_MS * MS_US, finish_wait, NULL, since_us);
        return;
    }
    checks_final(w->checks);
    reads_final(w->reads);
    w->done = true;
}

static void finish(struct world *w, void *data, uint64_t arg)
{
    (void)data;
    (void)arg;
    spawners_verify(w->spawners);
    finish_wait(w, NULL, world_now(w));
}

static void inspect(struct world *w, void *data, uint64_t arg)
{
    (void)data;
    (void)arg;
    operators_inspect(w->operators, world_now(w), finish);
}

static void quiet_ends(struct world *w, void *data, uint64_t arg)
{
    if (w->scenario->residents) {
        residents_end(w, inspect);
    } else {
        inspect(w, data, arg);
    }
}

static void wait_final(struct world *w, void *data, uint64_t since_us)
{
    (void)data;
    bool busy = w->clients->outstanding + spawners_outstanding(w->spawners) > 0 ||
                checks_queued(w->checks) > 0;
    if (busy && world_now(w) < since_us + CONVERGE_MS * MS_US) {
        world_after(w, POLL_MS * MS_US, wait_final, NULL, since_us);
        return;
    }
    world_trace(w, "final work is done");
    world_after(w, QUIET_MS * MS_US, quiet_ends, NULL, 0);
}

static void wait_converged(struct world *w, void *data, uint64_t since_us)
{
    (void)data;
    char why[SIMULATION_FAILURE_BYTES_MAX / 2];
    if (checks_converged(w->checks, why, sizeof why)) {
        world_trace(w, "converged");
        clients_final(w->clients, FINAL_EACH);
        spawners_final(w->spawners, FINAL_EACH);
        wait_final(w, NULL, world_now(w));
        return;
    }
    if (world_now(w) > since_us + CONVERGE_MS * MS_US) {
        world_fail(w, "did not converge: %s", why);
        return;
    }
    world_after(w, POLL_MS * MS_US, wait_converged, NULL, since_us);
}

/* The load goes on until no bad canary is left, which might be promoted without it. */
static void wait_released(struct world *w, void *data, uint64_t since_us)
{
    (void)data;
    const bool releases = w->scenario == &canaries_scenario;
    const bool judges = releases && (operators_busy(w->operators) || canaries_open(w, true));
    if (!judges && !w->clients->stopped) {
        w->clients->stopped = true;
        spawners_stop(w->spawners);
    }
    if (!judges && !(releases && canaries_open(w, false))) {
        wait_converged(w, NULL, world_now(w));
    } else if (world_now(w) >
               since_us + (judges ? CONVERGE_MS : CONVERGE_MS + RELEASE_MS) * MS_US) {
        world_fail(w, "a canary release does not end");
    } else {
        world_after(w, POLL_MS * MS_US, wait_released, NULL, since_us);
    }
}

static void heal(struct world *w, void *data, uint64_t arg)
{
    (void)data;
    (void)arg;
    world_trace(w, "heal");
    w->calm = true;
    faults_heal(w);
    wait_released(w, NULL, world_now(w));
}

/* All functions are deployed: load and faults begin. */
static void begin(struct world *w, void *data, uint64_t arg)
{
    (void)data;
    (void)arg;
    world_trace(w, "begin");
    clients_start(w->clients);
    spawners_start(w->spawners);
    faults_plan(w);
    if (w->scenario->operators) {
        operators_plan(w);
        racers_start(w->racers);
    }
    if (w->keepers != NULL) {
        keepers_start(w->keepers);
    }
    if (w->scenario == &handovers_scenario) {
        handovers_plan(w);
    }
    if (w->scenario == &restarts_scenario) {
        restarts_plan(w);
    }
    if (w->scenario == &canaries_scenario) {
        canaries_plan(w);
    }
    if (w->scenario->releases) {
        releases_plan(w);
    }
    if (w->scenario == &replacements_scenario) {
        replacements_plan(w);
    } else if (w->scenario->schedulers == 1) {
        growth_plan(w);
    } else if (w->scenario->spares > 0) {
        members_plan(w);
    }
    if (w->scenario->backup) {
        backups_plan(w->backups);
    }
    if (w->scenario->upgrade) {
        versions_plan(w);
    }
    world_after(w, w->scenario->seconds * SECOND_US, heal, NULL, 0);
}

/* ---- The world ---- */

static void world_open(struct world *w, const struct simulation_options *options)
{
    w->trace = options->trace;
    w->bug = options->bug;
    population_open(w, options->seed * UINT64_C(0x9e3779b97f4a7c15) + 1);
    population_start(w);
    operators_start(w->operators);
    for (size_t f = 0; f < FUNCTIONS_COUNT; f++) {
        operators_deploy(w->operators, world_now(w), &functions[f], 1);
    }
    if (w->scenario->residents) {
        residents_deploy(w, begin);
    } else if (w->scenario == &forgetting_scenario) {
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

static const struct scenario *find_scenario(const char *name, uint64_t seed)
{
    for (size_t i = 0; i < SCENARIOS; i++) {
        if (strcmp(scenarios[i].name, name) == 0) {
            return &scenarios[i];
        }
    }
    if (strcmp(name, forgetting_scenario.name) == 0) {
        return &forgetting_scenario;
    }
    if (strcmp(name, handovers_scenario.name) == 0) {
        return &handovers_scenario;
    }
    if (strcmp(name, restarts_scenario.name) == 0) {
        return &restarts_scenario;
    }
    if (strcmp(name, replacements_scenario.name) == 0) {
        return &replacements_scenario;
    }
    if (strcmp(name, canaries_scenario.name) == 0) {
        return &canaries_scenario;
    }
    if (strcmp(name, streamers_scenario.name) == 0) {
        return &streamers_scenario;
    }
    return strcmp(name, "mix") == 0 ? &scenarios[seed % SCENARIOS_MIXED] : NULL;
}

bool simulation_known(const char *scenario)
{
    return strcmp(scenario, "raft") == 0 || strcmp(scenario, "disks") == 0 ||
           strcmp(scenario, "contention") == 0 || strcmp(scenario, "pools") == 0 ||
           find_scenario(scenario, 0) != NULL;
}

struct status simulation_run(const struct simulation_options *options,
                             struct simulation_result *out)
{
    const char *name = options->scenario == NULL ? "spine" : options->scenario;
    if (strcmp(name, "raft") == 0) {
        return run_raft(options, out);
    }
    if (strcmp(name, "disks") == 0) {
        return run_disks(options, out);
    }
    if (strcmp(name, "contention") == 0) {
        return contention_run(options, out);
    }
    if (strcmp(name, "pools") == 0) {
        return pool_scenario_run(options, out);
    }
    struct world w = {.scenario = find_scenario(name, options->seed)};
    if (w.scenario == NULL) {
        return status_of(STATUS_NOT_FOUND);
    }
    world_open(&w, options);
    uint64_t start_us = world_now(&w);
    world_run(&w);
    uint64_t end_us = world_now(&w);
    if (w.failure[0] == '\0' && backups_saved(w.backups) != NULL) {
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
                                      .leaders = checks_leaders(w.checks)};
    memcpy(out->failure, w.failure, sizeof out->failure);
    population_close(&w);
    return status_of(out->failure[0] == '\0' ? STATUS_OK : STATUS_FAILED);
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
    (void)fprintf(to, "scenarios:\n");
    for (size_t i = 0; i < SCENARIOS; i++) {
        (void)fprintf(to, "  %-15s %s\n", scenarios[i].name, scenarios[i].text);
    }
    (void)fprintf(to, "  %-15s %s\n", "mix", "each seed runs another one of these, but for fleet");
    (void)fprintf(to, "  %-15s %s\n", forgetting_scenario.name, forgetting_scenario.text);
    (void)fprintf(to, "  %-15s %s\n", handovers_scenario.name, handovers_scenario.text);
    (void)fprintf(to, "  %-15s %s\n", restarts_scenario.name, restarts_scenario.text);
    (void)fprintf(to, "  %-15s %s\n", replacements_scenario.name, replacements_scenario.text);
    (void)fprintf(to, "  %-15s %s\n", streamers_scenario.name, streamers_scenario.text);
    (void)fprintf(to, "  %-15s %s\n", canaries_scenario.name, canaries_scenario.text);
    (void)fprintf(to, "  %-15s %s\n", "contention", "functions compete for a full cluster");
    (void)fprintf(to, "  %-15s %s\n", "pools", "a node pool whose provider misbehaves");
    (void)fprintf(to, "  %-15s %s\n", "raft", "bare replicas under chaos; takes no bugs");
    (void)fprintf(to, "  %-15s %s\n", "disks",
                  "a majority restarts with empty disks; takes no bugs");
    (void)fprintf(to, "bugs:\n");
    for (int i = 0; i < SIMULATION_BUG_COUNT_; i++) {
        (void)fprintf(to, "  %-15s %s\n", bugs[i].name, bugs[i].text);
    }
}
