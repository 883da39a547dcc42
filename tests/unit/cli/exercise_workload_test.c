/* How checks and functions are read, measured and judged. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/exercise/checks.h"
#include "cli/exercise/exercise_source.h"
#include "cli/exercise/user_functions.h"
#include "cli/exercise/verdict.h"
#include "cli/exercise/workload.h"

#include <stdio.h>
#include <string.h>

#define HEAD "exercise: a\nload: {calls: 5/s}\nsteps: [{fault: process.kill, on: leader}]\n"
#define LIMITS HEAD "criteria: {rto: 10s}\nabort: {user_errors: 20%}\n"
#define LOST(on)                                                                                   \
    "exercise: a\nload: {calls: 5/s}\ncriteria: {rto: 10s}\n"                                      \
    "steps: [{fault: node.lost, on: " on ", for: 5s}]\n"
constexpr uint64_t SECOND_US = 1000000;

static struct exercise e;
static struct exercise_trial t;
static struct user_functions u;
static struct errmsg msg;

static int teardown(void **)
{
    trial_close(&t);
    exercise_close(&e);
    e = (struct exercise){.steps_count = 0};
    t = (struct exercise_trial){.quiet = true};
    u = (struct user_functions){.term = 0};
    return 0;
}

static bool parses(const char *text)
{
    (void)teardown(nullptr);
    return status_is_ok(exercise_parse(&e, "f", bytes_of(text, strlen(text)), &msg));
}

/* The run is 100 s old, and its probe has recovered at once. */
static void begin(const char *text)
{
    assert_true(parses(text));
    trial_init(&t, &e);
    t.began_monotonic_us -= 100 * SECOND_US;
    static const char *targets[] = {"scheduler/s1", "agent/n1"};
    t.steps[0].targets = &targets[e.steps[0].fault == STEP_NODE_LOST];
    t.steps[0].targets_count = 1;
    t.steps[0].ordered = t.steps[0].took_effect = t.steps[0].spares_quorum = true;
    trial_measured(&t, CRITERION_RTO, 388);
}

static void tell(const char *name, const char *successes, const char *errors, const char *outage_ms)
{
    struct pair fields[] = {{.key = "name", .value = name},
                            {.key = "successes", .value = successes},
                            {.key = "errors", .value = errors},
                            {.key = "outage_ms", .value = outage_ms},
                            {.key = "outage_open", .value = t.during_us == 0 ? "true" : "false"}};
    user_functions_take(&u, &t, &(struct record){fields, countof(fields)});
}

static void judge(void)
{
    user_functions_finish(&u, &t);
    verdict_judge(&t);
}

/* ---- The rule ---- */

static void only_what_was_hit_and_served_within_its_limit_passes(void **state)
{
    (void)state;
#define GOOD .kind = SUBJECT_FUNCTION, .limit = {true, 10000}
#define BACK(seconds) .outage = {(seconds) * SECOND_US, true }
    static const struct {
        struct subject subject;
        enum verdict verdict;
        const char *doubt;
    } cases[] = {
        {{GOOD, BACK(10), .hit = 1, .served = 1}, VERDICT_PASSED, nullptr},
        {{GOOD, BACK(11), .hit = 1, .served = 1}, VERDICT_FAILED, nullptr},
        {{GOOD, BACK(11)}, VERDICT_FAILED, nullptr},
        {{GOOD, BACK(0), .hit = 1, .served = 1, .fails_too_often = true}, VERDICT_FAILED, nullptr},
        {{GOOD, BACK(0), .served = 1}, VERDICT_NOT_MEASURED, "no fault hit it"},
        {{GOOD, BACK(4), .hit = 1, .was_down = true}, VERDICT_NOT_MEASURED, "the fault ended"},
        {{GOOD, BACK(0), .hit = 3, .served = 1}, VERDICT_NOT_MEASURED, "it served nothing"},
        {{GOOD, .hit = 1, .served = 1}, VERDICT_NOT_MEASURED, "it was not seen to recover"},
        {{GOOD, BACK(0), .hit = 1, .served = 1, .is_blind = true},
         VERDICT_NOT_MEASURED,
         "no leader"},
        {{GOOD, BACK(4), .hit = 1, .served = 1, .unseen_us = 6 * SECOND_US},
         VERDICT_PASSED,
         nullptr},
        {{GOOD, BACK(4), .hit = 1, .served = 1, .unseen_us = 7 * SECOND_US},
         VERDICT_NOT_MEASURED,
         "it was unseen"},
        {{GOOD, BACK(0), .hit = 1, .served = 1, .lacks_steps = true},
         VERDICT_NOT_MEASURED,
         "not every"},
        {{GOOD, BACK(60), .hit = 1, .excuse = "excused"}, VERDICT_NOT_MEASURED, "excused"},
        {{.kind = SUBJECT_FUNCTION, BACK(0), .hit = 1, .served = 1},
         VERDICT_NOT_MEASURED,
         "the exercise has no rto"},
        {{.kind = SUBJECT_CHECK, BACK(0), .hit = 1, .served = 1}, VERDICT_PASSED, nullptr},
        {{.kind = SUBJECT_CHECK, BACK(0), .hit = 1, .served = 1, .failed = 1},
         VERDICT_FAILED,
         nullptr}};
    for (size_t i = 0; i < countof(cases); i++) {
        const char *doubt = subject_doubt(&cases[i].subject);
        assert_int_equal(subject_verdict(&cases[i].subject), cases[i].verdict);
        assert_true(cases[i].doubt == nullptr ? doubt == nullptr
                                              : strstr(doubt, cases[i].doubt) == doubt);
    }
}

/* A request each second. Those in [from_s, to_s) hang until to_s, and then succeed. */
static bool serves_at(uint64_t end_s, uint64_t from_s, uint64_t to_s)
{
    struct samples all = {};
    for (uint64_t s = 0; s < 30; s++) {
        const uint64_t answered_s = s >= from_s && s < to_s ? to_s : s;
        assert_true(samples_add(&all, s * SECOND_US));
        all.items[s] = (struct sample){s * SECOND_US, s * SECOND_US, answered_s * SECOND_US + 1000,
                                       .succeeded = true};
    }
    const bool serves =
        samples_service(&all, (struct span){5 * SECOND_US, end_s * SECOND_US}).serves;
    samples_close(&all);
    return serves;
}

static void requests_that_hang_until_the_fault_ends_were_not_served(void **)
{
    assert_true(serves_at(20, 0, 0));
    assert_true(serves_at(20, 5, 19));
    assert_false(serves_at(20, 5, 20));
    assert_false(serves_at(20, 8, 20));
    assert_false(serves_at(5, 0, 0));
}

/* ---- Functions during a fault ---- */

/* The leader's next answer, a second later. No fault of a node hits the function `other`. */
static void second_passes(const char *successes, const char *on_nodes, const char *outage_ms)
{
    static unsigned count;
    char others[16];
    (void)snprintf(others, sizeof others, "%u", ++count);
    struct pair fields[] = {
        {.key = "name", .value = "model"},
        {.key = "successes", .value = successes},
        {.key = "on_nodes", .value = on_nodes},
        {.key = "outage_ms", .value = outage_ms},
        {.key = "outage_open", .value = outage_ms[0] != '0' ? "true" : "false"}};
    t.began_monotonic_us -= SECOND_US;
    user_functions_take(&u, &t, &(struct record){fields, countof(fields)});
    fields[0].value = "other";
    fields[1].value = others;
    user_functions_take(&u, &t, &(struct record){fields, 2});
    user_functions_taken(&u, &t);
}

static void fault_begins(const char *text, const char *on_nodes)
{
    begin(text);
    struct trial_step *s = &t.steps[0];
    s->ordered = false;
    u.step = s;
    second_passes("1", on_nodes, "0");
    second_passes("2", on_nodes, "0");
    s->ordered = true;
    t.during_us = s->ordered_us = s->begun_us = trial_now_us(&t);
    s->until_us = UINT64_MAX;
    second_passes("3", on_nodes, "0"); /* This success may be from before the fault. */
}

static const struct subject *fault_ends(void)
{
    t.steps[0].until_us = trial_now_us(&t);
    second_passes("50", "0", "0");
    judge();
    return &t.subjects[strcmp(t.subjects[0].name, "model") != 0];
}

static void a_function_that_only_the_end_of_the_fault_helps_does_not_pass(void **)
{
    fault_begins(LOST("{nodes: 1}"), "1");
    assert_true(user_functions_may_recover(&u, &t, 0));
    second_passes("3", "1", "1000");
    assert_true(user_functions_may_recover(&u, &t, 0));
    assert_int_equal(subject_verdict(fault_ends()), VERDICT_NOT_MEASURED);
    assert_string_equal(t.why, "the function model: the fault ended before it served again");

    fault_begins(LOST("{nodes: 1}"), "1");
    second_passes("3", "1", "1000");
    second_passes("4", "1", "0");
    assert_false(user_functions_may_recover(&u, &t, 0));
    assert_int_equal(subject_verdict(fault_ends()), VERDICT_PASSED);
    assert_string_equal(workload_verdict_name(&t), "passed");
    assert_string_equal(t.why, "no result for the function other");

    fault_begins(LOST("{nodes: 1}"), "1");
    t.began_monotonic_us -= 10 * SECOND_US;
    second_passes("3", "1", "10001");
    assert_false(user_functions_may_recover(&u, &t, 0));
    assert_int_equal(subject_verdict(fault_ends()), VERDICT_FAILED);
    assert_int_equal(verdict_of_platform(&t), VERDICT_NOT_MEASURED);
}

static void a_function_on_another_node_proves_nothing(void **)
{
    fault_begins(LOST("{nodes: 1}"), "0");
    second_passes("4", "0", "0");
    assert_int_equal(subject_verdict(fault_ends()), VERDICT_NOT_MEASURED);
    assert_string_equal(workload_verdict_name(&t), "passed (platform only)");

    fault_begins(LOST("'function:model'"), "0");
    second_passes("4", "0", "0");
    (void)fault_ends();
    assert_int_equal(t.verdict, VERDICT_NOT_MEASURED);
    assert_string_equal(t.why, "the function model: no fault hit it");
}

static void a_drain_hits_a_function_only_once_it_has_left(void **)
{
    fault_begins(LOST("{nodes: 1}"), "1");
    e.steps[0].fault = STEP_NODE_DRAIN;
    second_passes("4", "1", "0");
    assert_string_equal(subject_doubt(fault_ends()), "it still ran on a drained node");
}

static void a_function_is_unseen_without_a_quorum(void **)
{
    fault_begins("exercise: a\nload: {calls: 5/s}\ncriteria: {rto: 1m}\n"
                 "steps: [{fault: net.cut, on: schedulers, for: 20s}]\n",
                 "0");
    t.steps[0].spares_quorum = false;
    second_passes("4", "0", "0");
    t.began_monotonic_us -= 18 * SECOND_US;
    const struct subject *s = fault_ends();
    assert_true(s->is_blind && s->unseen_us >= 18 * SECOND_US);
    assert_int_equal(t.verdict, VERDICT_NOT_MEASURED);
}

/* The leader changes, and the function has had so much work that no gateway has routed. */
static uint64_t unseen_with(const char *unrouted, const char *gateways_watch)
{
    struct pair fields[] = {{.key = "name", .value = "model"},
                            {.key = "successes", .value = "1"},
                            {.key = "unrouted", .value = unrouted},
                            {.key = "gateways_watch", .value = gateways_watch}};
    begin(LIMITS);
    t.during_us = u.read_us = trial_now_us(&t);
    u.unseen_us = 4 * SECOND_US;
    user_functions_take(&u, &t, &(struct record){fields, countof(fields)});
    judge();
    return t.subjects[0].unseen_us;
}

static void the_gateways_watch_a_function_whose_calls_they_all_route(void **)
{
    assert_int_equal(unseen_with("0", "true"), 0);
    assert_int_equal(unseen_with("1", "true"), 4 * SECOND_US);
    assert_int_equal(unseen_with("0", "false"), 4 * SECOND_US);
}

static void a_check_is_hit_only_with_all_functions_that_it_may_call(void **)
{
    const char *spared;
    fault_begins(LOST("{nodes: 1}"), "1");
    assert_int_equal(user_functions_hit_check(&u, &t, 0, &spared), 0);
    assert_non_null(strstr(spared, "give --function"));
    t.callees[0] = (struct trial_callees){.names = {"other"}, .count = 1};
    assert_int_equal(user_functions_hit_check(&u, &t, 0, &spared), 0);
    assert_string_equal(spared, "no fault hit other");
    t.callees[0] = (struct trial_callees){.names = {"model"}, .count = 1};
    assert_int_equal(user_functions_hit_check(&u, &t, 0, &spared), STEP_BIT(0));
    workload_add(&t, SUBJECT_CHECK, "elsewhere")->served = STEP_BIT(0);
    (void)fault_ends();
    assert_string_equal(t.why, "the check elsewhere: no fault hit it");
}

/* The leader has not seen the function `model` for long enough, and a check has passed. */
static const char *verdict_with_check(const char *text, const char *callee, bool is_assumed)
{
    fault_begins(text, "1");
    second_passes("4", "1", "0");
    u.unseen_us = 20 * SECOND_US;
    t.callees[0] = (struct trial_callees){
        .names = {callee}, .count = callee != nullptr, .are_assumed = is_assumed};
    struct subject *check = workload_add(&t, SUBJECT_CHECK, "check-1");
    check->hit = check->served = STEP_BIT(0);
    check->callees = &t.callees[0];
    (void)fault_ends();
    return workload_verdict_name(&t);
}

static void a_check_counts_only_for_the_functions_that_it_names(void **)
{
    const char *const aimed = LOST("'function:model'"), *const any = LOST("{nodes: 1}");
    assert_string_equal(verdict_with_check(aimed, "model", false), "passed");
    assert_string_equal(verdict_with_check(aimed, "other", false), "not measured");
    assert_string_equal(verdict_with_check(aimed, "model", true), "not measured");
    assert_string_equal(verdict_with_check(any, "model", false), "passed");
    assert_string_equal(verdict_with_check(any, nullptr, true), "passed (platform only)");
}

static void another_command_is_another_check(void **)
{
    begin(LIMITS);
    struct subject s = {.kind = SUBJECT_CHECK, .name = "check-1", .detail = "./buy.sh"};
    const char *key = subject_key(&t, &s);
    assert_string_equal(subject_key(&t, &s), key);
    s.detail = "true";
    assert_string_not_equal(subject_key(&t, &s), key);
    s.name = "buy";
    assert_string_equal(subject_key(&t, &s), "check buy");
}

static void errors_within_the_limit_do_not_count_later(void **)
{
    begin(LIMITS);
    t.during_us = trial_now_us(&t);
    tell("pay", "0", "80", "0");
    t.began_monotonic_us -= 20 * SECOND_US;
    tell("pay", "50", "80", "0");
    assert_int_equal(t.verdict, VERDICT_NONE);
    tell("pay", "50", "130", "0");
    judge();
    assert_string_equal(t.why, "abort.user_errors: 50% of the calls of pay fail");
}

static void the_worst_function_decides_and_not_the_sum(void **)
{
    begin(LIMITS);
    t.during_us = SECOND_US;
    tell("busy", "100000", "0", "0");
    tell("pay", "50", "1", "24000");
    judge();
    assert_int_equal(t.verdict, VERDICT_FAILED);
    assert_non_null(strstr(t.why, "the function pay was down for 24"));
    assert_int_equal(t.values[CRITERION_RTO].value, 24000);

    begin(LIMITS);
    t.during_us = SECOND_US;
    tell("busy", "100000", "0", "0");
    tell("pay", "10", "10", "0");
    judge();
    assert_string_equal(t.why, "abort.user_errors: 50% of the calls of pay fail");
    assert_int_equal(t.verdict, VERDICT_FAILED);
}

static void an_excused_function_is_listed_and_not_judged(void **)
{
    begin(LIMITS);
    char excepted[] = "x,default/pay";
    assert_true(status_is_ok(exercise_adjust(&e, &(struct options){.except = excepted}, &msg)));
    tell("broken", "0", "40", "5000");
    t.during_us = SECOND_US;
    tell("broken", "0", "90", "60000");
    tell("pay", "0", "30", "24000");
    judge();
    assert_int_equal(t.verdict, VERDICT_PASSED);
    assert_true(workload_is_platform_only(&t));
    assert_string_equal(t.subjects[0].excuse, "failed before the fault");
    assert_int_equal(t.subjects[0].failed, 50);
    assert_string_equal(t.subjects[1].excuse, "excused by --except");
}

static void the_counters_of_a_new_leader_add_to_the_earlier_ones(void **)
{
    begin(LIMITS);
    u.term = 1;
    tell("pay", "5", "0", "0");
    t.during_us = SECOND_US;
    tell("pay", "8", "0", "0");
    u.term = 2;
    u.is_new_term = true;
    t.steps[0].until_us = UINT64_MAX;
    tell("pay", "9", "0", "0");
    u.seen_us[0] = trial_now_us(&t);
    judge();
    assert_int_equal(t.subjects[0].ok, 12);
    assert_int_equal(subject_verdict(&t.subjects[0]), VERDICT_PASSED);
    assert_false(workload_is_platform_only(&t));
}

static void a_checks_recovery_is_within_an_interval_of_the_outage(void **)
{
    for (uint64_t from_us = 10 * SECOND_US; from_us < 11 * SECOND_US; from_us += 70000) {
        for (uint64_t outage_us = 0; outage_us < 9 * SECOND_US; outage_us += 830000) {
            struct samples all = {};
            struct subject s = {};
            t.during_us = 5 * SECOND_US;
            for (uint64_t us = 0; us < 30 * SECOND_US; us += SECOND_US) {
                const bool fails = us >= from_us && us < from_us + outage_us;
                assert_true(samples_add(&all, us));
                all.items[all.count - 1] =
                    (struct sample){us, us, us, .succeeded = !fails, .failed = fails};
            }
            subject_measure(&s, &t, &all, SECOND_US);
            assert_in_range(s.outage.us + SECOND_US, outage_us, outage_us + 2 * SECOND_US);
            samples_close(&all);
        }
    }
}

static void a_check_that_fails_or_hangs_fails_the_guard(void **)
{
    static const char *const cases[][2] = {
        {LIMITS "checks: {a: {run: ['true']}, b: {run: 'echo no >&2; exit 3'}}",
         "b: exit code 3: no"},
        {LIMITS "checks: {a: {run: [sleep, '1000'], timeout: 50ms}}", "a: it timed out"},
        {LIMITS "checks: {a: {run: 'yes >&2'}}", "a: it wrote over 1 MiB"},
        {LIMITS "checks: {a: {run: [/no/such/program]}}", "/no/such/program"},
        {LIMITS "checks: {a: {run: [test, 'a b', =, 'a b']}}", "succeed"}};
    for (size_t i = 0; i < countof(cases); i++) {
        begin(cases[i][0]);
        static atomic_bool never;
        checks_guard(&t, &never);
        assert_non_null(strstr(t.guards[0].value, cases[i][1]));
        assert_int_equal(t.guards[0].ok, strcmp(cases[i][1], "succeed") == 0);
    }
}

static void a_mistake_in_a_check_gets_its_line(void **)
{
    static const char *const cases[][2] = {{LIMITS "checks: [a]", "expected checks by name"},
                                           {LIMITS "checks: {a: {every: 1s}}", "is missing"},
                                           {LIMITS "checks: {a: {run: []}}", "empty"},
                                           {LIMITS "checks: {a: {run: ' '}}", "empty"},
                                           {LIMITS "checks: {a: {run: {b: c}}}", "run"},
                                           {LIMITS "checks: {a: {run: b, every: 1ms}}", "every"},
                                           {LIMITS "checks: {'A!': {run: b}}", "name"}};
    for (size_t i = 0; i < countof(cases); i++) {
        assert_false(parses(cases[i][0]));
        assert_non_null(strstr(msg.text, "f:6:"));
        if (strstr(msg.text, cases[i][1]) == nullptr) {
            fail_msg("%s", msg.text);
        }
    }
    assert_false(parses(HEAD "criteria: {cut: 0}"));
    assert_non_null(strstr(msg.text, "without load.web"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(only_what_was_hit_and_served_within_its_limit_passes, teardown),
        cmocka_unit_test_teardown(requests_that_hang_until_the_fault_ends_were_not_served,
                                  teardown),
        cmocka_unit_test_teardown(a_function_that_only_the_end_of_the_fault_helps_does_not_pass,
                                  teardown),
        cmocka_unit_test_teardown(a_function_on_another_node_proves_nothing, teardown),
        cmocka_unit_test_teardown(a_drain_hits_a_function_only_once_it_has_left, teardown),
        cmocka_unit_test_teardown(the_gateways_watch_a_function_whose_calls_they_all_route,
                                  teardown),
        cmocka_unit_test_teardown(a_function_is_unseen_without_a_quorum, teardown),
        cmocka_unit_test_teardown(a_check_is_hit_only_with_all_functions_that_it_may_call,
                                  teardown),
        cmocka_unit_test_teardown(a_check_counts_only_for_the_functions_that_it_names, teardown),
        cmocka_unit_test_teardown(another_command_is_another_check, teardown),
        cmocka_unit_test_teardown(errors_within_the_limit_do_not_count_later, teardown),
        cmocka_unit_test_teardown(the_worst_function_decides_and_not_the_sum, teardown),
        cmocka_unit_test_teardown(an_excused_function_is_listed_and_not_judged, teardown),
        cmocka_unit_test_teardown(the_counters_of_a_new_leader_add_to_the_earlier_ones, teardown),
        cmocka_unit_test_teardown(a_checks_recovery_is_within_an_interval_of_the_outage, teardown),
        cmocka_unit_test_teardown(a_check_that_fails_or_hangs_fails_the_guard, teardown),
        cmocka_unit_test_teardown(a_mistake_in_a_check_gets_its_line, teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
