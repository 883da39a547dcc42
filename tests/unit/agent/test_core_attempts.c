#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "tests/unit/agent/recording.h"

#include <stdio.h>
#include <string.h>

static void an_invocation_and_its_result(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    receive_invoke(r, 1, 5, 1, 1, 500);
    result_of(r, 1, STATUS_OK, "out");
    recording_expect(r, "invoke v1.1 i1 500\nsend 1 result v1.1 OK out\n");
    struct agent_core_stats s = agent_core_stats(r->core);
    assert_int_equal(s.invokes, 1);
    assert_int_equal(s.results, 1);
    assert_int_equal(s.attempts, 0);
}

static void a_failure_of_the_function_travels(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    receive_invoke(r, 1, 5, 1, 1, 500);
    recording_clear(r);
    result_of(r, 1, STATUS_FAILED, "no such picture");
    recording_expect(r, "send 1 result v1.1 FAILED no such picture\n");
}

static void without_a_timeout_the_functions_counts(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    receive_invoke(r, 1, 5, 1, 1, 0);
    recording_expect(r, "invoke v1.1 i1 700\n");
}

static void timeouts_have_a_limit(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    receive_invoke(r, 1, 5, 1, 1, UINT32_MAX);
    recording_expect(r, "invoke v1.1 i1 86400000\n");
}

static void beyond_the_concurrency_is_refused(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_invoke(r, 1, 5, 1, 1, 0);
    receive_invoke(r, 1, 5, 2, 1, 0);
    receive_invoke(r, 1, 5, 3, 1, 0);
    recording_expect(r, "invoke v1.1 i1 700\ninvoke v2.1 i1 700\n"
                        "send 1 result v3.1 LIMIT the instance is at its concurrency limit\n");
    result_of(r, 1, STATUS_OK, "");
    recording_clear(r);
    receive_invoke(r, 1, 5, 4, 1, 0);
    recording_expect(r, "invoke v4.1 i1 700\n");
    assert_int_equal(agent_core_stats(r->core).invokes_refused_busy, 1);
}

static void an_unknown_or_starting_instance_takes_nothing(void **state)
{
    struct recording *r = *state;
    receive_start(r, 1, 5, 1, 100, 100);
    recording_clear(r);
    receive_invoke(r, 1, 5, 1, 1, 0);
    receive_invoke(r, 1, 5, 2, 2, 0);
    recording_expect(r, "send 1 result v1.1 UNAVAILABLE the instance is starting\n"
                        "send 1 result v2.1 NOT_FOUND the instance is not on this node\n");
}

static void a_repeated_invoke_runs_once(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_invoke(r, 1, 5, 1, 1, 0);
    receive_invoke(r, 1, 5, 1, 1, 0);
    recording_expect(r, "invoke v1.1 i1 700\n");
    assert_int_equal(agent_core_stats(r->core).invokes_repeated, 1);
}

static void an_invoke_that_the_edge_cannot_pass_on_is_refused(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    r->invoke_code = STATUS_LIMIT;
    receive_invoke(r, 1, 5, 1, 1, 0);
    recording_expect(r, "send 1 result v1.1 LIMIT cannot invoke\n");
    assert_int_equal(agent_core_stats(r->core).attempts, 0);
}

static void invoke_survives_oom(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    for (unsigned delay = 0;; delay++) {
        mem_fault(delay, 1);
        receive_invoke(r, 1, 5, 1, 1, 0);
        if (mem_fault_clear() == 0) {
            break;
        }
        recording_expect(r, "send 1 result v1.1 NOMEM the agent's table of attempts is full\n");
    }
    recording_expect(r, "invoke v1.1 i1 700\n");
}

static void a_timeout_cancels_and_is_answered_when_the_place_is_free(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    receive_invoke(r, 1, 5, 1, 1, 500);
    recording_clear(r);
    uint64_t due_us = r->now_us + 500000;
    assert_true(agent_core_next_us(r->core) == due_us);
    tick_at(r, due_us - 1);
    recording_expect(r, "");
    tick_at(r, due_us);
    recording_expect(r, "cancel v1.1 i1\n");
    result_of(r, 1, STATUS_CANCELED, "canceled");
    recording_expect(r, "send 1 result v1.1 TIMEOUT timeout of 500 ms exceeded\n");
    assert_int_equal(agent_core_stats(r->core).timeouts, 1);
}

static void an_error_at_the_deadline_is_a_timeout(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    receive_invoke(r, 1, 5, 1, 1, 500);
    recording_clear(r);
    r->now_us += 500000;
    result_of(r, 1, STATUS_FAILED, "the calling invocation has timed out");
    recording_expect(r, "cancel v1.1 i1\nsend 1 result v1.1 TIMEOUT timeout of 500 ms exceeded\n");
}

static void success_after_the_timeout_is_a_timeout(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    receive_invoke(r, 1, 5, 1, 1, 500);
    tick_at(r, r->now_us + 500000);
    recording_clear(r);
    receive_invoke(r, 1, 5, 2, 1, 500);
    recording_expect(r, "send 1 result v2.1 LIMIT the instance is at its concurrency limit\n");
    result_of(r, 1, STATUS_OK, "out");
    recording_expect(r, "send 1 result v1.1 TIMEOUT timeout of 500 ms exceeded\n");
    receive_invoke(r, 1, 5, 3, 1, 500);
    recording_expect(r, "invoke v3.1 i1 500\n");
}

static void a_result_of_an_unknown_attempt_is_dropped(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    result_of(r, 1, STATUS_OK, "out");
    recording_expect(r, "");
    assert_int_equal(agent_core_stats(r->core).results_late, 1);
}

static void an_instance_that_does_not_give_up_is_killed(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_invoke(r, 1, 5, 1, 1, 500);
    tick_at(r, r->now_us + 500000);
    recording_clear(r);
    uint64_t due_us = r->now_us + (uint64_t)ATTEMPT_GRACE_MS * 1000;
    tick_at(r, due_us - 1);
    recording_expect(r, "");
    tick_at(r, due_us);
    recording_expect(r, "send 1 event i1 STOPPING OK killed: its handler did not stop after a "
                        "timeout or cancellation\nkill i1\n");
    receive_lead(r, 1, 5, 1000); /* The lease had run out; nobody waits for the instance's end. */
    recording_expect(r, "lead 1 term=5\nsend 1 result v1.1 TIMEOUT timeout of 500 ms exceeded\n");
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_CRASHED, "signal 9");
    recording_expect(r, "send 1 event i1 ENDED TIMEOUT killed: its handler did not stop after a "
                        "timeout or cancellation\n");
    assert_int_equal(agent_core_stats(r->core).kills, 1);
}

static void an_instance_whose_runner_takes_no_more_gets_no_more(void **state)
{
    struct recording *r = *state;
    receive_lead(r, 1, 5, 3600 * 1000);
    have_ready(r, 1, 3);
    receive_invoke(r, 1, 5, 1, 1, 60000);
    recording_clear(r);
    r->invoke_code = STATUS_UNAVAILABLE;
    receive_invoke(r, 1, 5, 2, 1, 60000);
    recording_expect(r, "send 1 event i1 STOPPING OK its runner accepts no more invocations\n"
                        "send 1 result v2.1 UNAVAILABLE cannot invoke\n");
    r->invoke_code = STATUS_OK;
    receive_invoke(r, 1, 5, 3, 1, 60000);
    recording_expect(r, "send 1 event i1 STOPPING OK its runner accepts no more invocations\n"
                        "send 1 result v3.1 UNAVAILABLE the instance is stopping\n");
    result_of(r, 1, STATUS_OK, "out");
    recording_expect(r, "send 1 result v1.1 OK out\nstop i1\n");
}

enum { HOUR_MS = 3600 * 1000 };

/* Two attempts in one instance, of which the first is over and goes on all the same. */
static void have_overrun(struct recording *r, uint32_t neighbour_ms)
{
    receive_lead(r, 1, 5, HOUR_MS);
    have_ready(r, 1, 3);
    receive_invoke(r, 1, 5, 1, 1, 500);
    receive_invoke(r, 1, 5, 2, 1, neighbour_ms);
    tick_at(r, r->now_us + 500000);
    recording_clear(r);
    tick_at(r, r->now_us + (uint64_t)ATTEMPT_GRACE_MS * 1000);
    recording_expect(r, "send 1 event i1 STOPPING OK "
                        "its handler did not stop after a timeout or cancellation\n"
                        "send 1 result v1.1 TIMEOUT timeout of 500 ms exceeded\n");
}

static void neighbours_of_what_does_not_give_up_end_first(void **state)
{
    struct recording *r = *state;
    have_overrun(r, 60000);
    receive_invoke(r, 1, 5, 3, 1, 500);
    recording_expect(
        r, "send 1 event i1 STOPPING OK its handler did not stop after a timeout or cancellation\n"
           "send 1 result v3.1 UNAVAILABLE the instance is stopping\n");
    tick_at(r, r->now_us + 30 * SECOND_US);
    recording_expect(r, "");
    result_of(r, 2, STATUS_OK, "out");
    recording_expect(r, "send 1 result v2.1 OK out\nkill i1\n");
    assert_int_equal(agent_core_stats(r->core).kills, 1);
}

static void neighbours_have_no_more_than_their_own_time(void **state)
{
    struct recording *r = *state;
    have_overrun(r, 5000);
    tick_at(r, r->now_us + 5 * SECOND_US);
    recording_expect(r, "cancel v2.1 i1\n");
    tick_at(r, r->now_us + (uint64_t)ATTEMPT_GRACE_MS * 1000);
    recording_expect(r, "kill i1\nsend 1 result v2.1 TIMEOUT timeout of 5000 ms exceeded\n");
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_CRASHED, "signal 9");
    recording_expect(r, "send 1 event i1 ENDED TIMEOUT killed: its handler did not stop after a "
                        "timeout or cancellation\n");
}

/* Its next attempt must not begin while this one may still do something. */
static void a_durable_attempt_that_does_not_give_up_is_answered_at_the_end(void **state)
{
    struct recording *r = *state;
    receive_lead(r, 1, 5, HOUR_MS);
    have_ready(r, 1, 2);
    receive_job(r, 1, 5, 1, 1, 1);
    receive_invoke(r, 1, 5, 2, 1, 60000);
    tick_at(r, r->now_us + 700000);
    recording_clear(r);
    tick_at(r, r->now_us + (uint64_t)ATTEMPT_GRACE_MS * 1000);
    recording_expect(
        r,
        "send 1 event i1 STOPPING OK its handler did not stop after a timeout or cancellation\n");
    result_of(r, 2, STATUS_OK, "out");
    recording_expect(r, "send 1 result v2.1 OK out\nkill i1\n");
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_CRASHED, "signal 9");
    recording_expect(r, "send 1 result v1.1 term=5 TIMEOUT timeout of 700 ms exceeded\n"
                        "send 1 event i1 ENDED TIMEOUT killed: its handler did not stop after a "
                        "timeout or cancellation\n");
}

static void a_cancel_is_passed_on_and_answered_when_the_place_is_free(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    receive_invoke(r, 1, 5, 1, 1, 60000);
    recording_clear(r);
    receive_cancel(r, 1, 5, 1);
    receive_cancel(r, 1, 5, 1);
    recording_expect(r, "cancel v1.1 i1\n");
    result_of(r, 1, STATUS_FAILED, "interrupted");
    recording_expect(r, "send 1 result v1.1 CANCELED gave up\n");
}

/* The leader counts a place as taken until it hears of the attempt's end. */
static void a_cancel_of_what_does_not_run_is_answered(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    receive_cancel(r, 1, 5, 7);
    recording_expect(r, "send 1 result v7.1 CANCELED the attempt is not running on this node\n");
}

/* The function's timeout is 60 s, and the caller's 500 ms have passed 58 s ago. */
static void have_impatient_caller(struct recording *r)
{
    const struct instance_report instance = {
        .instance = instance_n(1), .function = "f", .state = INSTANCE_READY, .concurrency = 1};
    receive_lead(r, 1, 5, HOUR_MS);
    assert_true(status_is_ok(agent_core_adopt(r->core, r->now_us, &instance, 60000)));
    receive_invoke(r, 1, 5, 1, 1, 500);
    recording_clear(r);
    tick_at(r, r->now_us + 500000);
    tick_at(r, r->now_us + 58 * SECOND_US);
    recording_expect(r, "cancel v1.1 i1\n");
}

static void a_callers_timeout_spares_the_instance(void **state)
{
    struct recording *r = *state;
    have_impatient_caller(r);
    result_of(r, 1, STATUS_OK, "out");
    receive_invoke(r, 1, 5, 2, 1, 500);
    recording_expect(r, "send 1 result v1.1 TIMEOUT timeout of 500 ms exceeded\n"
                        "invoke v2.1 i1 500\n");
}

static void the_functions_timeout_ends_a_call_without_a_caller(void **state)
{
    struct recording *r = *state;
    have_impatient_caller(r);
    tick_at(r, r->now_us + 1500000);
    assert_int_equal(agent_core_stats(r->core).kills, 1);
}

static void a_stop_does_not_wait_for_a_call_without_a_caller(void **state)
{
    struct recording *r = *state;
    have_impatient_caller(r);
    agent_core_instance_retire(r->core, r->now_us, instance_n(1), "deleted");
    tick_at(r, r->now_us + (uint64_t)ATTEMPT_GRACE_MS * 1000);
    assert_int_equal(agent_core_stats(r->core).kills, 1);
}

static void a_canceled_call_ends_the_instance_only_at_its_timeout(void **state)
{
    struct recording *r = *state;
    receive_lead(r, 1, 5, HOUR_MS);
    have_ready(r, 1, 1);
    receive_invoke(r, 1, 5, 1, 1, 60000);
    receive_cancel(r, 1, 5, 1);
    recording_clear(r);
    tick_at(r, r->now_us + 59 * SECOND_US);
    recording_expect(r, "");
    tick_at(r, r->now_us + SECOND_US);
    recording_expect(r,
                     "send 1 event i1 STOPPING OK "
                     "killed: its handler did not stop after a timeout or cancellation\nkill i1\n"
                     "send 1 result v1.1 CANCELED gave up\n");
}

static void a_canceled_http_request_has_until_its_timeout(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    const struct message m = {.type = MESSAGE_INVOKE,
                              .term = 5,
                              .invoke = {.invocation = invocation_n(1),
                                         .attempt = 1,
                                         .instance = instance_n(1),
                                         .timeout_ms = 60000,
                                         .kind = ITEM_KIND_HTTP}};
    agent_core_receive(r->core, r->now_us, 1, &m);
    receive_cancel(r, 1, 5, 1);
    recording_clear(r);
    tick_at(r, r->now_us + 59 * SECOND_US);
    recording_expect(r, "");
    tick_at(r, r->now_us + SECOND_US);
    assert_int_equal(agent_core_stats(r->core).kills, 1);
}

static void an_adopted_http_request_has_until_its_timeout_too(void **state)
{
    struct recording *r = *state;
    const struct attempt_report attempt = {
        .invocation = invocation_n(1), .attempt = 1, .instance = instance_n(1)};
    have_ready(r, 1, 1);
    assert_true(status_is_ok(agent_core_adopt_attempt(r->core, r->now_us, &attempt, 60000, true)));
    receive_cancel(r, 1, 5, 1);
    tick_at(r, r->now_us + 59 * SECOND_US);
    assert_int_equal(agent_core_stats(r->core).kills, 0);
    tick_at(r, r->now_us + SECOND_US);
    assert_int_equal(agent_core_stats(r->core).kills, 1);
}

static void a_cancel_does_not_cost_the_neighbours(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_invoke(r, 1, 5, 1, 1, 60000);
    receive_invoke(r, 1, 5, 2, 1, 60000);
    receive_cancel(r, 1, 5, 1);
    recording_clear(r);
    tick_at(r, r->now_us + 59 * SECOND_US);
    recording_expect(r, "");
}

static void results_wait_for_a_leader(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_invoke(r, 1, 5, 1, 1, 0);
    receive_invoke(r, 1, 5, 2, 1, 0);
    agent_core_peer_close(r->core, r->now_us, 1);
    recording_clear(r);
    result_of(r, 1, STATUS_OK, "one");
    result_of(r, 2, STATUS_FAILED, "two");
    recording_expect(r, "");
    assert_int_equal(agent_core_stats(r->core).results_held, 2);
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 2)));
    recording_clear(r);
    receive_lead(r, 2, 6, 1000);
    recording_expect(r, "lead 2 term=6\n"
                        "send 2 node_register instances=1 attempts=2\n"
                        "send 2 result v1.1 OK one\n"
                        "send 2 result v2.1 FAILED two\n");
    assert_int_equal(agent_core_stats(r->core).results_held, 0);
    assert_int_equal(agent_core_stats(r->core).results_held_bytes, 0);
}

static void results_wait_while_the_lease_is_lost(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_invoke(r, 1, 5, 1, 1, 60000);
    agent_core_heartbeat(r->core, r->now_us, &(struct heartbeat){});
    recording_clear(r);
    r->now_us += SECOND_US + 1;
    result_of(r, 1, STATUS_OK, "one");
    recording_expect(r, "");
    heartbeat_answer(r, 1, 1, STATUS_OK);
    recording_expect(r, "send 1 result v1.1 OK one\n");
}

static void results_wait_while_the_connection_is_full(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_invoke(r, 1, 5, 1, 1, 60000);
    receive_invoke(r, 1, 5, 2, 1, 60000);
    recording_clear(r);
    r->send_fails = true;
    result_of(r, 1, STATUS_OK, "one");
    r->send_fails = false;
    result_of(r, 2, STATUS_OK, "two");
    recording_expect(r, "");
    tick_at(r, agent_core_next_us(r->core));
    recording_expect(r, "send 1 result v1.1 OK one\nsend 1 result v2.1 OK two\n");
}

static void an_invoke_whose_result_is_held_is_not_run_again(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_invoke(r, 1, 5, 1, 1, 60000);
    r->send_fails = true;
    result_of(r, 1, STATUS_OK, "one");
    r->send_fails = false;
    recording_clear(r);
    receive_invoke(r, 1, 5, 1, 1, 60000);
    recording_expect(r, "");
}

static void result_of_size(struct recording *r, unsigned invocation, size_t size)
{
    static uint8_t output[PAYLOAD_BYTES_MAX];
    const struct result result = {.invocation = invocation_n(invocation),
                                  .attempt = 1,
                                  .message = "",
                                  .output = bytes_of(output, size)};
    agent_core_result(r->core, r->now_us, &result);
}

/* Runs so many calls at once, on an instance each. The connection takes none of their results. */
static void results_pile_up(struct recording *r, unsigned count, size_t size)
{
    for (unsigned n = 1; n <= count; n++) {
        receive_start(r, 1, 5, n, 1, 1);
        agent_core_instance_ready(r->core, r->now_us, instance_n(n), 1, 1234, nullptr);
        receive_invoke(r, 1, 5, n, n, 60000);
        recording_clear(r);
    }
    r->send_fails = true;
    for (unsigned n = 1; n <= count; n++) {
        result_of_size(r, n, size);
    }
    r->send_fails = false;
    recording_clear(r);
}

static void held_results_stop_new_calls_long_before_any_is_dropped(void **state)
{
    struct recording *r = *state;
    results_pile_up(r, 32, RESULTS_HELD_BUSY_BYTES / 32);
    assert_int_equal(agent_core_stats(r->core).results_held, 32);
    receive_invoke(r, 1, 5, 33, 1, 60000);
    assert_non_null(strstr(r->text, "v33.1 LIMIT too many results wait"));
    tick_at(r, agent_core_next_us(r->core));
    receive_invoke(r, 1, 5, 33, 1, 60000);
    struct agent_core_stats s = agent_core_stats(r->core);
    assert_int_equal(s.results_held + s.results_held_dropped, 0);
    assert_int_equal(s.invokes, 33);
}

static void a_small_result_passes_large_held_results(void **state)
{
    struct recording *r = *state;
    results_pile_up(r, 1, RESULT_SMALL_BYTES + 1);
    receive_invoke(r, 1, 5, 2, 1, 60000);
    recording_clear(r);
    result_of(r, 2, STATUS_OK, "x");
    recording_expect(r, "send 1 result v2.1 OK x\n");
}

static void held_results_have_a_limit(void **state)
{
    struct recording *r = *state;
    r->send_fails = true;
    for (unsigned n = 1; n <= RESULTS_HELD_MAX + 1; n++) {
        receive_cancel(r, 1, 5, n); /* Each is answered with a result. */
        recording_clear(r);
    }
    struct agent_core_stats s = agent_core_stats(r->core);
    assert_int_equal(s.results_held, RESULTS_HELD_MAX);
    assert_int_equal(s.results_held_dropped, 1);
}

static void held_results_have_a_limit_in_bytes(void **state)
{
    struct recording *r = *state;
    enum { COUNT = RECORDING_HELD_BYTES / PAYLOAD_BYTES_MAX };
    results_pile_up(r, COUNT, PAYLOAD_BYTES_MAX);
    struct agent_core_stats s = agent_core_stats(r->core);
    assert_int_equal(s.results_held, COUNT - 1);
    assert_true(s.results_held_bytes <= RECORDING_HELD_BYTES);
    tick_at(r, agent_core_next_us(r->core));
    /* The oldest was dropped. */
    assert_memory_equal(r->text, "send 1 result v2.1 ", strlen("send 1 result v2.1 "));
}

static void running_attempts_are_registered_with_a_new_leader(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_invoke(r, 1, 5, 1, 1, 500);
    receive_invoke(r, 1, 5, 2, 1, 60000);
    tick_at(r, r->now_us + 500000); /* the first is given up, but its place is still taken */
    recording_clear(r);
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 2)));
    recording_expect(r, "send 2 node_register instances=1 attempts=2\n");
}

static void next_is_never_too_late(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    tick_at(r, agent_core_next_us(r->core)); /* the startup timeout that no longer is */
    assert_true(agent_core_next_us(r->core) == UINT64_MAX);
    receive_lead(r, 1, 5, 1000);
    receive_invoke(r, 1, 5, 1, 1, 60000);
    receive_invoke(r, 1, 5, 2, 1, 500);
    assert_true(agent_core_next_us(r->core) == r->now_us + 500000);
    result_of(r, 2, STATUS_OK, "");
    uint64_t first_us = r->now_us + 60 * SECOND_US;
    tick_at(r, agent_core_next_us(r->core));
    assert_true(agent_core_next_us(r->core) == first_us);
}

int main(void)
{
#define LED(test) cmocka_unit_test_setup_teardown(test, recording_setup_led, recording_teardown)
    const struct CMUnitTest tests[] = {
        LED(an_invocation_and_its_result),
        LED(a_failure_of_the_function_travels),
        LED(without_a_timeout_the_functions_counts),
        LED(timeouts_have_a_limit),
        LED(beyond_the_concurrency_is_refused),
        LED(an_unknown_or_starting_instance_takes_nothing),
        LED(a_repeated_invoke_runs_once),
        LED(an_invoke_that_the_edge_cannot_pass_on_is_refused),
        LED(invoke_survives_oom),
        LED(a_timeout_cancels_and_is_answered_when_the_place_is_free),
        LED(an_error_at_the_deadline_is_a_timeout),
        LED(success_after_the_timeout_is_a_timeout),
        LED(a_result_of_an_unknown_attempt_is_dropped),
        LED(an_instance_that_does_not_give_up_is_killed),
        LED(an_instance_whose_runner_takes_no_more_gets_no_more),
        LED(neighbours_of_what_does_not_give_up_end_first),
        LED(neighbours_have_no_more_than_their_own_time),
        LED(a_durable_attempt_that_does_not_give_up_is_answered_at_the_end),
        LED(a_cancel_is_passed_on_and_answered_when_the_place_is_free),
        LED(a_cancel_of_what_does_not_run_is_answered),
        LED(a_callers_timeout_spares_the_instance),
        LED(a_stop_does_not_wait_for_a_call_without_a_caller),
        LED(the_functions_timeout_ends_a_call_without_a_caller),
        LED(a_canceled_call_ends_the_instance_only_at_its_timeout),
        LED(a_canceled_http_request_has_until_its_timeout),
        LED(an_adopted_http_request_has_until_its_timeout_too),
        LED(a_cancel_does_not_cost_the_neighbours),
        LED(results_wait_for_a_leader),
        LED(results_wait_while_the_lease_is_lost),
        LED(results_wait_while_the_connection_is_full),
        LED(an_invoke_whose_result_is_held_is_not_run_again),
        LED(held_results_stop_new_calls_long_before_any_is_dropped),
        LED(a_small_result_passes_large_held_results),
        LED(held_results_have_a_limit),
        LED(held_results_have_a_limit_in_bytes),
        LED(running_attempts_are_registered_with_a_new_leader),
        LED(next_is_never_too_late),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
