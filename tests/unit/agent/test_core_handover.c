/* Results for a former leader, and the orderly exit. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/agent/recording.h"

#include <string.h>

/* Call v1 of peer 1 runs in instance i1, and peer 2 has taken over. */
static void have_former(struct recording *r)
{
    have_ready(r, 1, 2);
    receive_invoke(r, 1, 5, 1, 1, 3600000);
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 2)));
    receive_lead(r, 2, 6, 3600000);
    recording_clear(r);
}

/* Sends heartbeat `sequence`, which the leader answers. */
static void beat(struct recording *r, uint64_t sequence)
{
    agent_core_heartbeat(r->core, r->now_us, &(struct heartbeat){});
    heartbeat_answer(r, agent_core_leader(r->core), sequence, STATUS_OK);
}

static enum agent_exit exit_step(struct recording *r)
{
    return agent_core_exit(r->core, r->now_us);
}

static void the_former_leader_gets_the_output_and_the_leader_the_slot(void **state)
{
    struct recording *r = *state;
    have_former(r);
    result_of(r, 1, STATUS_OK, "out");
    tick_at(r, r->now_us);
    recording_expect(r, "send 1 result v1.1 OK out\nsend 2 result v1.1 OK \n");
}

static void a_result_that_was_held_goes_to_the_former_leader_too(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    receive_invoke(r, 1, 5, 1, 1, 0);
    r->send_fails = true;
    result_of(r, 1, STATUS_OK, "out");
    r->send_fails = false;
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 2)));
    receive_lead(r, 2, 6, 1000);
    assert_non_null(strstr(r->text, "send 1 result v1.1 OK out\nsend 2 result v1.1 OK \n"));
}

static void a_call_is_canceled_when_its_former_leader_disconnects(void **state)
{
    struct recording *r = *state;
    have_former(r);
    agent_core_peer_close(r->core, r->now_us, 1);
    recording_expect(r, "cancel v1.1 i1\n");
    result_of(r, 1, STATUS_OK, "out");
    recording_expect(r, "send 2 result v1.1 UNKNOWN the call's scheduler is gone\n");
}

static void peer_leads(struct recording *r, uint64_t peer, uint64_t term)
{
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, peer)));
    receive_lead(r, peer, term, 3600000);
}

static void a_newer_term_cancels_the_calls_of_a_dead_leader_but_no_durable_attempt(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_invoke(r, 1, 5, 1, 1, 3600000);
    receive_job(r, 1, 5, 2, 1, 1);
    agent_core_peer_close(r->core, r->now_us, 1);
    assert_int_equal(agent_core_stats(r->core).cancels, 0);
    peer_leads(r, 2, 6);
    assert_non_null(strstr(r->text, "cancel v1.1 i1\n"));
    assert_int_equal(agent_core_stats(r->core).cancels, 1);
}

/* The scheduler of call v1 leads over a new connection, and then transfers its leadership. */
static void expect_call_to_outlast_transfer(struct recording *r)
{
    peer_leads(r, 3, 5);
    peer_leads(r, 2, 6);
    recording_clear(r);
    result_of(r, 1, STATUS_OK, "out");
    tick_at(r, r->now_us);
    recording_expect(r, "send 3 result v1.1 OK out\nsend 2 result v1.1 OK \n");
}

static void a_call_follows_its_leader_to_a_new_connection(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    receive_invoke(r, 1, 5, 1, 1, 3600000);
    agent_core_peer_close(r->core, r->now_us, 1);
    expect_call_to_outlast_transfer(r);
}

static void an_adopted_call_belongs_to_the_first_leader(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    agent_core_peer_close(r->core, r->now_us, 1);
    const struct attempt_report call = {
        .invocation = invocation_n(1), .attempt = 1, .instance = instance_n(1)};
    assert_true(status_is_ok(agent_core_adopt_attempt(r->core, r->now_us, &call, 60000, false)));
    expect_call_to_outlast_transfer(r);
}

static void a_former_leader_cancels_only_its_own_calls(void **state)
{
    struct recording *r = *state;
    have_former(r);
    receive_invoke(r, 2, 6, 2, 1, 0);
    recording_clear(r);
    receive_cancel(r, 1, 5, 2);
    receive_cancel(r, 1, 5, 1);
    recording_expect(r, "send 1 reply 43 CONFLICT term=6\ncancel v1.1 i1\n");
}

static void an_exit_waits_until_the_leader_has_heard_of_it(void **state)
{
    struct recording *r = *state;
    agent_core_heartbeat(r->core, r->now_us, &(struct heartbeat){});
    assert_int_equal(exit_step(r), AGENT_EXIT_NOTIFY);
    heartbeat_answer(r, 1, 1, STATUS_OK);
    assert_int_equal(exit_step(r), AGENT_EXIT_NOTIFY);
    beat(r, 2);
    assert_int_equal(exit_step(r), AGENT_EXIT_NOW);
}

static void an_exit_waits_for_results_and_not_for_attempts(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    have_ready(r, 2, 1);
    receive_invoke(r, 1, 5, 1, 1, 0);
    receive_invoke(r, 1, 5, 2, 1, 0);
    receive_job(r, 1, 5, 3, 1, 2);
    assert_int_equal(exit_step(r), AGENT_EXIT_NOTIFY);
    beat(r, 1);
    result_of(r, 1, STATUS_OK, "out");
    assert_int_equal(exit_step(r), AGENT_EXIT_NOTIFY);
    result_of(r, 3, STATUS_OK, "out");
    beat(r, 2);
    assert_int_equal(exit_step(r), AGENT_EXIT_NOTIFY);
    receive_ack(r, 1, 3, 1, 5);
    assert_int_equal(exit_step(r), AGENT_EXIT_NOW);
}

static void an_exit_waits_until_a_former_leader_has_its_result(void **state)
{
    struct recording *r = *state;
    have_former(r);
    result_of(r, 1, STATUS_OK, "out");
    tick_at(r, r->now_us);
    assert_int_equal(exit_step(r), AGENT_EXIT_NOTIFY);
    beat(r, 1);
    assert_int_equal(exit_step(r), AGENT_EXIT_NOTIFY);
    heartbeat_answer(r, 1, 1, STATUS_NOT_LEADER);
    assert_int_equal(exit_step(r), AGENT_EXIT_NOW);
}

static void an_exit_waits_for_older_calls_of_a_scheduler_that_leads_again(void **state)
{
    struct recording *r = *state;
    have_former(r);
    receive_lead(r, 1, 7, 1000);
    assert_int_equal(exit_step(r), AGENT_EXIT_SERVE);
}

static void an_exit_waits_for_the_calls_of_a_leader_that_changes_during_it(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_invoke(r, 1, 5, 1, 1, 3600000);
    assert_int_equal(exit_step(r), AGENT_EXIT_NOTIFY);
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 2)));
    receive_lead(r, 2, 6, 3600000);
    assert_int_equal(exit_step(r), AGENT_EXIT_SERVE);
}

static void a_result_that_waited_for_the_next_agent_is_no_timeout(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    const struct attempt_report overdue = {
        .invocation = invocation_n(1), .attempt = 1, .instance = instance_n(1)};
    assert_true(status_is_ok(agent_core_adopt_attempt(r->core, r->now_us, &overdue, 0, false)));
    tick_at(r, r->now_us + ADOPTED_MS_MIN * UINT64_C(1000) - 1);
    result_of(r, 1, STATUS_OK, "out");
    recording_expect(r, "send 1 result v1.1 OK out\n");
}

static void an_exit_without_a_leader_does_not_wait(void **state)
{
    struct recording *r = *state;
    agent_core_peer_close(r->core, r->now_us, 1);
    assert_int_equal(exit_step(r), AGENT_EXIT_NOW);
}

static void an_exit_waits_a_bounded_time_for_former_and_silent_leaders(void **state)
{
    struct recording *r = *state;
    have_former(r);
    assert_int_equal(exit_step(r), AGENT_EXIT_SERVE);
    r->now_us += EXIT_CALLS_MS * UINT64_C(1000) - 1;
    assert_int_equal(exit_step(r), AGENT_EXIT_SERVE);
    r->now_us++;
    assert_int_equal(exit_step(r), AGENT_EXIT_NOTIFY);
    r->now_us += EXIT_NOTICE_MS * UINT64_C(1000);
    assert_int_equal(exit_step(r), AGENT_EXIT_NOW);
}

/* Stops an agent that has a durable result and no leader, until just before the time is up. */
static void exit_with_result(struct recording *r)
{
    have_ready(r, 1, 1);
    receive_job(r, 1, 5, 1, 1, 1);
    agent_core_peer_close(r->core, r->now_us, 1);
    result_of(r, 1, STATUS_OK, "out");
    assert_int_equal(exit_step(r), AGENT_EXIT_SERVE);
    r->now_us += EXIT_RESULTS_MS * UINT64_C(1000) - 1;
    assert_int_equal(exit_step(r), AGENT_EXIT_SERVE);
}

static void an_exit_delivers_durable_results_to_a_late_leader(void **state)
{
    struct recording *r = *state;
    exit_with_result(r);
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 2)));
    receive_lead(r, 2, 6, 1000);
    r->now_us++;
    assert_int_equal(exit_step(r), AGENT_EXIT_NOTIFY);
    beat(r, 1);
    receive_ack(r, 2, 1, 1, 5);
    assert_int_equal(exit_step(r), AGENT_EXIT_NOW);
}

static void an_exit_with_durable_results_waits_a_bounded_time(void **state)
{
    struct recording *r = *state;
    exit_with_result(r);
    r->now_us++;
    assert_int_equal(exit_step(r), AGENT_EXIT_NOW);
}

#define LED(name) cmocka_unit_test_setup_teardown(name, recording_setup_led, recording_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        LED(the_former_leader_gets_the_output_and_the_leader_the_slot),
        LED(a_result_that_was_held_goes_to_the_former_leader_too),
        LED(a_call_is_canceled_when_its_former_leader_disconnects),
        LED(a_newer_term_cancels_the_calls_of_a_dead_leader_but_no_durable_attempt),
        LED(a_call_follows_its_leader_to_a_new_connection),
        LED(an_adopted_call_belongs_to_the_first_leader),
        LED(a_former_leader_cancels_only_its_own_calls),
        LED(an_exit_waits_until_the_leader_has_heard_of_it),
        LED(an_exit_waits_for_results_and_not_for_attempts),
        LED(an_exit_waits_until_a_former_leader_has_its_result),
        LED(an_exit_waits_for_older_calls_of_a_scheduler_that_leads_again),
        LED(an_exit_waits_for_the_calls_of_a_leader_that_changes_during_it),
        LED(a_result_that_waited_for_the_next_agent_is_no_timeout),
        LED(an_exit_delivers_durable_results_to_a_late_leader),
        LED(an_exit_with_durable_results_waits_a_bounded_time),
        LED(an_exit_without_a_leader_does_not_wait),
        LED(an_exit_waits_a_bounded_time_for_former_and_silent_leaders),
    };
    return cmocka_run_group_tests_name("handover", tests, nullptr, nullptr);
}
