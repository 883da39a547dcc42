/* The instance that a deploy asks for, to learn whether its revision starts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/scaling/trial_starts.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

static void request(struct world *w, const char *function, unsigned revision)
{
    const struct digest id = world_revision(revision);
    trial_start_request(w->core, function, &id);
}

static void deploy(struct world *w, const char *function, unsigned revision)
{
    world_deploy(w, function, revision);
    request(w, function, revision);
}

static void expect_function(struct world *w, const char *function, const char *text)
{
    user_query(w, 3, "function", function);
    expect_records(w, text);
    forget_lines(w);
}

/* Instances `first` and the next two start one after the other, and exit. */
static void fail_three_starts(struct world *w, unsigned first)
{
    for (unsigned n = first; n < first + 3; n++) {
        world_run(w, 1100);
        assert_non_null(strstr(w->text, "a1 start"));
        forget_lines(w);
        agent_ended(w, 1, n, STATUS_CRASHED, "exit code 1: no module");
    }
    world_run(w, 100);
}

/* Revision 2 of "g" has served as i1, and is scaled to zero. */
static void have_served(struct world *w)
{
    deploy(w, "g", 2);
    world_run(w, 100);
    agent_ready(w, 1, 1);
    world_run(w, 1500);
    agent_ended(w, 1, 1, STATUS_OK, "");
    forget_lines(w);
}

static void one_instance_starts_and_stops_when_it_is_idle(void **state)
{
    struct world *w = *state;
    deploy(w, "g", 2);
    expect_function(w, "g", "start=starting");
    world_run(w, 5000);
    expect(w, "a1 start i1 g\n");
    agent_ready(w, 1, 1);
    expect_function(w, "g", "trial=passed");
    world_run(w, 1500);
    assert_non_null(strstr(w->text, "a1 stop i1"));
    agent_ended(w, 1, 1, STATUS_OK, "");
    forget_lines(w);
    world_run(w, 5000);
    expect(w, "");
}

static void nothing_starts_without_a_request_for_the_current_revision(void **state)
{
    struct world *w = *state;
    world_deploy(w, "g", 2);
    request(w, "g", 3);
    request(w, "absent", 2);
    world_run(w, 500);
    expect(w, "");
    expect_function(w, "g", "trial=none");
}

static void a_revision_that_has_served_is_not_tried_again(void **state)
{
    struct world *w = *state;
    have_served(w);
    deploy(w, "g", 2);
    world_run(w, 500);
    expect(w, "");
    expect_function(w, "g", "trial=passed");
}

static void an_only_revision_that_fails_stays_and_is_tried_by_the_next_deploy(void **state)
{
    struct world *w = *state;
    deploy(w, "g", 2);
    fail_three_starts(w, 1);
    world_run(w, 60000);
    expect(w, "");
    expect_function(w, "g", "start=failed");
    expect_function(w, "g", "failed_starts=3 failed_why=exit code 1: no module failed_instance=i-");
    deploy(w, "g", 2);
    expect_function(w, "g", "start=starting");
    world_run(w, 100);
    expect(w, "a1 start i4 g\n");
}

static void a_function_at_zero_goes_back_to_the_revision_that_served(void **state)
{
    struct world *w = *state;
    have_served(w);
    deploy(w, "g", 3);
    fail_three_starts(w, 2);
    expect_function(w, "g", " revision=02ab");
    expect_function(w, "g", "failed_revision=03ab");
    world_run(w, 5000);
    expect(w, "");
}

static void the_trial_runs_until_the_rollback_is_committed(void **state)
{
    struct world *w = *state;
    have_served(w);
    deploy(w, "g", 3);
    w->hold = true;
    fail_three_starts(w, 2);
    expect_function(w, "g", "trial=running");
    world_commit(w);
    expect_function(w, "g", "trial=passed");
}

static void a_rolling_update_needs_no_second_instance(void **state)
{
    struct world *w = *state;
    have_warm(w);
    deploy(w, "f", 2);
    world_run(w, 500);
    expect(w, "a1 start i2 f\n");
}

static void without_free_capacity_nothing_is_preempted(void **state)
{
    struct world *w = *state;
    w->spec.idle_ms = 3600000;
    world_deploy(w, "f", 9);
    have_warm(w);
    w->spec.memory_bytes = WORLD_MEMORY;
    w->spec.priority = 9;
    deploy(w, "g", 2);
    world_run(w, 60000);
    expect(w, "");
    expect_function(w, "g", "start=idle start_why= trial=skipped trial_why=1 node");
}

static void a_node_that_keeps_refusing_ends_the_trial(void **state)
{
    struct world *w = *state;
    deploy(w, "g", 2);
    for (unsigned n = 1, rounds = 0; rounds < 200; rounds++) {
        world_run(w, 50);
        if (w->instances.count == n) {
            agent_ended(w, 1, n++, STATUS_LIMIT, "the disk is full");
        }
    }
    expect_function(w, "g", "trial=skipped trial_why=n1: the disk is full");
    world_run(w, 60000);
    expect(w, "");
}

static void a_new_leader_must_be_asked_again(void **state)
{
    struct world *w = *state;
    deploy(w, "g", 2);
    world_follow(w, "127.0.0.1:2");
    world_lead(w, WORLD_TERM);
    agent_register_empty(w, 1);
    world_run(w, 500);
    expect_function(w, "g", "start=idle start_why= trial=none");
    request(w, "g", 2);
    world_run(w, 100);
    expect(w, "a1 start i1 g\n");
}

static void an_outcome_says_when_starts_keep_failing(void **state)
{
    struct world *w = *state;
    world_deploy(w, "g", 2);
    user_spawn(w, 1, 7, &(struct spawn){.function = "g"});
    user_outcome(w, 1, 8, 1, 0);
    assert_non_null(strstr(w->text, "outcome 8 v1 queued"));
    fail_three_starts(w, 1);
    user_outcome(w, 1, 8, 1, 0);
    assert_non_null(strstr(w->text, "(start_failed: g does not start: exit code 1: no module)"));
}

static void an_outcome_says_when_no_node_can_ever_fit(void **state)
{
    struct world *w = *state;
    w->spec.gpu_count = 1;
    world_deploy(w, "g", 2);
    user_spawn(w, 1, 7, &(struct spawn){.function = "g"});
    world_run(w, 100);
    user_outcome(w, 1, 8, 1, 0);
    assert_non_null(strstr(w->text, "(no_fit: g fits on no node: 1 node"));
    expect_function(w, "g", "stalled=no_fit");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, world_setup_led, world_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(one_instance_starts_and_stops_when_it_is_idle),
        TEST(nothing_starts_without_a_request_for_the_current_revision),
        TEST(a_revision_that_has_served_is_not_tried_again),
        TEST(an_only_revision_that_fails_stays_and_is_tried_by_the_next_deploy),
        TEST(a_function_at_zero_goes_back_to_the_revision_that_served),
        TEST(the_trial_runs_until_the_rollback_is_committed),
        TEST(a_rolling_update_needs_no_second_instance),
        TEST(without_free_capacity_nothing_is_preempted),
        TEST(a_node_that_keeps_refusing_ends_the_trial),
        TEST(a_new_leader_must_be_asked_again),
        TEST(an_outcome_says_when_starts_keep_failing),
        TEST(an_outcome_says_when_no_node_can_ever_fit),
    };
    return cmocka_run_group_tests_name("trial_starts", tests, NULL, NULL);
}
