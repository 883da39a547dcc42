#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "tests/unit/agent/recording.h"

#include <stdio.h>
#include <string.h>

static void a_result_is_kept_until_it_is_acknowledged(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_job(r, 1, 5, 1, 1, 1);
    recording_expect(r, "invoke v1.1 i1 700\n");
    result_of(r, 1, STATUS_OK, "out");
    recording_expect(r, "send 1 result v1.1 term=5 OK out\n");
    assert_int_equal(agent_core_stats(r->core).results_kept, 1);
    receive_ack(r, 1, 1, 1, 5);
    struct agent_core_stats s = agent_core_stats(r->core);
    assert_int_equal(s.results_kept, 0);
    assert_int_equal(s.results_kept_bytes, 0);
    assert_int_equal(s.results_acked, 1);
    assert_int_equal(s.messages_unexpected, 0);
}

/* By their ids these invocations are years old. Results wait a step all the same: the node's clock
 * may be wrong. */
static void results_that_nobody_takes_go_with_their_invocations(void **state)
{
    struct recording *r = *state;
    const struct heartbeat beat = {.sequence = 0};
    const struct message lead = {.type = MESSAGE_LEAD,
                                 .term = 5,
                                 .lead = {.leader = "s1", .lease_ms = 1000, .retention_ms = 18000}};
    agent_core_receive(r->core, r->now_us, 1, &lead);
    have_ready(r, 1, 2);
    receive_job(r, 1, 5, 1, 1, 1);
    receive_invoke(r, 1, 5, 2, 1, 0);
    agent_core_peer_close(r->core, r->now_us, 1);
    result_of(r, 1, STATUS_OK, "durable");
    result_of(r, 2, STATUS_OK, "of a call");
    agent_core_heartbeat(r->core, r->now_us + SECOND_US - 1, &beat);
    const struct agent_results kept = agent_core_results(r->core, r->now_us + SECOND_US - 1);
    assert_int_equal(kept.count, 2);
    assert_true(kept.age_ms > 18000);
    agent_core_heartbeat(r->core, r->now_us + 2 * SECOND_US, &beat);
    const struct agent_core_stats s = agent_core_stats(r->core);
    assert_int_equal(s.results_kept + s.results_held + s.results_kept_bytes + s.results_held_bytes,
                     0);
    assert_int_equal(s.results_kept_dropped + s.results_held_dropped, 2);
}

static void an_acknowledgement_of_something_else_changes_nothing(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_job(r, 1, 5, 1, 1, 1);
    result_of(r, 1, STATUS_OK, "out");
    receive_ack(r, 1, 1, 2, 5);
    receive_ack(r, 1, 1, 1, 4);
    receive_ack(r, 1, 2, 1, 5);
    receive_ack(r, 9, 1, 1, 5); /* a stranger */
    assert_int_equal(agent_core_stats(r->core).results_kept, 1);
}

static void an_unacknowledged_result_is_sent_again(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_lead(r, 1, 5, 60000);
    receive_job(r, 1, 5, 1, 1, 1);
    result_of(r, 1, STATUS_OK, "out");
    recording_clear(r);
    assert_true(agent_core_next_us(r->core) <= r->now_us + RESULT_AGAIN_MS * 1000);
    tick_at(r, r->now_us + RESULT_AGAIN_MS * 1000 - 1);
    recording_expect(r, "");
    tick_at(r, r->now_us + 1);
    recording_expect(r, "send 1 result v1.1 term=5 OK out\n");
    tick_at(r, r->now_us + RESULT_AGAIN_MS * 1000);
    recording_expect(r, "send 1 result v1.1 term=5 OK out\n");
    assert_int_equal(agent_core_stats(r->core).results_again, 2);
    receive_ack(r, 1, 1, 1, 5);
    tick_at(r, r->now_us + RESULT_AGAIN_MS * 1000);
    recording_expect(r, "");
}

static void a_new_leader_gets_results_before_the_registration(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_job(r, 1, 5, 1, 1, 1);
    receive_job(r, 1, 5, 2, 1, 1);
    result_of(r, 1, STATUS_OK, "out");
    result_of(r, 2, STATUS_FAILED, "no");
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 2)));
    recording_clear(r);
    receive_lead(r, 2, 6, 1000);
    recording_expect(r, "lead 2 term=6\n"
                        "send 2 result v1.1 term=5 OK out\n"
                        "send 2 result v2.1 term=5 FAILED no\n"
                        "send 2 node_register instances=1 attempts=0\n");
    receive_lead(r, 2, 6, 1000);
    recording_expect(r, "lead 2 term=6\n");
}

static void a_new_connection_of_the_leader_gets_them_again(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_job(r, 1, 5, 1, 1, 1);
    result_of(r, 1, STATUS_OK, "out");
    agent_core_peer_close(r->core, r->now_us, 1);
    recording_clear(r);
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 3)));
    recording_expect(r, "send 3 node_register instances=1 attempts=0\n");
    receive_lead(r, 3, 5, 1000);
    recording_expect(r, "lead 3 term=5\nsend 3 result v1.1 term=5 OK out\n");
}

static void without_a_lease_results_are_kept_and_no_work_is_taken(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_job(r, 1, 5, 1, 1, 1);
    recording_clear(r);
    r->now_us += 2 * SECOND_US;
    result_of(r, 1, STATUS_OK, "out");
    recording_expect(r, "");
    receive_job(r, 1, 5, 2, 1, 1);
    recording_expect(r, "send 1 result v2.1 term=5 UNAVAILABLE the agent's lease has expired\n");
    agent_core_heartbeat(r->core, r->now_us, &(struct heartbeat){});
    recording_clear(r);
    heartbeat_answer(r, 1, 1, STATUS_OK);
    recording_expect(r, "send 1 result v1.1 term=5 OK out\n");
    assert_int_equal(agent_core_stats(r->core).results_kept, 1);
}

static void a_full_connection_delays_but_loses_nothing(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_job(r, 1, 5, 1, 1, 1);
    receive_job(r, 1, 5, 2, 1, 1);
    recording_clear(r);
    r->send_fails = true;
    result_of(r, 1, STATUS_OK, "a");
    result_of(r, 2, STATUS_OK, "b");
    r->send_fails = false;
    recording_expect(r, "");
    agent_core_writable(r->core, r->now_us);
    recording_expect(r, "send 1 result v1.1 term=5 OK a\nsend 1 result v2.1 term=5 OK b\n");
}

static void a_crash_is_a_kept_result_too(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_job(r, 1, 5, 1, 1, 1);
    recording_clear(r);
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_CRASHED, "signal 11");
    recording_expect(r, "send 1 result v1.1 term=5 CRASHED instance ended: signal 11\n"
                        "send 1 event i1 ENDED CRASHED signal 11\n");
    assert_int_equal(agent_core_stats(r->core).results_kept, 1);
}

/* It has its own time, and what it gives counts. */
static void an_attempt_goes_on_beside_one_that_does_not_give_up(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_lead(r, 1, 5, 60000);
    receive_invoke(r, 1, 5, 1, 1, 500);
    tick_at(r, r->now_us + 500000);
    uint64_t over_us = r->now_us + (uint64_t)ATTEMPT_GRACE_MS * 1000;
    tick_at(r, over_us - 1);
    receive_job(r, 1, 5, 2, 1, 1);
    recording_clear(r);
    tick_at(r, over_us);
    recording_expect(
        r, "send 1 event i1 STOPPING OK its handler did not stop after a timeout or cancellation\n"
           "send 1 result v1.1 TIMEOUT timeout of 500 ms exceeded\n"); /* and no kill */
}

static void the_same_attempt_is_taken_once(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_job(r, 1, 5, 1, 1, 1);
    recording_clear(r);
    receive_job(r, 1, 5, 1, 1, 1);
    recording_expect(r, "");
    result_of(r, 1, STATUS_OK, "out");
    recording_clear(r);
    receive_job(r, 1, 5, 1, 1, 1); /* It is done, and its result is kept. */
    recording_expect(r, "");
    assert_int_equal(agent_core_stats(r->core).invokes_repeated, 2);
}

static void another_attempt_of_it_is_refused_while_one_runs(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_job(r, 1, 5, 1, 1, 1);
    receive_lead(r, 1, 6, 1000);
    recording_clear(r);
    receive_job(r, 1, 6, 1, 1, 1);
    recording_expect(
        r,
        "send 1 result v1.1 term=6 CONFLICT attempt 1 (term 5) is already running on this node\n");
    receive_job(r, 1, 6, 1, 2, 1);
    recording_expect(
        r,
        "send 1 result v1.2 term=6 CONFLICT attempt 1 (term 5) is already running on this node\n");
    assert_int_equal(agent_core_stats(r->core).invokes_conflict, 2);
    result_of(r, 1, STATUS_FAILED, "no");
    recording_expect(r, "send 1 result v1.1 term=5 FAILED no\n");
    receive_job(r, 1, 6, 1, 2, 1);
    recording_expect(r, "invoke v1.2 i1 700\n");
}

static void an_older_leaders_invoke_is_refused_in_its_term(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 2)));
    receive_lead(r, 2, 6, 1000);
    recording_clear(r);
    receive_job(r, 1, 5, 1, 1, 1);
    recording_expect(r, "send 1 result v1.1 term=5 CONFLICT the sender is not the leader\n");
}

struct seen {
    size_t count;
    struct attempt_report reports[4];
};

static bool see_register(void *data, uint64_t, const struct message *m)
{
    struct seen *s = data;
    if (m->type == MESSAGE_NODE_REGISTER) {
        s->count = m->node_register.attempts_count;
        for (size_t i = 0; i < s->count && i < 4; i++) {
            s->reports[i] = m->node_register.attempts[i];
        }
    }
    return true;
}

static void see_lead(void *, uint64_t, uint64_t, const struct lead *)
{
}

static void adopted_attempts_are_registered_with_their_term(void **)
{
    struct seen seen = {};
    struct agent_core *core;
    const struct agent_core_config config = {.cpu_millis = 1000, .memory_bytes = 1000};
    const struct agent_env env = {.data = &seen, .send = see_register, .lead = see_lead};
    const struct instance_report instance = {.instance = instance_n(1),
                                             .function = "f",
                                             .state = INSTANCE_READY,
                                             .concurrency = 3,
                                             .cpu_millis = 1,
                                             .memory_bytes = 1,
                                             .message = ""};
    struct attempt_report attempt = {.invocation = invocation_n(1),
                                     .attempt = 2,
                                     .instance = instance_n(1),
                                     .attempt_term = 7,
                                     .durable = true};
    assert_true(status_is_ok(agent_core_new(&core, &config, &env)));
    assert_true(status_is_ok(agent_core_adopt(core, 1, &instance, 100)));
    assert_true(status_is_ok(agent_core_adopt_attempt(core, 1, &attempt, 500, false)));
    assert_int_equal(agent_core_adopt_attempt(core, 1, &attempt, 500, false).code, STATUS_EXISTS);
    attempt.attempt = 3;
    assert_int_equal(agent_core_adopt_attempt(core, 1, &attempt, 500, false).code, STATUS_EXISTS);
    assert_true(status_is_ok(agent_core_peer_open(core, 1, 1)));
    assert_int_equal(seen.count, 1);
    assert_int_equal(seen.reports[0].attempt, 2);
    assert_int_equal(seen.reports[0].attempt_term, 7);
    assert_true(seen.reports[0].durable);
    agent_core_free(core);
}

/* One at a time: an instance has only so many places. */
static void make_results(struct recording *r, unsigned from, unsigned count, const char *text)
{
    for (unsigned i = from; i < from + count; i++) {
        receive_job(r, 1, 5, i, 1, 1);
        result_of(r, i, STATUS_OK, text);
        recording_clear(r);
    }
}

static bool job_is_refused(struct recording *r, unsigned invocation, unsigned instance)
{
    uint64_t before = agent_core_stats(r->core).invokes_refused_busy;
    receive_job(r, 1, 5, invocation, 1, instance);
    recording_clear(r);
    return agent_core_stats(r->core).invokes_refused_busy > before;
}

static void at_the_bound_attempts_are_refused_and_no_result_is_dropped(void **state)
{
    enum { LAST = RESULTS_KEPT_MAX + 1 };
    struct recording *r = *state;
    have_ready(r, 1, 2);
    assert_false(job_is_refused(r, LAST, 1));
    make_results(r, 1, RESULTS_KEPT_MAX, "x");
    assert_true(job_is_refused(r, LAST + 1, 1));
    result_of(r, LAST, STATUS_OK, "x");
    assert_int_equal(agent_core_stats(r->core).results_kept, LAST);
    assert_int_equal(agent_core_stats(r->core).results_kept_dropped, 0);
    receive_ack(r, 1, 1, 1, 5);
    assert_true(job_is_refused(r, LAST + 1, 1));
    receive_ack(r, 1, 2, 1, 5);
    assert_false(job_is_refused(r, LAST + 1, 1));
}

static void kept_bytes_of_a_namespace_refuse_only_its_own_attempts(void **state)
{
    enum { OUTPUT = 4 << 20, FIT = RESULTS_KEPT_BYTES_MAX / OUTPUT };
    struct recording *r = *state;
    have_ready(r, 1, 2);
    const struct instance_report other = {.instance = instance_n(2),
                                          .function = "team/f",
                                          .state = INSTANCE_READY,
                                          .concurrency = 2,
                                          .message = ""};
    assert_true(status_is_ok(agent_core_adopt(r->core, r->now_us, &other, 100)));
    char *output = mem_must(mem_zalloc(1, OUTPUT + 1));
    memset(output, 'x', OUTPUT);
    r->send_fails = true; /* The recording has no space for such lines. */
    make_results(r, 1, FIT, output);
    mem_free(output);
    assert_int_equal(agent_core_stats(r->core).results_kept, FIT);
    assert_true(job_is_refused(r, FIT + 1, 1));
    assert_false(job_is_refused(r, FIT + 2, 2));
    assert_int_equal(agent_core_stats(r->core).results_kept_dropped, 0);
}

static bool see_finished(void *data, uint64_t, const struct message *m)
{
    struct seen *seen = data;
    if (m->type == MESSAGE_NODE_REGISTER && m->node_register.finished_count > 0) {
        seen->count = m->node_register.finished_count;
        seen->reports[0] = m->node_register.finished[0];
    }
    return true;
}

static void a_success_that_is_not_sent_yet_is_registered_as_finished(void **)
{
    struct seen seen = {};
    struct agent_core *core;
    const struct agent_core_config config = {.cpu_millis = 1000, .memory_bytes = 1000};
    const struct agent_env env = {.data = &seen, .send = see_finished, .lead = see_lead};
    const struct instance_report instance = {.instance = instance_n(1),
                                             .function = "f",
                                             .state = INSTANCE_READY,
                                             .concurrency = 3,
                                             .message = ""};
    assert_true(status_is_ok(agent_core_new(&core, &config, &env)));
    assert_true(status_is_ok(agent_core_adopt(core, 1, &instance, 100)));
    for (unsigned n = 1; n <= 2; n++) {
        const struct attempt_report attempt = {.invocation = invocation_n(n),
                                               .attempt = 2,
                                               .instance = instance_n(1),
                                               .attempt_term = 7,
                                               .durable = true};
        assert_true(status_is_ok(agent_core_adopt_attempt(core, 1, &attempt, 500, false)));
        agent_core_result(core, 1,
                          &(struct result){.invocation = invocation_n(n),
                                           .attempt = 2,
                                           .instance = instance_n(1),
                                           .code = n == 1 ? STATUS_FAILED : STATUS_OK,
                                           .message = ""});
    }
    assert_true(status_is_ok(agent_core_peer_open(core, 1, 1)));
    assert_int_equal(seen.count, 1);
    assert_int_equal(id_compare(seen.reports[0].invocation, invocation_n(2)), 0);
    assert_int_equal(seen.reports[0].attempt_term, 7);
    agent_core_free(core);
}

static void out_of_memory_drops_and_counts(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    unsigned delivered = 1;
    unsigned n = 1;
    for (unsigned delay = 0; delivered > 0; delay++, n++) {
        receive_job(r, 1, 5, n, 1, 1);
        uint64_t before = agent_core_stats(r->core).results_kept;
        mem_fault(delay, 1);
        result_of(r, n, STATUS_OK, "x");
        delivered = mem_fault_clear();
        struct agent_core_stats s = agent_core_stats(r->core);
        assert_int_equal(s.attempts, 0);
        assert_int_equal(s.results_kept + s.results_kept_dropped, n);
        assert_true(delivered == 0 || s.results_kept == before);
        recording_clear(r);
        assert_true(delay < 100);
    }
}

static void renew(struct recording *r, uint64_t attempt_term, uint64_t lease_us)
{
    struct attempt_report report = {.invocation = invocation_n(1),
                                    .attempt = 1,
                                    .attempt_term = attempt_term,
                                    .lease_us = lease_us};
    agent_core_receive(
        r->core, r->now_us, 1,
        &(struct message){.type = MESSAGE_LEASE_RENEWAL,
                          .term = 5,
                          .lease_renewal = {.attempts = &report, .attempts_count = 1}});
}

static void receive_leased(struct recording *r, unsigned invocation, uint64_t lease_us)
{
    agent_core_receive(r->core, r->now_us, 1,
                       &(struct message){.type = MESSAGE_INVOKE,
                                         .term = 5,
                                         .invoke = {.invocation = invocation_n(invocation),
                                                    .attempt = 1,
                                                    .instance = instance_n(1),
                                                    .durable = true,
                                                    .lease_us = lease_us}});
}

static void an_instance_runs_until_its_earliest_lease_ends(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_leased(r, 1, 3000000);
    receive_leased(r, 2, 4000000);
    recording_expect(r, "lease i1 until=3000000\ninvoke v1.1 i1 700\ninvoke v2.1 i1 700\n");
    renew(r, 5, 2000000);
    renew(r, 4, 9000000);
    recording_expect(r, "");
    renew(r, 5, 9000000);
    recording_expect(r, "lease i1 until=4000000\n");
    result_of(r, 2, STATUS_OK, "out");
    recording_expect(r, "lease i1 until=9000000\nsend 1 result v2.1 term=5 OK out\n");
    result_of(r, 1, STATUS_OK, "out");
    recording_expect(r, "lease i1 until=0\nsend 1 result v1.1 term=5 OK out\n");
}

static void a_leased_attempt_that_timed_out_ends_with_its_instance(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 1);
    receive_leased(r, 1, 9000000);
    tick_at(r, r->now_us + 700000);
    recording_clear(r);
    result_of(r, 1, STATUS_CANCELED, "a thread still runs");
    assert_non_null(strstr(r->text, "kill i1\n"));
    assert_null(strstr(r->text, "result"));
}

static void a_paused_attempt_that_was_given_up_is_killed(void **state)
{
    struct recording *r = *state;
    have_ready(r, 1, 2);
    receive_leased(r, 2, r->now_us);
    assert_null(strstr(r->text, "invoke "));
    receive_leased(r, 1, r->now_us + 1);
    recording_clear(r);
    r->now_us += 2;
    renew(r, 5, 0);
    assert_non_null(strstr(r->text, "kill i1\n"));
}

int main(void)
{
#define T(test) cmocka_unit_test_setup_teardown(test, recording_setup_led, recording_teardown)
    const struct CMUnitTest tests[] = {
        T(a_result_is_kept_until_it_is_acknowledged),
        T(results_that_nobody_takes_go_with_their_invocations),
        T(an_acknowledgement_of_something_else_changes_nothing),
        T(an_unacknowledged_result_is_sent_again),
        T(a_new_leader_gets_results_before_the_registration),
        T(a_new_connection_of_the_leader_gets_them_again),
        T(without_a_lease_results_are_kept_and_no_work_is_taken),
        T(a_full_connection_delays_but_loses_nothing),
        T(a_crash_is_a_kept_result_too),
        T(an_attempt_goes_on_beside_one_that_does_not_give_up),
        T(the_same_attempt_is_taken_once),
        T(another_attempt_of_it_is_refused_while_one_runs),
        T(an_older_leaders_invoke_is_refused_in_its_term),
        T(at_the_bound_attempts_are_refused_and_no_result_is_dropped),
        T(kept_bytes_of_a_namespace_refuse_only_its_own_attempts),
        T(an_instance_runs_until_its_earliest_lease_ends),
        T(a_leased_attempt_that_timed_out_ends_with_its_instance),
        T(a_paused_attempt_that_was_given_up_is_killed),
        T(out_of_memory_drops_and_counts),
        cmocka_unit_test(adopted_attempts_are_registered_with_their_term),
        cmocka_unit_test(a_success_that_is_not_sent_yet_is_registered_as_finished),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
