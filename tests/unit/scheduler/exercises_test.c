#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/stored_versions.h"
#include "scheduler/core/cluster/exercise_runs.h"
#include "scheduler/core/model/exercise_states.h"
#include "scheduler/state/audit_rows.h"
#include "scheduler/state/catalog_restore.h"
#include "tests/unit/scheduler/durable_kit.h"
#include "tests/unit/scheduler/namespace_kit.h"

#define RUN(n) ((struct id128){1, n})

static struct text n1[] = {{"agent/n1"}};

static int setup_exercises(void **state)
{
    (void)world_setup_led(state);
    create(*state, "shop");
    create(*state, "bank");
    forget_lines(*state);
    return 0;
}

static enum status_code change(struct world *w, struct command_exercise m)
{
    return apply(
        w, (struct command){.type = COMMAND_EXERCISE, .by = "user/otto", .command_exercise = m});
}

/* function NULL: a run of the cluster, on n1. */
static enum status_code begin(struct world *w, uint64_t n, const char *name, const char *function)
{
    return change(w, (struct command_exercise){.change = EXERCISE_BEGIN,
                                               .run = RUN(n),
                                               .name = name,
                                               .function = function,
                                               .targets = n1,
                                               .targets_count = function == nullptr,
                                               .every_ms = HOUR_MS});
}

static enum status_code step(struct world *w, uint32_t number, const char *fault, uint32_t hold_ms)
{
    return change(w, (struct command_exercise){.change = EXERCISE_STEP,
                                               .run = RUN(1),
                                               .step = number,
                                               .fault = fault,
                                               .targets = n1,
                                               .targets_count = 1,
                                               .hold_ms = hold_ms});
}

static enum status_code end(struct world *w, uint64_t n, uint32_t verdict, uint8_t report)
{
    return change(
        w, (struct command_exercise){
               .change = EXERCISE_END, .run = RUN(n), .verdict = verdict, .report = {{report}}});
}

/* For 10 s. delay_ms 0: the attempts of f fail. */
static void calls_fault(struct world *w, uint32_t share_milli, uint32_t delay_ms)
{
    assert_int_equal(begin(w, 1, "retries", "f"), STATUS_OK);
    assert_int_equal(
        change(w, (struct command_exercise){.change = EXERCISE_STEP,
                                            .run = RUN(1),
                                            .step = 1,
                                            .fault = delay_ms == 0 ? "calls.fail" : "calls.slow",
                                            .hold_ms = 10000,
                                            .share_milli = share_milli,
                                            .delay_ms = delay_ms}),
        STATUS_OK);
}

static uint32_t verdict_of(const struct world *w, uint64_t n)
{
    return exercise_of_run(catalog(w), RUN(n))->verdict;
}

static uint32_t mode_of_n1(const struct world *w)
{
    return catalog_node_find(catalog(w), "n1")->mode;
}

static void allow(struct world *w, const char *value)
{
    assert_int_equal(apply(w, (struct command){.type = COMMAND_SETTING,
                                               .by = "user/root",
                                               .command_setting = {EXERCISES_SETTING, value}}),
                     STATUS_OK);
}

static void grant(struct world *w, const char *user, const char *role, const char *scope)
{
    assert_int_equal(apply(w, (struct command){.type = COMMAND_BINDING_PUT,
                                               .command_binding_put = {user, role, scope, 0, ""}}),
                     STATUS_OK);
}

/* ---- Records ---- */

static void one_run_is_open_at_a_time_except_in_other_namespaces(void **state)
{
    struct world *w = *state;
    world_deploy(w, "shop/a", 1);
    world_deploy(w, "shop/b", 1);
    world_deploy(w, "bank/a", 1);
    assert_int_equal(begin(w, 1, "x", nullptr), STATUS_OK);
    assert_int_equal(begin(w, 1, "x", nullptr), STATUS_OK); /* a repeated request */
    assert_int_equal(begin(w, 2, "x", nullptr), STATUS_CONFLICT);
    said("exercise x of user/otto is running");
    assert_int_equal(begin(w, 2, "x", "shop/a"), STATUS_CONFLICT);
    assert_int_equal(end(w, 1, EXERCISE_PASSED, 1), STATUS_OK);
    assert_int_equal(begin(w, 1, "x", "shop/a"), STATUS_INVALID);
    assert_int_equal(begin(w, 2, "x", "shop/a"), STATUS_OK);
    assert_int_equal(begin(w, 3, "x", "shop/b"), STATUS_CONFLICT);
    assert_int_equal(begin(w, 3, "x", "bank/a"), STATUS_OK);
    assert_int_equal(begin(w, 4, "x", nullptr), STATUS_CONFLICT);
}

static void a_step_is_committed_once_and_only_for_frozen_targets(void **state)
{
    struct world *w = *state;
    agent_up(w, 2);
    assert_int_equal(step(w, 1, "net.cut", 1000), STATUS_CONFLICT);
    assert_int_equal(begin(w, 1, "x", nullptr), STATUS_OK);
    assert_int_equal(step(w, 1, "net.cut", DRILL_HOLD_MS_MAX + 1), STATUS_INVALID);
    assert_int_equal(step(w, 1, "net.cut", DRILL_HOLD_MS_MAX), STATUS_OK);
    world_lead(w, WORLD_TERM + 1);
    assert_int_equal(step(w, 1, "net.cut", 1000), STATUS_EXISTS);
    n1[0].text = "agent/n2";
    const enum status_code other = step(w, 2, "net.cut", 1000);
    n1[0].text = "agent/n1";
    assert_int_equal(other, STATUS_DENIED);
}

static void a_run_is_abandoned_within_five_seconds_of_its_fault(void **state)
{
    struct world *w = *state;
    char run[ID_STRING_BYTES];
    id_format(RUN(1), EXERCISE_RUN_PREFIX, run);
    assert_int_equal(begin(w, 1, "x", nullptr), STATUS_OK);
    for (int i = 0; i < 10; i++) {
        world_run(w, EXERCISE_RENEW_MS);
        user_admin(w, 7, "exercise.renew", run, nullptr, nullptr);
    }
    assert_int_equal(step(w, 1, "net.cut", 20000), STATUS_OK);
    world_run(w, 20000 + EXERCISE_LEASE_MS - 200);
    assert_int_equal(verdict_of(w, 1), EXERCISE_RUNNING);
    world_run(w, 500);
    assert_int_equal(verdict_of(w, 1), EXERCISE_ABANDONED);
    user_query(w, 8, "alerts", "");
    expect_records(w, "exercise x was abandoned");
    assert_int_equal(end(w, 1, EXERCISE_PASSED, 1), STATUS_OK);
    said("abandoned");
    assert_int_equal(end(w, 1, EXERCISE_PASSED, 2), STATUS_CONFLICT); /* a second report */
}

static void a_new_leader_gives_the_conductor_time_to_renew(void **state)
{
    struct world *w = *state;
    assert_int_equal(begin(w, 1, "x", nullptr), STATUS_OK);
    world_follow(w, "");
    world_run(w, 2 * EXERCISE_LEASE_MS);
    world_lead(w, WORLD_TERM + 1);
    world_run(w, EXERCISE_RENEW_MS);
    assert_int_equal(verdict_of(w, 1), EXERCISE_RUNNING);
    world_run(w, EXERCISE_RENEW_MS);
    assert_int_equal(verdict_of(w, 1), EXERCISE_ABANDONED);
}

static void a_run_of_a_function_is_short(void **state)
{
    struct world *w = *state;
    const struct command_exercise renew = {.change = EXERCISE_RENEW, .run = RUN(1), .hold_ms = 1};
    assert_int_equal(begin(w, 1, "x", "f"), STATUS_OK);
    w->now.unix_ms += EXERCISE_OF_FUNCTION_MS_MAX - 1;
    assert_int_equal(change(w, renew), STATUS_OK);
    w->now.unix_ms++;
    assert_int_equal(change(w, renew), STATUS_CONFLICT);
}

static void the_setting_stops_and_forbids_all(void **state)
{
    struct world *w = *state;
    assert_int_equal(begin(w, 1, "x", nullptr), STATUS_OK);
    assert_int_equal(step(w, 1, "node.drain", 60000), STATUS_OK);
    allow(w, "no");
    assert_int_equal(verdict_of(w, 1), EXERCISE_STOPPED);
    assert_int_equal(mode_of_n1(w), NODE_MODE_NORMAL);
    assert_int_equal(begin(w, 2, "x", nullptr), STATUS_DENIED);
    allow(w, "yes");
    assert_int_equal(begin(w, 2, "x", nullptr), STATUS_OK);
}

static void a_follower_takes_a_stop_and_commits_it_when_it_leads(void **state)
{
    struct world *w = *state;
    bool of_cluster = false;
    assert_int_equal(begin(w, 1, "x", nullptr), STATUS_OK);
    world_follow(w, "");
    assert_int_equal(
        exercise_runs_take_stop(w->core, w->now, 1, (struct id128){}, &of_cluster, &msg).code,
        STATUS_OK);
    said("stopped exercise x");
    assert_true(of_cluster);
    assert_string_equal(exercise_runs_stopper(w->core, RUN(1)), "user/user1");
    world_lead(w, WORLD_TERM + 1);
    world_run(w, 300);
    assert_int_equal(verdict_of(w, 1), EXERCISE_STOPPED);
    assert_null(exercise_runs_stopper(w->core, RUN(1)));
}

static void only_a_verdict_ends_the_overdue_alert(void **state)
{
    struct world *w = *state;
    assert_int_equal(begin(w, 1, "x", nullptr), STATUS_OK);
    assert_int_equal(end(w, 1, EXERCISE_PASSED, 1), STATUS_OK);
    w->now.unix_ms += HOUR_MS + HOUR_MS / 10;
    assert_int_equal(begin(w, 2, "x", nullptr), STATUS_OK);
    assert_int_equal(end(w, 2, EXERCISE_NOT_MEASURED, 1), STATUS_OK);
    user_query(w, 8, "alerts", "");
    expect_records(w, "exercise_overdue");
    assert_int_equal(begin(w, 3, "x", nullptr), STATUS_OK);
    assert_int_equal(end(w, 3, EXERCISE_FAILED, 1), STATUS_OK);
    user_query(w, 8, "alerts", "");
    expect_records(w, "exercise_failed");
    assert_null(strstr(w->records, "exercise_overdue"));
    user_admin(w, 9, "exercise.forget", "x", nullptr, nullptr);
    user_query(w, 8, "alerts", "");
    assert_null(strstr(w->records, "exercise_"));
}

static const char *standing(const struct world *w)
{
    return exercise_standing_name(exercise_named(catalog(w), "x", ""));
}

static bool alerts_have(struct world *w, const char *text)
{
    user_query(w, 8, "alerts", "");
    return strstr(w->records, text) != nullptr;
}

/* A run that names one subject as failed, or else as passed. */
static void run_judges(struct world *w, uint64_t n, uint32_t verdict, const char *subject)
{
    struct text named = {subject};
    const bool failed = verdict == EXERCISE_FAILED;
    assert_int_equal(begin(w, n, "x", nullptr), STATUS_OK);
    assert_int_equal(
        change(w,
               (struct command_exercise){.change = EXERCISE_END,
                                         .run = RUN(n),
                                         .verdict = verdict,
                                         .platform_only = strcmp(subject, EXERCISE_PLATFORM) == 0,
                                         .failed = &named,
                                         .failed_count = failed,
                                         .passed = &named,
                                         .passed_count = !failed}),
        STATUS_OK);
}

static enum status_code refuse(struct world *w, uint64_t n, bool unattended)
{
    return change(w, (struct command_exercise){.change = EXERCISE_REFUSE,
                                               .run = RUN(n),
                                               .name = "x",
                                               .why = "no key",
                                               .unattended = unattended});
}

static void a_failure_stands_until_its_subject_passes(void **state)
{
    struct world *w = *state;
    run_judges(w, 1, EXERCISE_FAILED, "function model");
    run_judges(w, 2, EXERCISE_NOT_MEASURED, "function model");
    assert_int_equal(refuse(w, 3, false), STATUS_OK);
    run_judges(w, 4, EXERCISE_PASSED, "function other");
    assert_string_equal(standing(w), "failed");
    assert_true(alerts_have(w, "exercise x failed: function model failed at"));
    run_judges(w, 5, EXERCISE_PASSED, "function model");
    assert_string_equal(standing(w), "passed");
    assert_false(alerts_have(w, "exercise_"));

    run_judges(w, 6, EXERCISE_FAILED, "function f");
    run_judges(w, 60, EXERCISE_FAILED, "check check-1 of f");
    run_judges(w, 7, EXERCISE_PASSED, EXERCISE_PLATFORM);
    assert_string_equal(standing(w), "failed");
    user_admin(w, 7, "function.delete", "f", nullptr, nullptr);
    assert_string_equal(standing(w), "passed (platform only)");

    /* An older command names no subject. */
    assert_int_equal(begin(w, 8, "x", nullptr), STATUS_OK);
    assert_int_equal(end(w, 8, EXERCISE_FAILED, 1), STATUS_OK);
    run_judges(w, 9, EXERCISE_NOT_MEASURED, EXERCISE_PLATFORM);
    assert_string_equal(standing(w), "failed");
}

static void the_failures_of_a_record_are_bounded(void **state)
{
    struct world *w = *state;
    for (unsigned n = 1; n <= EXERCISE_FAILING_MAX + 1; n++) {
        run_judges(w, n, EXERCISE_FAILED, name_of("check", " ", n));
    }
    assert_int_equal(exercise_named(catalog(w), "x", "")->failing_count, EXERCISE_FAILING_MAX);
}

static void an_unattended_refusal_raises_an_alert_until_a_verdict(void **state)
{
    struct world *w = *state;
    assert_int_equal(refuse(w, 1, false), STATUS_OK);
    assert_string_equal(standing(w), "refused");
    assert_false(alerts_have(w, "exercise_"));
    assert_int_equal(refuse(w, 2, true), STATUS_OK);
    assert_int_equal(refuse(w, 3, false), STATUS_OK);
    assert_true(alerts_have(w, "exercise x could not run: no key"));
    assert_int_equal(begin(w, 4, "x", nullptr), STATUS_OK);
    assert_int_equal(refuse(w, 5, true), STATUS_CONFLICT);
    assert_int_equal(end(w, 4, EXERCISE_PASSED, 1), STATUS_OK);
    assert_false(alerts_have(w, "exercise_"));
}

static void a_timer_that_never_runs_becomes_overdue(void **state)
{
    struct world *w = *state;
    user_admin(w, 7, "exercise.schedule", "x", nullptr, nullptr);
    assert_string_equal(standing(w), "never run");
    const struct command_exercise again = {
        .change = EXERCISE_SCHEDULE, .name = "x", .unattended = true};
    w->now.unix_ms += EXERCISE_TIMER_MS;
    assert_int_equal(change(w, again), STATUS_OK);
    assert_false(alerts_have(w, "exercise_"));
    w->now.unix_ms += EXERCISE_TIMER_MS / 10;
    assert_int_equal(change(w, again), STATUS_OK);
    assert_true(alerts_have(w, "exercise_overdue"));
    user_admin(w, 7, "exercise.schedule", "x", "off", "true");
    assert_null(exercise_named(catalog(w), "x", ""));
}

static void a_timer_outlasts_its_function(void **state)
{
    struct world *w = *state;
    user_admin(w, 7, "exercise.schedule", "x", "function", "f");
    user_admin(w, 7, "function.delete", "f", nullptr, nullptr);
    assert_non_null(exercise_named(catalog(w), "x", "f"));
    struct command_exercise refusal = {
        .change = EXERCISE_REFUSE, .run = RUN(1), .name = "x", .function = "f", .why = "gone"};
    assert_int_equal(change(w, refusal), STATUS_NOT_FOUND);
    refusal.unattended = true;
    assert_int_equal(change(w, refusal), STATUS_OK);
    assert_true(alerts_have(w, "exercise x could not run: gone"));
}

static void only_a_verdict_ends_the_alert_of_an_abandoned_run(void **state)
{
    struct world *w = *state;
    assert_int_equal(begin(w, 1, "x", nullptr), STATUS_OK);
    world_run(w, EXERCISE_LEASE_MS + 300);
    assert_int_equal(verdict_of(w, 1), EXERCISE_ABANDONED);
    run_judges(w, 2, EXERCISE_NOT_MEASURED, EXERCISE_PLATFORM);
    assert_true(alerts_have(w, "exercise_failed"));
    run_judges(w, 3, EXERCISE_PASSED, EXERCISE_PLATFORM);
    assert_false(alerts_have(w, "exercise_"));
}

static void a_run_that_a_scheduler_has_stopped_is_abandoned(void **state)
{
    struct world *w = *state;
    assert_int_equal(begin(w, 1, "x", nullptr), STATUS_OK);
    w->now.unix_ms += 2 * (uint64_t)EXERCISE_LEASE_MS;
    exercise_runs_stop(w->core, w->now, RUN(1), "scheduler/s2");
    world_run(w, 300);
    assert_int_equal(verdict_of(w, 1), EXERCISE_ABANDONED);
}

static void a_held_fault_ends_with_its_release_or_its_lease(void **state)
{
    struct world *w = *state;
    struct command_exercise held = {.change = EXERCISE_STEP,
                                    .run = RUN(1),
                                    .step = 1,
                                    .fault = "node.drain",
                                    .targets = n1,
                                    .targets_count = 1,
                                    .hold_ms = 1000,
                                    .most_ms = DRILL_HELD_MS_MAX + 1};
    assert_int_equal(begin(w, 1, "x", nullptr), STATUS_OK);
    assert_int_equal(change(w, held), STATUS_INVALID);
    held.most_ms--;
    assert_int_equal(change(w, held), STATUS_OK);
    world_run(w, 2000);
    assert_int_equal(mode_of_n1(w), NODE_MODE_DRAINING);
    assert_int_equal(
        change(w, (struct command_exercise){.change = EXERCISE_RELEASE, .run = RUN(1), .step = 1}),
        STATUS_OK);
    assert_int_equal(mode_of_n1(w), NODE_MODE_NORMAL);
    assert_true(exercise_of_run(catalog(w), RUN(1))->faults_until_ms > w->now.unix_ms + 60000);
    held.step++;
    assert_int_equal(change(w, held), STATUS_OK);
    assert_int_equal(
        change(w, (struct command_exercise){.change = EXERCISE_RELEASE, .run = RUN(1), .step = 1}),
        STATUS_INVALID);
    world_run(w, 1000 + EXERCISE_LEASE_MS + 300);
    assert_int_equal(verdict_of(w, 1), EXERCISE_ABANDONED);
    assert_int_equal(mode_of_n1(w), NODE_MODE_NORMAL);
}

static void a_namespace_displaces_only_its_own_records(void **state)
{
    struct world *w = *state;
    world_deploy(w, "shop/a", 1);
    assert_int_equal(begin(w, 1, "x", "f"), STATUS_OK);
    assert_int_equal(end(w, 1, EXERCISE_PASSED, 1), STATUS_OK);
    for (unsigned n = 2; n < 2 + EXERCISES_OF_NAMESPACE_MAX + 1; n++) {
        assert_int_equal(begin(w, n, name_of("x", "-", n), "shop/a"), STATUS_OK);
        assert_int_equal(end(w, n, EXERCISE_PASSED, 1), STATUS_OK);
    }
    assert_non_null(exercise_of_run(catalog(w), RUN(1)));
    assert_null(exercise_of_run(catalog(w), RUN(2)));
    assert_non_null(exercise_of_run(catalog(w), RUN(3)));
    user_admin(w, 7, "function.delete", "shop/a", nullptr, nullptr);
    assert_null(exercise_of_run(catalog(w), RUN(3)));
}

static void a_snapshot_keeps_a_run_and_a_backup_abandons_it(void **state)
{
    struct world *w = *state;
    assert_int_equal(begin(w, 1, "x", nullptr), STATUS_OK);
    assert_int_equal(step(w, 1, "node.drain", 1000), STATUS_OK);
    struct buffer bytes = {};
    world_snapshot(w, &bytes);
    void *other;
    (void)world_setup(&other);
    struct world *copy = other;
    assert_int_equal(
        core_restore(copy->core, w->now, bytes_of(bytes.data, bytes.size), nullptr).code,
        STATUS_OK);
    assert_int_equal(catalog_digest(catalog(copy)), catalog_digest(catalog(w)));
    assert_int_equal(verdict_of(copy, 1), EXERCISE_RUNNING);
    assert_int_not_equal(catalog_node_find(catalog(copy), "n1")->until_ms, 0);
    struct arena arena = {};
    struct state all;
    struct catalog restored = {};
    assert_int_equal(catalog_export(catalog(w), &arena, &all).code, STATUS_OK);
    assert_true(status_is_ok(catalog_restore(&restored, &all, &(struct command){}, nullptr)));
    assert_int_equal(exercise_of_run(&restored, RUN(1))->verdict, EXERCISE_ABANDONED);
    struct text bad = {"n1"};
    all.exercises[0].targets = &bad;
    assert_int_equal(catalog_import(&restored, &all, nullptr).code, STATUS_CORRUPT);
    arena_close(&arena);
    buffer_close(&bytes);
    (void)world_teardown(&other);
}

static void the_audit_record_has_the_digest_of_the_report(void **state)
{
    struct world *w = *state;
    assert_int_equal(begin(w, 1, "x", nullptr), STATUS_OK);
    const struct command cmd = {
        .type = COMMAND_EXERCISE,
        .command_exercise = {
            .change = EXERCISE_END, .run = RUN(1), .verdict = EXERCISE_PASSED, .report = {{0xab}}}};
    struct audit_record record;
    audit_record_of(catalog(w), &cmd, &record);
    assert_string_equal(record.action, "exercise.end");
    assert_string_equal(record.object, "x");
    assert_non_null(strstr(record.detail, "sha256=ab00"));
    assert_non_null(strstr(record.detail, " verdict=passed"));
}

/* ---- Permissions ---- */

static void an_author_exercises_only_functions_of_their_namespace(void **state)
{
    struct world *w = *state;
    world_deploy(w, "shop/a", 1);
    grant(w, "user1", "developer", "shop");
    w->core->catalog.access.mode = ACCESS_ENFORCE;
    char run[ID_STRING_BYTES];
    id_format(RUN(1), EXERCISE_RUN_PREFIX, run);
    struct pair args[] = {{"run", run, 0}, {"function", "shop/a", 0}, {"target", "agent/n1", 0}};
    struct message m = {
        .type = MESSAGE_ADMIN, .request = 7, .admin = {"exercise.begin", "x", args, 2}};
    assert_true(core_admit(w->core, w->now, 1, &m));
    m.admin.args_count = 3;
    assert_false(core_admit(w->core, w->now, 1, &m));
    m.admin.args_count = 1;
    assert_false(core_admit(w->core, w->now, 1, &m));
    m.admin.args_count = 2;
    args[1].value = "f";
    assert_false(core_admit(w->core, w->now, 1, &m));
    /* The record decides, whatever function the request names. */
    assert_int_equal(begin(w, 1, "x", nullptr), STATUS_OK);
    args[1].value = "shop/a";
    m.admin = (struct admin){"exercise.step", run, args, 2};
    assert_false(core_admit(w->core, w->now, 1, &m));
    bool of_cluster;
    assert_int_equal(exercise_runs_take_stop(w->core, w->now, 1, RUN(1), &of_cluster, &msg).code,
                     STATUS_DENIED);
    user_query(w, 8, "exercises", "");
    assert_string_equal(w->records, "");
    assert_int_equal(end(w, 1, EXERCISE_PASSED, 1), STATUS_OK);
    assert_int_equal(begin(w, 2, "x", "shop/a"), STATUS_OK);
    assert_int_equal(exercise_runs_take_stop(w->core, w->now, 1, RUN(2), &of_cluster, &msg).code,
                     STATUS_OK);
    assert_false(of_cluster);
    world_commit(w);
    assert_int_equal(verdict_of(w, 2), EXERCISE_STOPPED);
}

static void an_author_cannot_replace_a_record_of_the_cluster(void **state)
{
    struct world *w = *state;
    world_deploy(w, "shop/a", 1);
    grant(w, "user1", "developer", "shop");
    w->core->catalog.access.mode = ACCESS_ENFORCE;
    assert_int_equal(change(w, (struct command_exercise){.change = EXERCISE_BEGIN,
                                                         .run = RUN(1),
                                                         .name = "x",
                                                         .function = "shop/a",
                                                         .targets = n1,
                                                         .targets_count = 1}),
                     STATUS_OK);
    assert_int_equal(end(w, 1, EXERCISE_FAILED, 1), STATUS_OK);
    char run[ID_STRING_BYTES];
    id_format(RUN(2), EXERCISE_RUN_PREFIX, run);
    struct pair args[] = {{"run", run, 0}, {"function", "shop/a", 0}};
    struct message m = {
        .type = MESSAGE_ADMIN, .request = 7, .admin = {"exercise.begin", "x", args, 2}};
    assert_false(core_admit(w->core, w->now, 1, &m));
    m.admin.name = "y";
    assert_true(core_admit(w->core, w->now, 1, &m));
}

static enum status_code role_put(struct world *w, const char *by, const char *name,
                                 struct text *may, size_t count)
{
    return apply(w, (struct command){.type = COMMAND_ROLE_PUT,
                                     .by = by,
                                     .command_role_put = {name, may, count}});
}

static void who_could_grant_root_before_the_permission_still_can(void **state)
{
    struct world *w = *state;
    struct text may[PERMISSION_COUNT_];
    world_replay_as(w, VERSION_5);
    for (unsigned p = 0; p < PERMISSION_COUNT_; p++) {
        may[p].text = permission_name(p);
    }
    assert_int_equal(role_put(w, "", "all", may, PERMISSION_COUNT_), STATUS_INVALID);
    assert_int_equal(role_put(w, "", "all", may, PERMISSION_EXERCISE_RUN), STATUS_OK);
    grant(w, "ada", "all", "cluster");
    grant(w, "sam", "security", "cluster");
    w->core->catalog.access.mode = ACCESS_ENFORCE;
    assert_int_equal(
        apply(w, (struct command){.type = COMMAND_BINDING_PUT,
                                  .by = "user/ada",
                                  .command_binding_put = {"bob", "root", "cluster", 0, ""}}),
        STATUS_OK);
    world_raise(w, VERSION_10);
    assert_int_equal(role_put(w, "user/sam", "x", &may[PERMISSION_EXERCISE_RUN], 1), STATUS_DENIED);
    assert_int_equal(role_put(w, "user/bob", "x", &may[PERMISSION_EXERCISE_RUN], 1), STATUS_OK);
}

/* ---- node.drain ---- */

static void a_drain_ends_by_itself(void **state)
{
    struct world *w = *state;
    assert_int_equal(begin(w, 1, "x", nullptr), STATUS_OK);
    assert_int_equal(step(w, 1, "node.drain", 2000), STATUS_OK);
    world_run(w, 1000);
    assert_int_equal(step(w, 2, "node.drain", 60000), STATUS_OK); /* prolongs nothing */
    user_query(w, 8, "nodes", "");
    expect_records(w, "state=draining");
    world_run(w, 1300);
    user_query(w, 8, "nodes", "");
    expect_records(w, "state=ready");
    assert_int_equal(verdict_of(w, 1), EXERCISE_RUNNING);
    forget_lines(w);
    user_call(w, 1, 9, "f", "x", 0);
    expect(w, "a1 start i1 f\n");
}

static void an_operators_cordon_outlasts_the_drain(void **state)
{
    struct world *w = *state;
    assert_int_equal(begin(w, 1, "x", nullptr), STATUS_OK);
    assert_int_equal(step(w, 1, "node.drain", 1000), STATUS_OK);
    user_admin(w, 7, "node.cordon", "n1", nullptr, nullptr);
    assert_int_equal(step(w, 2, "node.drain", 1000), STATUS_OK);
    world_run(w, 1000 + 2 * EXERCISE_LEASE_MS);
    assert_int_equal(verdict_of(w, 1), EXERCISE_ABANDONED);
    assert_int_equal(mode_of_n1(w), NODE_MODE_CORDONED);
}

/* ---- calls.fail and calls.slow ---- */

static void a_share_of_calls_fails_and_is_counted(void **state)
{
    struct world *w = warm(state);
    calls_fault(w, 500, 0);
    user_call(w, 1, 7, "f", "x", 0);
    world_tick(w, 20);
    expect(w,
           "u1 call_reply 7 FAILED exercise retries failed this attempt on purpose (calls.fail)\n");
    user_call(w, 1, 8, "f", "y", 0);
    assert_non_null(strstr(w->text, ".1 i1 y\n"));
    user_query(w, 9, "why", "f");
    expect_records(w, "exercise retries fails 50% of its attempts for another 10 s, 1 of 2 so far");
    user_query(w, 9, "exercises", "");
    expect_records(w, "affected=1");
}

static void injected_failures_cause_no_alert_or_rollback(void **state)
{
    struct world *w = *state;
    warm_with(w, 0);
    calls_fault(w, 1000, 0);
    for (uint64_t n = 0; n < 40; n++) {
        user_call(w, 1, 7 + n, "f", "x", 0);
        world_run(w, 50);
    }
    assert_int_equal(core_stats(w->core).calls_failed, 40);
    assert_null(strstr(w->text, "a1 "));
    user_query(w, 8, "alerts", "");
    assert_null(strstr(w->records, "object=f"));
    const struct digest second = world_revision(2);
    assert_memory_equal(&catalog_function_find(catalog(w), "f")->current, &second, sizeof second);
}

static void a_failed_durable_attempt_is_retried(void **state)
{
    struct world *w = *state;
    w->spec.retry_backoff_ms = w->spec.retry_cap_ms = 100;
    w->spec.retry_factor_milli = 1000;
    warm_with(w, 1);
    calls_fault(w, 500, 0);
    spawn(w, 7, "x");
    expect(w, "u1 spawn_reply 7 OK v2\n");
    world_run(w, 500);
    expect(w, "a1 invoke v2.2 i1 x\n");
}

static void a_slowed_attempt_leaves_late_with_what_remains_of_its_timeout(void **state)
{
    struct world *w = warm(state);
    calls_fault(w, 1000, 300);
    spawn(w, 7, "x");
    world_tick(w, 250);
    expect(w, "u1 spawn_reply 7 OK v2\n");
    world_tick(w, 100);
    expect(w, "a1 invoke v2.1 i1 x\n");
    assert_int_equal(w->last.timeout_ms, w->spec.timeout_ms - 350);
}

static void a_delay_beyond_the_timeout_is_a_timeout(void **state)
{
    struct world *w = warm(state);
    calls_fault(w, 1000, 5000);
    user_call(w, 1, 7, "f", "x", 200);
    world_run(w, 300);
    expect(w, "u1 call_reply 7 TIMEOUT exercise retries delayed this attempt beyond its timeout "
              "(calls.slow)\n");
}

static void a_stop_releases_held_calls_before_it_is_committed(void **state)
{
    struct world *w = warm(state);
    calls_fault(w, 1000, 5000);
    user_call(w, 1, 7, "f", "x", 0);
    w->hold = true;
    exercise_runs_stop(w->core, w->now, RUN(1), "user/otto");
    world_tick(w, 20);
    expect(w, "a1 invoke v2.1 i1 x\n");
}

static void a_held_call_frees_its_slot_and_never_counts_as_run(void **state)
{
    struct world *w = warm(state);
    calls_fault(w, 1000, 500);
    user_call(w, 2, 7, "f", "x", 0);
    user_close(w, 2);
    expect(w, "");
    user_call(w, 1, 8, "f", "y", 0);
    assert_int_equal(core_stats(w->core).running, 1);
    world_follow(w, "s2");
    assert_non_null(strstr(w->text, "u1 call_reply 8 NOT_LEADER"));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup_exercises, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(one_run_is_open_at_a_time_except_in_other_namespaces),
        TEST(a_step_is_committed_once_and_only_for_frozen_targets),
        TEST(a_run_is_abandoned_within_five_seconds_of_its_fault),
        TEST(a_new_leader_gives_the_conductor_time_to_renew),
        TEST(a_run_of_a_function_is_short),
        TEST(the_setting_stops_and_forbids_all),
        TEST(a_follower_takes_a_stop_and_commits_it_when_it_leads),
        TEST(only_a_verdict_ends_the_overdue_alert),
        TEST(a_failure_stands_until_its_subject_passes),
        TEST(the_failures_of_a_record_are_bounded),
        TEST(an_unattended_refusal_raises_an_alert_until_a_verdict),
        TEST(a_timer_that_never_runs_becomes_overdue),
        TEST(a_timer_outlasts_its_function),
        TEST(only_a_verdict_ends_the_alert_of_an_abandoned_run),
        TEST(a_run_that_a_scheduler_has_stopped_is_abandoned),
        TEST(a_held_fault_ends_with_its_release_or_its_lease),
        TEST(a_namespace_displaces_only_its_own_records),
        TEST(a_snapshot_keeps_a_run_and_a_backup_abandons_it),
        TEST(the_audit_record_has_the_digest_of_the_report),
        TEST(an_author_exercises_only_functions_of_their_namespace),
        TEST(an_author_cannot_replace_a_record_of_the_cluster),
        TEST(a_drain_ends_by_itself),
        TEST(an_operators_cordon_outlasts_the_drain),
        TEST(a_share_of_calls_fails_and_is_counted),
        TEST(injected_failures_cause_no_alert_or_rollback),
        TEST(a_failed_durable_attempt_is_retried),
        TEST(a_slowed_attempt_leaves_late_with_what_remains_of_its_timeout),
        TEST(a_delay_beyond_the_timeout_is_a_timeout),
        TEST(a_stop_releases_held_calls_before_it_is_committed),
        TEST(a_held_call_frees_its_slot_and_never_counts_as_run),
        cmocka_unit_test_setup_teardown(who_could_grant_root_before_the_permission_still_can, setup,
                                        world_teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
