/* How checks and functions are read, measured and judged. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/exercise/checks.h"
#include "cli/exercise/exercise_source.h"
#include "cli/exercise/user_functions.h"
#include "cli/exercise/verdict.h"
#include "cli/exercise/workload.h"

#include <string.h>

#define HEAD "exercise: a\nload: {calls: 5/s}\nsteps: [{fault: process.kill, on: leader}]\n"
#define LIMITS HEAD "criteria: {rto: 10s}\nabort: {user_errors: 20%}\n"
#define SECOND_US UINT64_C(1000000)

static struct exercise e;
static struct trial t;
static struct user_functions u;
static struct errmsg msg;

static int teardown(void **state)
{
    (void)state;
    trial_close(&t);
    exercise_close(&e);
    e = (struct exercise){.steps_count = 0};
    t = (struct trial){.quiet = true};
    u = (struct user_functions){.term = 0};
    return 0;
}

static bool parses(const char *text)
{
    (void)teardown(NULL);
    return status_is_ok(exercise_parse(&e, "f", bytes_of(text, strlen(text)), &msg));
}

/* The run is 100 s old, and its probe has recovered at once. */
static void begin(const char *text)
{
    assert_true(parses(text));
    trial_init(&t, &e);
    t.began_monotonic_us -= 100 * SECOND_US;
    t.steps[0].ordered = t.steps[0].took_effect = true;
    trial_measured(&t, CRITERION_RTO, 388);
}

static void tell(const char *name, const char *successes, const char *errors, const char *outage_ms)
{
    struct pair fields[] = {{.key = "name", .value = name},
                            {.key = "successes", .value = successes},
                            {.key = "errors", .value = errors},
                            {.key = "outage_ms", .value = outage_ms},
                            {.key = "outage_open", .value = t.during_us == 0 ? "true" : "false"}};
    user_functions_take(&u, &t, &(struct record){fields, sizeof fields / sizeof fields[0]});
}

static void judge(void)
{
    user_functions_finish(&u, &t);
    verdict_judge(&t);
}

static void the_worst_function_decides_and_not_the_sum(void **state)
{
    (void)state;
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
}

static void an_excused_function_is_listed_and_not_judged(void **state)
{
    (void)state;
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

static void the_counters_of_a_new_leader_add_to_the_earlier_ones(void **state)
{
    (void)state;
    begin(LIMITS);
    u.term = 1;
    tell("pay", "5", "0", "0");
    t.during_us = SECOND_US;
    tell("pay", "8", "0", "0");
    u.term = 2;
    tell("pay", "9", "0", "0");
    judge();
    assert_int_equal(t.subjects[0].ok, 12);
    assert_false(workload_is_platform_only(&t));
}

static void a_checks_recovery_is_within_an_interval_of_the_outage(void **state)
{
    (void)state;
    for (uint64_t from_us = 10 * SECOND_US; from_us < 11 * SECOND_US; from_us += 70000) {
        for (uint64_t outage_us = 0; outage_us < 9 * SECOND_US; outage_us += 830000) {
            struct samples all = {0};
            struct subject s = {0};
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

static void a_check_that_fails_or_hangs_fails_the_guard(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {LIMITS "checks: {a: {run: ['true']}, b: {run: 'echo no >&2; exit 3'}}",
         "b: exit code 3: no"},
        {LIMITS "checks: {a: {run: [sleep, '1000'], timeout: 50ms}}", "a: it timed out"},
        {LIMITS "checks: {a: {run: 'yes >&2'}}", "a: it wrote over 1 MiB"},
        {LIMITS "checks: {a: {run: [/no/such/program]}}", "/no/such/program"},
        {LIMITS "checks: {a: {run: [test, 'a b', =, 'a b']}}", "succeed"}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        begin(cases[i][0]);
        static atomic_bool never;
        checks_guard(&t, &never);
        assert_non_null(strstr(t.guards[0].value, cases[i][1]));
        assert_int_equal(t.guards[0].ok, strcmp(cases[i][1], "succeed") == 0);
    }
}

static void a_mistake_in_a_check_gets_its_line(void **state)
{
    (void)state;
    static const char *const cases[][2] = {{LIMITS "checks: [a]", "expected checks by name"},
                                           {LIMITS "checks: {a: {every: 1s}}", "is missing"},
                                           {LIMITS "checks: {a: {run: []}}", "empty"},
                                           {LIMITS "checks: {a: {run: ' '}}", "empty"},
                                           {LIMITS "checks: {a: {run: {b: c}}}", "run"},
                                           {LIMITS "checks: {a: {run: b, every: 1ms}}", "every"},
                                           {LIMITS "checks: {'A!': {run: b}}", "name"}};
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        assert_false(parses(cases[i][0]));
        assert_non_null(strstr(msg.text, "f:6:"));
        if (strstr(msg.text, cases[i][1]) == NULL) {
            fail_msg("%s", msg.text);
        }
    }
    assert_false(parses(HEAD "criteria: {cut: 0}"));
    assert_non_null(strstr(msg.text, "without load.web"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(the_worst_function_decides_and_not_the_sum, teardown),
        cmocka_unit_test_teardown(an_excused_function_is_listed_and_not_judged, teardown),
        cmocka_unit_test_teardown(the_counters_of_a_new_leader_add_to_the_earlier_ones, teardown),
        cmocka_unit_test_teardown(a_checks_recovery_is_within_an_interval_of_the_outage, teardown),
        cmocka_unit_test_teardown(a_check_that_fails_or_hangs_fails_the_guard, teardown),
        cmocka_unit_test_teardown(a_mistake_in_a_check_gets_its_line, teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
