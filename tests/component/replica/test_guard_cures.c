/* Chaos of bare Raft (simulations/raft/raft_chaos.h): with all cures no seed finds anything; and
 * seeds that diverge, lose, crash or get stuck with one cure switched off. What no seed was found
 * for is played by hand in test_guard_rules.c and test_guard_disk.c. */
#include "scheduler/replica/guard.h"
#include "simulations/raft/raft_chaos.h"
#include "simulations/raft/sim_io.h"

#include "common/log.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

/* Seeds of each mix; GUARD_SEEDS in the environment sets another number, GUARD_FIRST another first
 * one, for longer runs. */
#ifdef SKEP_CHECK_SLOW
enum { SEEDS = 20, JOBS = 2 };
#else
enum { SEEDS = 120, JOBS = 2 };
#endif

static uint64_t from_environment(const char *name, uint64_t fallback)
{
    const char *text = getenv(name);
    return text == nullptr ? fallback : strtoull(text, nullptr, 10);
}

static uint64_t run_seeds(const char *faults, uint64_t first, uint64_t count)
{
    uint64_t found = 0;
    for (uint64_t seed = first; seed < first + count; seed++) {
        struct raft_chaos_options options = {.seed = seed, .faults = raft_chaos_faults(faults)};
        struct raft_chaos_result r = {.why = ""};
        int verdict = raft_chaos_run(&options, &r);
        if (verdict != 0) {
            (void)printf("faults %s seed %" PRIu64 ": %s: %s\n", faults, seed,
                         raft_chaos_verdict_name(r.verdict), r.why);
            found++;
        }
    }
    return found;
}

/* The seeds in JOBS processes: one that crashes says which by its last line. */
static void mix_is_clean(void **state)
{
    const char *faults = *state;
    uint64_t first = from_environment("GUARD_FIRST", 1);
    uint64_t count = from_environment("GUARD_SEEDS", SEEDS);
    assert_int_not_equal(raft_chaos_faults(faults), 0);
    pid_t jobs[JOBS];
    (void)fflush(nullptr);
    for (uint64_t i = 0; i < JOBS; i++) {
        jobs[i] = fork();
        assert_true(jobs[i] >= 0);
        if (jobs[i] == 0) {
            uint64_t from = count * i / JOBS;
            uint64_t found = run_seeds(faults, first + from, count * (i + 1) / JOBS - from);
            (void)fflush(nullptr);
            _exit(found == 0 ? 0 : 1);
        }
    }
    bool clean = true;
    for (size_t i = 0; i < JOBS; i++) {
        int ended = 0;
        assert_int_equal(waitpid(jobs[i], &ended, 0), jobs[i]);
        clean = clean && WIFEXITED(ended) && WEXITSTATUS(ended) == 0;
    }
    assert_true(clean);
}

static const struct {
    const char *cure;
    const char *faults;
    uint64_t seed;
    const char *was; /* what it came to when it was found */
} seeds[] = {
    {"clamp", "cpdse", 34, "unequal: states that differ after healing"},
    {"fatal", "cpdszf", 4, "diverged: servers that apply different commands"},
    {"fatal", "cpdszf", 13, "stuck: no leader"},
    {"mark", "cpdszre", 5, "lost"},
    {"mark", "cpdszre", 15, "lost"},
    {"conf", "cpdszm", 25, "SIGSEGV in a rollback"},
    {"conf", "cpdszm", 54, "unequal: configurations that differ"},
    {"close", "cpdsznq", 2373, "SIGSEGV in closing"},
    {"prevote", "cpdszmtrfne", 210, "stuck: no leader"},
};

/* A seed finds something without the cure, and nothing with it. */
static void each_cure_is_needed(void **)
{
    for (size_t i = 0; i < countof(seeds); i++) {
        struct raft_chaos_options options = {.seed = seeds[i].seed,
                                             .faults = raft_chaos_faults(seeds[i].faults)};
        struct raft_chaos_result r = {.why = ""};
        int signal_number = 0;
        int with = raft_chaos_fork(&options, &r, &signal_number);
        if (with != 0 || signal_number != 0) {
            fail_msg("%s seed %" PRIu64 " with all cures: %s, signal %d", seeds[i].faults,
                     seeds[i].seed, r.why, signal_number);
        }
        options.cures_off = guard_cure_find(seeds[i].cure);
        assert_int_not_equal(options.cures_off, 0);
        int without = raft_chaos_fork(&options, &r, &signal_number);
        if (without == 0 && signal_number == 0) {
            fail_msg("%s seed %" PRIu64 " finds nothing without %s any more (it was: %s)",
                     seeds[i].faults, seeds[i].seed, seeds[i].cure, seeds[i].was);
        }
    }
}

/* ---- A voter that is alone ---- */

static void on_role(void *data, const struct replica_status *st)
{
    uint64_t *led = data;
    *led = st->leader ? st->term : *led;
}

static void no_command(void *, uint64_t, uint64_t, struct bytes)
{
    fail_msg("nobody has proposed anything");
}

static void no_answer(void *, uint64_t, struct status, uint64_t)
{
    fail_msg("nobody has proposed anything");
}

static void no_message(void *, uint64_t, const char *, bool, struct bytes)
{
    fail_msg("there is nobody else");
}

static void *no_pin(void *)
{
    return nullptr;
}

static struct status no_encoding(void *, const void *, struct parts *)
{
    return status_of(STATUS_NOMEM);
}

static void no_unpin(void *, void *)
{
}

static struct status no_state(void *, struct bytes)
{
    return status_of(STATUS_CORRUPT);
}

static void on_fatal(void *, const char *why)
{
    fail_msg("%s", why);
}

/* The term in which the only member leads once it has started. */
static uint64_t leads_in(struct sim_raft *w, const struct replica_config *config)
{
    struct replica *r = nullptr;
    uint64_t led = 0;
    struct errmsg msg = {.text = ""};
    const struct replica_events events = {.data = &led,
                                          .send = no_message,
                                          .on_apply = no_command,
                                          .on_proposed = no_answer,
                                          .on_role = on_role,
                                          .snapshot_pin = no_pin,
                                          .snapshot_encode = no_encoding,
                                          .snapshot_unpin = no_unpin,
                                          .restore = no_state,
                                          .on_fatal = on_fatal};
    assert_true(status_is_ok(replica_open_sim(&r, w, config, &events, &msg)));
    sim_raft_advance(w, sim_raft_now_us(w) + 10 * 1000 * 1000);
    sim_raft_crash(w, config->id);
    return led;
}

/* Its term at the first start, and after the second. */
static void lives_of_one(uint32_t cures_off, uint64_t led[2])
{
    const struct replica_member one = {.id = 1, .address = "h:1", .role = REPLICA_VOTER};
    const struct replica_config config = {.id = 1, .address = "h:1", .random_seed = 1};
    struct errmsg msg = {.text = ""};
    struct sim_raft *w = sim_raft_new(1);
    sim_raft_cures_off(w, cures_off);
    assert_true(status_is_ok(sim_raft_bootstrap(w, &config, &one, 1, &msg)));
    led[0] = leads_in(w, &config);
    led[1] = leads_in(w, &config);
    sim_raft_free(w);
}

static void a_voter_alone_leads_in_a_new_term_after_each_start(void **)
{
    uint64_t led[2];
    lives_of_one(0, led);
    assert_int_not_equal(led[0], 0);
    assert_true(led[1] > led[0]);
    lives_of_one(GUARD_ALONE, led);
    assert_int_equal(led[1], led[0]);
}

/* Its log is as a member of the same name has it while it catches up with a larger cluster. */
static void a_voter_alone_does_not_lead_before_it_has_caught_up(void **)
{
    const struct replica_member one = {.id = 1, .address = "h:1", .role = REPLICA_VOTER};
    struct replica_config config = {.id = 1, .address = "h:1", .catch_up_index = 2};
    struct sim_raft *w = sim_raft_new(1);
    assert_true(status_is_ok(sim_raft_bootstrap(w, &config, &one, 1, nullptr)));
    assert_int_equal(leads_in(w, &config), 0);
    config.catch_up_index = 1;
    assert_int_not_equal(leads_in(w, &config), 0);
    sim_raft_free(w);
}

static void cures_have_names(void **)
{
    for (unsigned i = 0; i < GUARD_CURES; i++) {
        assert_int_equal(guard_cure_find(guard_cure_name(i)), 1U << i);
    }
    assert_null(guard_cure_name(GUARD_CURES));
    assert_int_equal(guard_cure_find("no such"), 0);
}

int main(void)
{
    int nowhere = open("/dev/null", O_WRONLY | O_CLOEXEC);
    log_open("test", LOG_LEVEL_ERROR, LOG_FORMAT_KV, nowhere); /* stops are part of the game */
    static char mixes[][16] = {"cpds",   "cpdsz",         "cpdsztve", "cpdszf", "cpdsznq",
                               "cpdszm", "cpdszmtvfnrqe", "cpdszre",  "cpdsk",  "cpdszmtfqek"};
    enum { OTHERS = 4 };
    struct CMUnitTest tests[countof(mixes) + OTHERS] = {
        cmocka_unit_test(cures_have_names),
        cmocka_unit_test(each_cure_is_needed),
        cmocka_unit_test(a_voter_alone_does_not_lead_before_it_has_caught_up),
        cmocka_unit_test(a_voter_alone_leads_in_a_new_term_after_each_start),
    };
    for (size_t i = 0; i < countof(mixes); i++) {
        tests[i + OTHERS] = (struct CMUnitTest){
            .name = mixes[i], .test_func = mix_is_clean, .initial_state = mixes[i]};
    }
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
