/* The simulator holds what it promises: seeds pass, a seed repeats itself, and every deliberate bug
 * is found by a check. */
#include "simulations/simulation.h"

#include "common/log.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

/* Debug builds walk whole structures at every tick: fewer seeds take as long. */
#ifdef SKEP_CHECK_SLOW
enum { SEEDS = 2, SEEDS_STORM = 1, BUG_STEP = 4 };
#else
enum { SEEDS = 6, SEEDS_STORM = 3, BUG_STEP = 1 };
#endif
enum { SEEDS_BUG = 64, SAID_BYTES = 4096 };

static struct simulation_result run(const char *scenario, uint64_t seed)
{
    const struct simulation_options options = {.scenario = scenario, .seed = seed};
    struct simulation_result r;
    struct status ran = simulation_run(&options, &r);
    if (!status_is_ok(ran)) {
        fail_msg("%s seed %llu: %s", scenario, (unsigned long long)seed, r.failure);
    }
    return r;
}

static void run_seeds(const char *scenario, uint64_t first, uint64_t count)
{
    for (uint64_t seed = first; seed < first + count; seed++) {
        struct simulation_result r = run(scenario, seed);
        assert_true(r.calls > 40);
        assert_true(r.calls_ok > r.calls / 4);
        assert_true(r.spawned > 40);
        assert_true(r.done > r.spawned / 2);
    }
}

static char *trace_of(uint64_t seed, size_t *size)
{
    char *text = nullptr;
    FILE *trace = open_memstream(&text, size);
    assert_non_null(trace);
    const struct simulation_options options = {.scenario = "durable", .seed = seed, .trace = trace};
    struct simulation_result r;
    struct status ran = simulation_run(&options, &r);
    assert_true(status_is_ok(ran));
    (void)fclose(trace);
    return text;
}

static void the_same_seed_gives_the_same_trace(void **)
{
    size_t first_size, second_size, other_size;
    char *first = trace_of(7, &first_size);
    void *shift = malloc(54321); /* other addresses must not matter */
    char *second = trace_of(7, &second_size);
    char *other = trace_of(8, &other_size);
    free(shift);
    assert_true(first_size > 100000);
    assert_int_equal(first_size, second_size);
    assert_memory_equal(first, second, first_size);
    assert_true(other_size != first_size || memcmp(first, other, first_size) != 0);
    free(first);
    free(second);
    free(other);
}

static void the_spine_holds(void **)
{
    run_seeds("spine", 1, SEEDS);
}

static void a_storm_is_weathered(void **)
{
    run_seeds("storm", 1, SEEDS_STORM);
}

static void without_faults_every_call_succeeds(void **)
{
    run_seeds("quiet", 1, SEEDS);
}

static void durable_work_is_never_lost(void **)
{
    run_seeds("durable", 1, SEEDS);
}

static void no_hold_is_lost_in_a_freeze(void **)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        const struct simulation_result r = run("freezes", seed);
        assert_in_range(r.calls_ok, 1, r.calls - 1); /* Some calls time out in the freezes. */
    }
}

static void clocks_may_jump(void **)
{
    run_seeds("clocks", 1, SEEDS);
}

static void members_may_come_and_go(void **)
{
    run_seeds("members", 1, SEEDS);
}

static void an_upgrade_disturbs_nobody(void **)
{
    run_seeds("upgrade", 1, SEEDS);
}

static void power_may_fail_everywhere(void **)
{
    run_seeds("power", 1, SEEDS);
}

static void payload_stores_may_fill_and_lose(void **)
{
    run_seeds("payloads", 1, SEEDS);
}

static void who_was_away_forgets_too(void **)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        (void)run("retention", seed);
    }
}

static void backups_made_under_load_bring_all_back(void **)
{
    run_seeds("backup", 1, SEEDS);
}

static void no_call_is_lost_by_broken_revisions_and_drains(void **)
{
    run_seeds("releases", 1, SEEDS);
}

static void canary_releases_end_rightly_while_leaders_change(void **)
{
    run_seeds("canaries", 1, SEEDS);
}

static void no_call_fails_in_planned_handovers(void **)
{
    run_seeds("handover", 1, SEEDS);
}

static void no_call_fails_in_restarts_of_functions(void **)
{
    run_seeds("restart", 1, SEEDS);
}

static void bare_replicas_hold_under_chaos(void **)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        assert_true(run("raft", seed).commands > 0);
    }
}

static void a_full_cluster_is_shared_by_the_rule(void **)
{
    for (uint64_t seed = 1; seed <= SEEDS / 2; seed++) {
        const struct simulation_result r = run("contention", seed);
        assert_true(r.done > 40);
        assert_int_equal(run("contention", seed).hash, r.hash);
    }
}

static void an_unknown_scenario_is_refused(void **)
{
    const struct simulation_options options = {.scenario = "no-such"};
    struct simulation_result r;
    assert_int_equal(simulation_run(&options, &r).code, STATUS_NOT_FOUND);
    assert_false(simulation_known("no-such"));
    assert_true(simulation_known("mix") && simulation_known("raft") && simulation_known("storm"));
}

/* ---- Deliberate bugs ---- */

/* What finds each of them, in one of the first seeds of the scenario. */
static const struct {
    enum simulation_bug bug;
    const char *scenario;
    const char *said;
} bugs[] = {
    {SIMULATION_BUG_SKIP_APPLY, "spine", "differ after command"},
    {SIMULATION_BUG_APPLY_TWICE, "spine", "check failed: index > c->index"},
    {SIMULATION_BUG_ZOMBIE, "spine", "is over its capacity"},
    {SIMULATION_BUG_DOUBLE_MESSAGE, "spine", "twice"},
    {SIMULATION_BUG_STALE_TERM, "spine", "obeys both"},
    {SIMULATION_BUG_DROP_RESULT, "spine", "a slot leaked"},
    {SIMULATION_BUG_NO_ADOPT, "spine", "instances are there, the leader knows"},
    {SIMULATION_BUG_FALSE_OUTPUT, "spine", "has the output of another one"},
    {SIMULATION_BUG_SHORT_STREAM, "streams", "looks complete with"},
    {SIMULATION_BUG_CUT_CALLS, "handover", "answered OK though nothing failed"},
    {SIMULATION_BUG_HASTY_STOP, "handover", "answered OK though nothing failed"},
    {SIMULATION_BUG_HASTY_EXIT, "handover", "answered OK though nothing failed"},
    {SIMULATION_BUG_RESTART_LOST, "restart", "gets an invocation after the restart"},
    {SIMULATION_BUG_DOUBLE_ACCEPT, "durable", "another success than was committed"},
    {SIMULATION_BUG_ACK_EARLY, "durable", "was acknowledged and is lost"},
    {SIMULATION_BUG_EXPIRE_EARLY, "durable", "died of its deadline after"},
    {SIMULATION_BUG_SNAPSHOT_KEY, "durable", "stores another state than it has"},
    {SIMULATION_BUG_SNAPSHOT_JOB, "durable", "stores a state that nobody can read"},
    {SIMULATION_BUG_ATTEMPT_RESET, "durable", "ran twice"},
    {SIMULATION_BUG_ANY_ATTEMPT, "durable", "is committed as attempt"},
    {SIMULATION_BUG_OLD_LEADER, "storm", "after term"},
    {SIMULATION_BUG_CANCEL_LOST, "durable", "is not linearizable"},
    {SIMULATION_BUG_STALE_READ, "durable", "is not linearizable"},
    {SIMULATION_BUG_SPAWN_TWICE, "durable", "is two invocations"},
    {SIMULATION_BUG_NO_KEY, "durable", "is two invocations"},
    {SIMULATION_BUG_NO_DELAY, "durable", "ms of delay"},
    {SIMULATION_BUG_NO_LIMIT, "quiet", "at once, 3 may"},
    {SIMULATION_BUG_EARLY_VERSION, "upgrade", "too early"},
    {SIMULATION_BUG_STRANGERS, "power", "did not converge"},
    {SIMULATION_BUG_LOST_WAITS, "payloads", "has not ended"},
    {SIMULATION_BUG_LOST_EARLY, "payloads", "died of a lost input, which s"},
    {SIMULATION_BUG_HASTY_REMOVAL, "replace", "is on no scheduler"},
    {SIMULATION_BUG_OVERLOOKED, "replace", "but lacks one"},
    {SIMULATION_BUG_OUTPUT_FAILS, "payloads", "had succeeded"},
    {SIMULATION_BUG_BACKUP_LETS_GO, "backup", "that its backup still reads"},
    {SIMULATION_BUG_OLD_BACKUP, "backup", "was acknowledged and is lost"},
    {SIMULATION_BUG_AUDIT_EARLY, "audit", "without a committed record"},
    {SIMULATION_BUG_AUDIT_BATCH, "audit", "without a committed record"},
    {SIMULATION_BUG_KEEP_LOG, "retention", "that outlives the limit"},
    {SIMULATION_BUG_KEEP_RESULTS, "retention", "keeps a result for"},
    {SIMULATION_BUG_READY_LIE, "releases", "ended CRASHED: instance ended"},
    {SIMULATION_BUG_WEIGHT_LOST, "canaries", "more than its share"},
    {SIMULATION_BUG_PROMOTE_EARLY, "canaries", "promoted before its last step"},
    {SIMULATION_BUG_OLD_MOVER, "canaries", "that no leader decided"},
    {SIMULATION_BUG_BACK_LOST, "canaries", "does not end"},
    {SIMULATION_BUG_LOCK_OUT, "access", "fewer than two"},
    {SIMULATION_BUG_GIVE_ANY, "access", "the giver did not have"},
    {SIMULATION_BUG_LARGE_NODE, "fleet", "above its capacity"},
    {SIMULATION_BUG_LONG_LEASE, "writers", "beside its retry"},
    {SIMULATION_BUG_ANY_LEASE, "writers", "beside its retry"},
    {SIMULATION_BUG_FORGET_HOLD, "holds", "serves a second owner"},
    {SIMULATION_BUG_NO_GPUS, "fleet", "and there is room on"},
    {SIMULATION_BUG_GPU_MILD, "gpu-faults", "gets work on a failed GPU"},
    {SIMULATION_BUG_LONG_GRACE, "gpu-faults", "still runs on a failed GPU"},
    {SIMULATION_BUG_NO_AFFINITY, "fleet", "against an anti-affinity"},
    {SIMULATION_BUG_NO_SPREAD, "fleet", "is not spread"},
    {SIMULATION_BUG_SHORT_REPORT, "fleet", "though nothing is missing"},
    {SIMULATION_BUG_DRAIN_LOST, "servers", "after the drain of"},
    {SIMULATION_BUG_LOW_CHILD, "trees", "runs before errand"},
    {SIMULATION_BUG_LONE_RELEASE, "applications", "releases: "},
    {SIMULATION_BUG_LARGE_REQUEST, "contention", "needlessly"},
    {SIMULATION_BUG_SMALL_REQUEST, "contention", "does not fit after"},
    {SIMULATION_BUG_OTHER_WEIGHT, "contention", "which then comes first"},
    {SIMULATION_BUG_KILL_CALLS, "contention", "a call of"},
    {SIMULATION_BUG_RECLAIM_EARLY, "contention", "without a right"},
    {SIMULATION_BUG_LOW_PRIORITY, "contention", "has had work and no instance"},
    {SIMULATION_BUG_FORGET_STARTS, "contention", "within its time slice"},
    {SIMULATION_BUG_WEIGHTS_FLAP, "contention", "still evicts"},
    {SIMULATION_BUG_FALSE_MIN, "contention", "needs no instance"},
    {SIMULATION_BUG_NO_QUOTA, "contention", "exceeds its quota"},
    {SIMULATION_BUG_LOST_HOLDING, "contention", "a recount gives"},
    {SIMULATION_BUG_LOW_MAX, "contention", "comes before an instance"},
    {SIMULATION_BUG_SHORT_LIST, "pools", "has lived for 15 minutes"},
    {SIMULATION_BUG_NO_DRAIN, "pools", "removed with work on it"},
    {SIMULATION_BUG_HIGH_MAX, "pools", "above max"},
    {SIMULATION_BUG_SHORT_LIFE, "pools", "changed under a steady load"},
    {SIMULATION_BUG_WHY_MEMORY, "contention", "does not confirm \"not now"},
    {SIMULATION_BUG_WHY_GUESS, "servers", "has at most 1"},
};

enum { BUGS = countof(bugs) };

/* Runs in a process of its own, since a CHECK may end it. False: nothing was found. */
static bool finds(const char *scenario, enum simulation_bug bug, uint64_t seed,
                  char said[SAID_BYTES])
{
    int ends[2];
    assert_int_equal(pipe(ends), 0);
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        (void)dup2(ends[1], STDERR_FILENO);
        (void)close(ends[0]);
        const struct simulation_options options = {.scenario = scenario, .seed = seed, .bug = bug};
        struct simulation_result r;
        struct status ran = simulation_run(&options, &r);
        (void)fprintf(stderr, "%s\n", r.failure);
        _exit(status_is_ok(ran) ? 0 : 1);
    }
    (void)close(ends[1]);
    size_t size = 0;
    ssize_t got;
    while (size < SAID_BYTES - 1 && (got = read(ends[0], said + size, SAID_BYTES - 1 - size)) > 0) {
        size += (size_t)got;
    }
    said[size] = '\0';
    (void)close(ends[0]);
    int status;
    assert_int_equal(waitpid(child, &status, 0), child);
    return !(WIFEXITED(status) && WEXITSTATUS(status) == 0);
}

/* The search begins at the seed that last found a rare bug, and tries all the others too. */
static const uint8_t seeds_skipped[SIMULATION_BUG_COUNT_] = {
    [SIMULATION_BUG_DROP_RESULT] = 4,    [SIMULATION_BUG_HASTY_EXIT] = 12,
    [SIMULATION_BUG_DOUBLE_ACCEPT] = 39, [SIMULATION_BUG_EXPIRE_EARLY] = 1,
    [SIMULATION_BUG_ANY_ATTEMPT] = 39,   [SIMULATION_BUG_NO_KEY] = 1,
    [SIMULATION_BUG_NO_LIMIT] = 6,       [SIMULATION_BUG_LOST_EARLY] = 7,
    [SIMULATION_BUG_OLD_BACKUP] = 2,     [SIMULATION_BUG_READY_LIE] = 1,
    [SIMULATION_BUG_LONG_LEASE] = 47,    [SIMULATION_BUG_ANY_LEASE] = 40,
    [SIMULATION_BUG_FORGET_HOLD] = 2,    [SIMULATION_BUG_GPU_MILD] = 7,
    [SIMULATION_BUG_LONG_GRACE] = 37,    [SIMULATION_BUG_LOW_CHILD] = 4,
    [SIMULATION_BUG_LARGE_REQUEST] = 1,  [SIMULATION_BUG_SMALL_REQUEST] = 5,
    [SIMULATION_BUG_OTHER_WEIGHT] = 22,  [SIMULATION_BUG_KILL_CALLS] = 1,
    [SIMULATION_BUG_RECLAIM_EARLY] = 8,  [SIMULATION_BUG_LOW_PRIORITY] = 6,
    [SIMULATION_BUG_FORGET_STARTS] = 2,  [SIMULATION_BUG_WEIGHTS_FLAP] = 20,
    [SIMULATION_BUG_FALSE_MIN] = 3,      [SIMULATION_BUG_NO_QUOTA] = 13,
    [SIMULATION_BUG_LOST_HOLDING] = 10,
};

static bool found(size_t at, char said[SAID_BYTES])
{
    for (uint64_t n = 0; n < SEEDS_BUG; n++) {
        const uint64_t seed = 1 + (seeds_skipped[bugs[at].bug] + n) % SEEDS_BUG;
        if (finds(bugs[at].scenario, bugs[at].bug, seed, said) &&
            strstr(said, bugs[at].said) != nullptr) {
            if (n > 0) {
                print_message("bug %d, \"%s\", needed %d more seeds: set its seeds_skipped to %d\n",
                              (int)bugs[at].bug, bugs[at].said, (int)n, (int)seed - 1);
            }
            return true;
        }
    }
    return false;
}

static void every_deliberate_bug_is_found(void **)
{
    for (size_t i = 0; i < BUGS; i += BUG_STEP) {
        char said[SAID_BYTES] = "";
        if (!found(i, said)) {
            fail_msg("no seed of %s found bug %d; the last one said: %s", bugs[i].scenario,
                     (int)bugs[i].bug, said);
        }
    }
}

static void every_deliberate_bug_is_listed(void **)
{
    assert_int_equal(BUGS, SIMULATION_BUG_COUNT_ - 1);
    for (size_t i = 0; i < BUGS; i++) {
        assert_int_equal(bugs[i].bug, i + 1); /* 0 is none */
    }
}

static void bugs_are_known_by_name(void **)
{
    enum simulation_bug bug = SIMULATION_BUG_NONE;
    struct errmsg msg;
    assert_true(status_is_ok(simulation_bug_parse("zombie", &bug, &msg)));
    assert_int_equal(bug, SIMULATION_BUG_ZOMBIE);
    assert_int_equal(simulation_bug_parse("no-such", &bug, &msg).code, STATUS_NOT_FOUND);
    assert_int_equal(bug, SIMULATION_BUG_ZOMBIE);
}

int main(void)
{
    /* The parts' own logs say nothing that the checks do not. */
    log_open("test", LOG_LEVEL_ERROR, LOG_FORMAT_KV, open("/dev/null", O_WRONLY | O_CLOEXEC));
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_same_seed_gives_the_same_trace),
        cmocka_unit_test(the_spine_holds),
        cmocka_unit_test(a_storm_is_weathered),
        cmocka_unit_test(without_faults_every_call_succeeds),
        cmocka_unit_test(durable_work_is_never_lost),
        cmocka_unit_test(no_hold_is_lost_in_a_freeze),
        cmocka_unit_test(clocks_may_jump),
        cmocka_unit_test(members_may_come_and_go),
        cmocka_unit_test(an_upgrade_disturbs_nobody),
        cmocka_unit_test(power_may_fail_everywhere),
        cmocka_unit_test(payload_stores_may_fill_and_lose),
        cmocka_unit_test(backups_made_under_load_bring_all_back),
        cmocka_unit_test(no_call_is_lost_by_broken_revisions_and_drains),
        cmocka_unit_test(canary_releases_end_rightly_while_leaders_change),
        cmocka_unit_test(no_call_fails_in_planned_handovers),
        cmocka_unit_test(no_call_fails_in_restarts_of_functions),
        cmocka_unit_test(who_was_away_forgets_too),
        cmocka_unit_test(bare_replicas_hold_under_chaos),
        cmocka_unit_test(a_full_cluster_is_shared_by_the_rule),
        cmocka_unit_test(an_unknown_scenario_is_refused),
        cmocka_unit_test(every_deliberate_bug_is_listed),
        cmocka_unit_test(every_deliberate_bug_is_found),
        cmocka_unit_test(bugs_are_known_by_name),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
