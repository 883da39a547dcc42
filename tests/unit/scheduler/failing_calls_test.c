/* The alert calls_fail, on the function a/f. */
#include "tests/unit/scheduler/gate_world.h"

#include "scheduler/state/access_private.h"

#include <stdcountof.h>

#define ROLLBACK_TO(revision) "skep function rollback a/f --revision " revision "ab00000000"

/* One call after another, each of which ends with the code. */
static void calls(struct world *w, unsigned count, enum status_code code)
{
    for (unsigned k = 0; k < count; k++) {
        assert_true(call(w, OLGA, 1, "a/f"));
        if (strstr(w->text, "invoke") == nullptr) {
            world_run(w, 50);
            agent_ready(w, 1, w->instances.count);
        }
        assert_non_null(strstr(w->text, "invoke"));
        agent_result(w, 1, w->invocations.count, 1, w->instances.count, code, "own words");
    }
}

/* The revision becomes current while no instance runs. */
static void deploy(struct world *w, unsigned revision)
{
    if (w->instances.count > 1) {
        agent_ended(w, 1, w->instances.count, STATUS_OK, "");
    }
    world_deploy(w, "a/f", revision);
    world_run(w, 100);
}

/* command NULL: there is no alert. The function's health must agree. */
static void expect_alert(struct world *w, const char *command)
{
    assert_true(ask(w, OLGA, "functions", "a/f"));
    assert_int_equal(strstr(w->records, "health=calls_fail") != nullptr, command != nullptr);
    assert_null(strstr(w->records, "own words"));
    assert_true(ask(w, ALICE, "alerts", ""));
    assert_int_equal(strstr(w->records, "calls_fail/a/f") != nullptr, command != nullptr);
    expect_records(w, command == nullptr ? "" : command);
}

static void a_revision_that_fails_its_calls_names_the_rollback(void **state)
{
    struct world *w = *state;
    calls(w, 3, STATUS_OK);
    deploy(w, 3);
    calls(w, 2, STATUS_FAILED);
    expect_alert(w, nullptr);
    calls(w, 1, STATUS_FAILED);
    expect_alert(w, ROLLBACK_TO("01"));
    expect_records(
        w, "3 of its last 3 calls failed, the last with FAILED; that began with revision 03ab");
    assert_int_equal(catalog_function_find(core_catalog(w->core), "a/f")->current.v[0], 3);
    user_admin(w, 7, "function.rollback", "a/f", "revision", "01ab");
    expect_alert(w, nullptr);
}

static void a_developer_learns_of_it_without_traffic(void **state)
{
    struct world *w = *state;
    calls(w, 1, STATUS_OK);
    deploy(w, 3);
    calls(w, 3, STATUS_CRASHED);
    agent_ended(w, 1, w->instances.count, STATUS_OK, "");
    world_run(w, 20 * 60 * 1000);
    expect_alert(w, ROLLBACK_TO("01"));
    assert_false(ask(w, OLGA, "alerts", ""));
    static const char *const own[] = {"why", "function", "recent_functions"};
    for (size_t k = 0; k < countof(own); k++) {
        assert_true(ask(w, OLGA, own[k], "a/f"));
        expect_records(w, ROLLBACK_TO("01"));
        (void)ask(w, NOBODY, own[k], "a/f");
        assert_null(strstr(w->records, "rollback"));
    }
    world_tick(w, 24 * 3600 * 1000);
    expect_alert(w, nullptr);
}

static void successes_clear_it(void **state)
{
    struct world *w = *state;
    calls(w, 20, STATUS_FAILED);
    calls(w, 4, STATUS_OK);
    expect_alert(w, "skep logs a/f");
    calls(w, 1, STATUS_OK);
    expect_alert(w, nullptr);
    calls(w, 1, STATUS_FAILED);
    expect_alert(w, nullptr);
}

static void lucky_calls_do_not_clear_it(void **state)
{
    struct world *w = *state;
    for (int round = 0; round < 6; round++) {
        calls(w, 3, STATUS_FAILED);
        calls(w, 2, STATUS_OK);
    }
    calls(w, 7, STATUS_OK);
    expect_alert(w, "18 of its last 37 calls failed");
    calls(w, 2, STATUS_OK);
    expect_alert(w, nullptr);
}

static void a_revision_that_has_worked_is_not_blamed(void **state)
{
    struct world *w = *state;
    calls(w, 1, STATUS_OK);
    deploy(w, 3);
    calls(w, 10, STATUS_OK);
    calls(w, 3, STATUS_FAILED);
    expect_alert(w, nullptr);
    world_run(w, 10000);
    expect_alert(w, "skep logs a/f");
}

static void nor_is_one_whose_predecessor_failed_too(void **state)
{
    struct world *w = *state;
    calls(w, 3, STATUS_FAILED);
    deploy(w, 3);
    expect_alert(w, nullptr);
    calls(w, 3, STATUS_FAILED);
    expect_alert(w, "skep logs a/f");
}

static void after_a_fix_that_fails_too_the_rollback_skips_the_broken_revision(void **state)
{
    struct world *w = *state;
    calls(w, 1, STATUS_OK);
    deploy(w, 3);
    calls(w, 3, STATUS_FAILED);
    deploy(w, 4);
    calls(w, 3, STATUS_FAILED);
    expect_alert(w, ROLLBACK_TO("01"));
}

static void calls_that_were_canceled_do_not_count(void **state)
{
    calls(*state, 5, STATUS_CANCELED);
    expect_alert(*state, nullptr);
}

static void the_retries_of_one_invocation_count_once(void **state)
{
    struct world *w = *state;
    w->spec.retries_max = 5;
    w->spec.idle_ms = 3600000;
    deploy(w, 3);
    user_spawn(w, ALICE, 1, &(struct spawn){.function = "a/f"});
    world_run(w, 100);
    agent_ready(w, 1, 2);
    for (uint32_t attempt = 1; attempt <= 4; attempt++) {
        assert_non_null(strstr(w->text, "invoke v3."));
        forget_lines(w);
        agent_durable_result(w, 1, 3, attempt, 2, STATUS_FAILED, "own words");
        world_run(w, 20000);
    }
    expect_alert(w, nullptr);
}

/* No two failures follow each other. */
static void minute(struct world *w, unsigned failures, unsigned successes)
{
    for (unsigned k = 0; k < failures + successes; k++) {
        w->invocations.count = 0; /* The world can name only a few. */
        calls(w, 1, k < 2 * failures && k % 2 == 0 ? STATUS_FAILED : STATUS_OK);
    }
    world_run(w, 60000);
}

static void a_share_that_fails_for_two_minutes_raises_it(void **state)
{
    struct world *w = *state;
    w->spec.idle_ms = 3600000;
    deploy(w, 3);
    calls(w, 10, STATUS_OK);
    minute(w, 3, 57);
    expect_alert(w, nullptr);
    minute(w, 3, 57);
    expect_alert(w, "3 of 60 calls failed in a minute, the last with FAILED");
    minute(w, 3, 58);
    expect_alert(w, nullptr);
    minute(w, 2, 2);
    minute(w, 3, 10);
    expect_alert(w, nullptr);
    minute(w, 3, 10);
    expect_alert(w, "skep logs a/f");
    deploy(w, 4);
    expect_alert(w, nullptr);
}

static void only_who_may_read_the_error_gets_its_quote(void **state)
{
    struct world *w = *state;
    calls(w, 3, STATUS_FAILED);
    expect_alert(w, "the last with FAILED; last error: own words ");
    grant(w, "nobody", "viewer", "a");
    assert_true(ask(w, NOBODY, "function_alerts", ""));
    expect_records(w, "calls_fail/a/f");
    assert_null(strstr(w->records, "own words"));
    assert_null(strstr(w->records, "hidden"));

    ALICE_DOES(w, NAMESPACE_SET, namespace_set, .name = "a", .is_private = "yes", .gvisor = "");
    expect_alert(w, "skep logs a/f");
    assert_null(strstr(w->records, "own words"));
    assert_true(ask(w, OLGA, "function_alerts", "a/f"));
    expect_records(w, "last error: own words ");
}

static void a_quote_is_one_line_of_whole_characters(void **state)
{
    struct world *w = *state;
    char error[256];
    (void)snprintf(error, sizeof error, "%0199d\xc3\xa4", 7);
    const char *const errors[] = {"first\nsecond", error};
    const char *const quotes[] = {"last error: first command=", "007 command="};
    calls(w, 3, STATUS_FAILED);
    for (size_t k = 0; k < countof(errors); k++) {
        assert_true(call(w, OLGA, 1, "a/f"));
        agent_result(w, 1, w->invocations.count, 1, w->instances.count, STATUS_FAILED, errors[k]);
        expect_alert(w, quotes[k]);
    }
}

static void health_is_the_worst_that_is_true(void **state)
{
    struct world *w = *state;
    assert_true(ask(w, ALICE, "function", "a/f"));
    expect_records(w, "health=idle");
    assert_true(call(w, OLGA, 1, "a/f"));
    world_run(w, 50);
    assert_true(ask(w, ALICE, "function", "a/f"));
    expect_records(w, "health=starting");
    agent_ready(w, 1, w->instances.count);
    assert_true(ask(w, ALICE, "function", "a/f"));
    expect_records(w, "health=healthy");
    assert_true(call(w, OLGA, 2, "a/f"));
    assert_true(ask(w, ALICE, "function", "a/f"));
    expect_records(w, "health=at_limit");
    assert_true(ask(w, ALICE, "function", "hidden/f"));
    expect_records(w, "health=dead_letters");
    w->spec.cpu_millis = 2 * WORLD_CPU;
    w->spec.scale_min = 1;
    world_deploy(w, "a/huge", 5);
    world_run(w, 1000);
    assert_true(ask(w, ALICE, "function", "a/huge"));
    expect_records(w, "health=waiting");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_revision_that_fails_its_calls_names_the_rollback),
        TEST(a_developer_learns_of_it_without_traffic),
        TEST(successes_clear_it),
        TEST(lucky_calls_do_not_clear_it),
        TEST(a_revision_that_has_worked_is_not_blamed),
        TEST(nor_is_one_whose_predecessor_failed_too),
        TEST(after_a_fix_that_fails_too_the_rollback_skips_the_broken_revision),
        TEST(calls_that_were_canceled_do_not_count),
        TEST(the_retries_of_one_invocation_count_once),
        TEST(a_share_that_fails_for_two_minutes_raises_it),
        TEST(only_who_may_read_the_error_gets_its_quote),
        TEST(a_quote_is_one_line_of_whole_characters),
        TEST(health_is_the_worst_that_is_true),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
