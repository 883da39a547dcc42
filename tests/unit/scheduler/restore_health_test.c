/* Memory snapshots whose restored instances fail their first invocations. */
#include "scheduler/core/model/nodes.h"
#include "tests/unit/scheduler/server_kit.h"

#define QUARANTINE "snapshot_order 0 quarantine r2"
#define RENEW "snapshot_order 0 renew r2"

enum { BURST = 8 }; /* the function's concurrency */

static unsigned newest; /* the number of the last instance that became ready */

static void snapshot_report(enum snapshot_state state, bool faulty, const char *why)
{
    struct snapshot_report report = {.revision = world_revision(2),
                                     .function = "f",
                                     .state = state,
                                     .why = why,
                                     .faulty = faulty};
    struct snapshot_inventory inventory = {.snapshots = &report, .snapshots_count = 1};
    const struct message m = {.type = MESSAGE_HEARTBEAT,
                              .heartbeat = {.snapshots = &inventory, .snapshots_count = 1}};
    core_receive(w->core, w->now, AGENT_1, &m);
}

static void event_send(unsigned n, uint32_t state, const char *origin, enum status_code code)
{
    struct instance_report r = report_n(w, n, state);
    r.origin = origin;
    r.concurrency = w->spec.concurrency;
    core_receive(w->core, w->now, AGENT_1,
                 &(struct message){.type = MESSAGE_INSTANCE_EVENT, .instance_event = {&r, code}});
    core_check(w->core);
}

/* Sends a request to a function without a usable instance. The instance that starts gets it. */
static struct attempt *send_to_new(const char *origin)
{
    struct attempt *a = send_get();
    world_run(w, 100);
    assert_int_equal(place_of(a), 0);
    event_send(++newest, INSTANCE_READY, origin, STATUS_OK);
    assert_int_equal(place_of(a), newest);
    return a;
}

static void newest_end(enum status_code code)
{
    event_send(newest, INSTANCE_ENDED, "", code);
}

static void deploy_at_most(uint32_t instances)
{
    newest = 0;
    w->spec.snapshot = "memory";
    w->spec.scale_max = instances;
    serve(2, 1, 0);
    snapshot_report(SNAPSHOT_OFFERED, false, "");
}

static void deploy(void)
{
    deploy_at_most(1);
}

static void crash_at_first_request(unsigned times)
{
    for (unsigned k = 0; k < times; k++) {
        (void)send_to_new("restored");
        newest_end(STATUS_CRASHED);
    }
}

static void the_third_crash_quarantines(void **)
{
    deploy();
    crash_at_first_request(RESTORE_FAILURES_MAX - 1);
    assert_false(said(QUARANTINE));
    crash_at_first_request(1);
    assert_true(said(QUARANTINE));
    user_query(w, 9, "why", "f");
    expect_records(w, "cold starts replace the memory snapshot");
}

static void an_instance_that_only_fails_gets_no_fourth_request(void **)
{
    deploy();
    (void)finish(send_to_new("standby"), STATUS_FAILED);
    (void)finish(send_get(), STATUS_FAILED);
    (void)finish(send_get(), STATUS_FAILED);
    assert_true(said(QUARANTINE));
    assert_int_equal(place_of(send_get()), 0);
    world_run(w, 100);
    assert_true(said("stop i1"));
}

static void a_crash_after_one_response_counts(void **)
{
    deploy();
    for (unsigned k = 0; k < RESTORE_FAILURES_MAX; k++) {
        (void)finish(send_to_new("restored"), STATUS_OK);
        newest_end(STATUS_CRASHED);
    }
    assert_true(said(QUARANTINE));
}

/* Lets a burst wait for a restored instance. */
static void burst_send(struct attempt *burst[BURST])
{
    for (unsigned k = 0; k < BURST; k++) {
        burst[k] = send_get();
    }
    world_run(w, 100);
    event_send(++newest, INSTANCE_READY, "restored", STATUS_OK);
}

static void a_burst_loses_only_three_requests(void **)
{
    deploy();
    struct attempt *burst[BURST];
    burst_send(burst);
    for (unsigned k = 0; k < RESTORE_FAILURES_MAX; k++) {
        world_run(w, RESTORE_PROBATION_MS / 2);
        assert_int_equal(function()->slots, 1);
        (void)finish(burst[k], STATUS_FAILED);
    }
    assert_true(said(QUARANTINE));
    assert_int_equal(function()->queued, BURST - RESTORE_FAILURES_MAX);
}

static void a_proven_snapshot_needs_no_probation(void **)
{
    deploy();
    struct attempt *burst[BURST];
    burst_send(burst);
    (void)finish(burst[0], STATUS_OK);
    assert_int_equal(function()->slots, 1);
    (void)finish(burst[1], STATUS_OK);
    assert_int_equal(function()->slots, BURST - 2);
    for (unsigned k = 2; k < BURST; k++) {
        (void)finish(burst[k], STATUS_OK);
    }
    newest_end(STATUS_OK);
    burst_send(burst);
    assert_int_equal(function()->slots, BURST);
}

static void a_slow_request_ends_the_probation_and_starts_no_instance(void **)
{
    deploy_at_most(2);
    struct attempt *burst[BURST];
    burst_send(burst);
    world_run(w, RESTORE_PROBATION_MS / 2);
    assert_int_equal(function()->slots, 1);
    world_run(w, RESTORE_PROBATION_MS);
    assert_int_equal(function()->slots, BURST);
    assert_int_equal(function()->instances_count, 1);
}

static void a_failed_response_that_stays_open_ends_the_probation(void **)
{
    deploy();
    struct attempt *burst[BURST];
    burst_send(burst);
    (void)stream_begin(burst[0], "HTTP/1.1 500 Internal Server Error\r\n\r\n");
    world_run(w, 2 * RESTORE_PROBATION_MS);
    assert_int_equal(function()->slots, BURST);
}

static void concurrent_requests_that_fail_need_only_one_crash(void **)
{
    deploy();
    struct attempt *running[RESTORE_FAILURES_MAX] = {send_to_new("restored")};
    world_run(w, 2 * RESTORE_PROBATION_MS);
    for (unsigned k = 1; k < RESTORE_FAILURES_MAX; k++) {
        running[k] = send_get();
    }
    for (unsigned k = 0; k < RESTORE_FAILURES_MAX; k++) {
        assert_int_equal(finish(running[k], STATUS_CRASHED), 1);
    }
    assert_true(said(QUARANTINE));
}

static void responses_that_began_together_prove_nothing(void **)
{
    deploy();
    for (unsigned k = 0; k < RESTORE_FAILURES_MAX; k++) {
        struct attempt *first = send_to_new("restored");
        world_run(w, 2 * RESTORE_PROBATION_MS);
        struct attempt *second = send_get();
        assert_int_equal(place_of(second), newest);
        world_run(w, 100);
        (void)stream_begin(first, EVENTS "data: token\n\n");
        (void)stream_begin(second, EVENTS "data: token\n\n");
        newest_end(STATUS_CRASHED);
    }
    assert_true(said(QUARANTINE));
}

static void the_crash_of_a_long_idle_instance_does_not_count(void **)
{
    w->spec.idle_ms = 2 * RESTORE_IDLE_MS;
    deploy();
    crash_at_first_request(RESTORE_FAILURES_MAX - 1);
    (void)finish(send_to_new("restored"), STATUS_OK);
    world_run(w, RESTORE_IDLE_MS);
    assert_false(said("stop i3"));
    newest_end(STATUS_CRASHED);
    assert_false(said(QUARANTINE));
}

static void a_new_leader_judges_the_instance_that_it_adopts(void **)
{
    deploy();
    (void)finish(send_to_new("restored"), STATUS_FAILED);
    world_follow(w, "");
    world_lead(w, WORLD_TERM);
    struct instance_report r = report_n(w, newest, INSTANCE_READY);
    r.revision = world_revision(2);
    r.origin = "restored";
    agent_register(w, 1, &(struct node_register){.instances = &r, .instances_count = 1});
    snapshot_report(SNAPSHOT_OFFERED, false, "");
    for (unsigned k = 0; k < RESTORE_FAILURES_MAX; k++) {
        assert_false(said(QUARANTINE));
        assert_int_equal(finish(send_get(), STATUS_FAILED), newest);
    }
    assert_true(said(QUARANTINE));
}

static void an_instance_that_works_ends_the_count(void **)
{
    deploy();
    crash_at_first_request(RESTORE_FAILURES_MAX - 1);
    (void)finish(send_to_new("restored"), STATUS_OK);
    (void)finish(send_get(), STATUS_OK);
    for (unsigned k = 0; k < RESTORE_FAILURES_MAX; k++) {
        (void)finish(send_get(), STATUS_FAILED);
    }
    newest_end(STATUS_CRASHED);
    crash_at_first_request(RESTORE_FAILURES_MAX - 1);
    assert_false(said(QUARANTINE));
}

static void one_failure_quarantines_the_next_snapshot(void **)
{
    deploy();
    crash_at_first_request(RESTORE_FAILURES_MAX);
    (void)finish(send_to_new("cold"), STATUS_OK);
    newest_end(STATUS_OK);
    forget_lines(w);
    crash_at_first_request(1);
    assert_true(said(QUARANTINE));
}

static void cold_instances_that_fail_too_excuse_the_snapshot_for_a_while(void **)
{
    deploy();
    crash_at_first_request(RESTORE_FAILURES_MAX);
    for (unsigned k = 0; k < RESTORE_FAILURES_MAX; k++) {
        assert_false(said(RENEW));
        (void)send_to_new("cold");
        newest_end(STATUS_CRASHED);
    }
    assert_true(said(RENEW));
    forget_lines(w);
    crash_at_first_request(RESTORE_FAILURES_MAX);
    assert_false(said(QUARANTINE));
    world_run(w, RESTORE_EXCUSED_MS);
    crash_at_first_request(RESTORE_FAILURES_MAX);
    assert_true(said(QUARANTINE));
}

static void first_requests_fail(const char *origin)
{
    (void)finish(send_to_new(origin), STATUS_FAILED);
    for (unsigned k = 1; k < RESTORE_FAILURES_MAX; k++) {
        (void)finish(send_get(), STATUS_FAILED);
    }
}

/* Fails in a restored instance and in its cold replacement, where a good input follows. */
static void bad_inputs_send(void)
{
    first_requests_fail("restored");
    newest_end(STATUS_OK);
    first_requests_fail("cold");
    (void)finish(send_get(), STATUS_OK);
    newest_end(STATUS_OK);
}

static void bad_inputs_cause_no_loop_of_new_snapshots(void **)
{
    deploy();
    bad_inputs_send();
    assert_true(said(RENEW));
    forget_lines(w);
    bad_inputs_send();
    assert_true(said(QUARANTINE));
    assert_false(said(RENEW));
}

static void the_alert_is_for_faults_and_does_not_quote_the_function(void **)
{
    deploy();
    snapshot_report(SNAPSHOT_QUARANTINED, true, "its runner could not resume: private words");
    user_query(w, 9, "alerts", "");
    expect_records(w, "snapshot_fails");
    expect_records(w, "has failed: its runner could not resume");
    assert_null(strstr(w->records, "private"));
    snapshot_report(SNAPSHOT_QUARANTINED, false, "the node has no capacity for another instance");
    user_query(w, 9, "alerts", "");
    assert_null(strstr(w->records, "snapshot_fails"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_third_crash_quarantines),
        TEST(an_instance_that_only_fails_gets_no_fourth_request),
        TEST(a_crash_after_one_response_counts),
        TEST(a_burst_loses_only_three_requests),
        TEST(a_proven_snapshot_needs_no_probation),
        TEST(a_slow_request_ends_the_probation_and_starts_no_instance),
        TEST(a_failed_response_that_stays_open_ends_the_probation),
        TEST(concurrent_requests_that_fail_need_only_one_crash),
        TEST(responses_that_began_together_prove_nothing),
        TEST(the_crash_of_a_long_idle_instance_does_not_count),
        TEST(a_new_leader_judges_the_instance_that_it_adopts),
        TEST(an_instance_that_works_ends_the_count),
        TEST(one_failure_quarantines_the_next_snapshot),
        TEST(cold_instances_that_fail_too_excuse_the_snapshot_for_a_while),
        TEST(bad_inputs_cause_no_loop_of_new_snapshots),
        TEST(the_alert_is_for_faults_and_does_not_quote_the_function),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
