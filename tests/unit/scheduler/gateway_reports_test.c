/* The leader counts the calls that gateways have failed, and each of them once. */
#include "tests/unit/scheduler/activity_kit.h"

#include "proto/routed.h"
#include "scheduler/core/stats/counted_calls.h"

enum { AGENT = 101, GATEWAY = 10, MINUTE_MS = 60000, SECOND_US = 1000000 };

static int setup_gateway(void **state)
{
    (void)setup_latest(state);
    struct world *w = warm(state);
    core_peer_open(w->core, w->now, GATEWAY, &(struct identity){.role = ROLE_WEB, .name = {"web"}});
    return 0;
}

static void agent_records(struct world *w, struct call_record r)
{
    r.attempt = 1;
    r.instance = instance_n(w, 1);
    r.age_us = 1;
    r.user = "user/ci";
    r.message = "";
    r.function = "f";
    r.timeout_ms = 10 * MINUTE_MS;
    core_receive(w->core, w->now, AGENT,
                 &(struct message){.type = MESSAGE_CALL_RECORDS, .call_records = {&r, 1}});
}

static void call_begins(struct world *w, uint64_t n)
{
    agent_records(w, (struct call_record){.invocation = {1, n}, .events = CALL_BEGUN | CALL_TRIED});
}

static void peer_reports(struct world *w, uint64_t peer, uint64_t n, enum status_code code)
{
    struct reported_failure lost = {.function = "f",
                                    .invocation = {1, n},
                                    .count = 1,
                                    .code = code,
                                    .message = "the connection was lost",
                                    .duration_us = SECOND_US,
                                    .node = "n1",
                                    .node_lost = true,
                                    .trace_id = ""};
    core_receive(w->core, w->now, peer,
                 &(struct message){.type = MESSAGE_WEB_REPORT,
                                   .request = 1,
                                   .web_report = {.failures = &lost, .failures_count = 1}});
}

static void stall_report(struct world *w, uint64_t duration_ms, uint64_t ago_ms)
{
    struct gateway_stall stall = {"f", duration_ms * 1000, ago_ms * 1000};
    core_receive(w->core, w->now, GATEWAY,
                 &(struct message){.type = MESSAGE_WEB_REPORT,
                                   .request = 1,
                                   .web_report = {.stalls = &stall, .stalls_count = 1}});
}

static void node_dies(struct world *w)
{
    w->alive[1] = false;
    world_run(w, SILENCE_LONG_MS + 2000);
}

/* One call has succeeded before. */
static void expect_failures(struct world *w, unsigned count)
{
    char text[64];
    assert_int_equal(ASK(w, "failures", .name = "f"), count);
    ASK(w, "recent_functions", .name = "f");
    (void)snprintf(text, sizeof text, "calls=%u failures=%u ", count + 1, count);
    expect_row(w, 0, text);
    ASK(w, "outages");
    (void)snprintf(text, sizeof text, "errors=%u ", count);
    expect_row(w, 0, text);
}

static void a_call_that_no_agent_has_recorded_counts(void **state)
{
    struct world *w = *state;
    world_run(w, 2000);
    peer_reports(w, GATEWAY, 1, STATUS_UNKNOWN);
    peer_reports(w, GATEWAY, 1, STATUS_UNKNOWN);
    peer_reports(w, AGENT, 2, STATUS_UNKNOWN);
    expect_failures(w, 1);
    assert_int_equal(core_stats(w->core).calls_unknown, 1);
    ASK(w, "failures", .name = "f");
    expect_row(w, 0, "code=UNKNOWN http_status=0 message=the connection was lost");
    expect_row(w, 0, "node=n1 duration_us=1000000 count=1");
    ASK(w, "recent", .node = "n1", .range_ms = MINUTE_MS);
    expect_row(w, 0, "failures=1 ");
}

static void a_call_counts_once_whoever_gives_its_node_up_first(void **state)
{
    struct world *w = *state;
    call_begins(w, 1);
    call_begins(w, 2);
    peer_reports(w, GATEWAY, 1, STATUS_UNKNOWN);
    node_dies(w);
    peer_reports(w, GATEWAY, 2, STATUS_UNKNOWN);
    expect_failures(w, 2);
}

static void a_late_record_does_not_count_the_call_again(void **state)
{
    struct world *w = *state;
    peer_reports(w, GATEWAY, 1, STATUS_UNKNOWN);
    agent_records(w, (struct call_record){.invocation = {1, 1}, .events = CALL_BEGUN | CALL_ENDED});
    agent_records(w,
                  (struct call_record){.events = CALL_ENDED, .code = STATUS_UNKNOWN, .count = 1});
    expect_failures(w, 1);
}

static void a_call_that_was_sent_again_is_no_failure(void **state)
{
    struct world *w = *state;
    call_begins(w, 1);
    peer_reports(w, GATEWAY, 1, STATUS_OK);
    node_dies(w);
    expect_failures(w, 0);
}

static void a_sum_counts_each_of_its_calls(void **state)
{
    struct world *w = *state;
    agent_records(w, (struct call_record){.events = CALL_ENDED, .code = STATUS_FAILED, .count = 7});
    agent_records(w, (struct call_record){.events = CALL_ENDED, .http_status = 503, .count = 2});
    ASK(w, "outages");
    expect_row(w, 0, "successes=1 errors=9 ");
    assert_int_equal(ASK(w, "failures", .name = "f"), 2);
    expect_row(w, 0, "count=7");
    expect_row(w, 1, "http_status=503");
}

static void lost_calls_raise_the_alert_and_blame_no_revision(void **state)
{
    struct world *w = *state;
    const struct function_state *f = function_state_find(w->core, "f");
    for (uint64_t n = 1; n <= 3; n++) {
        assert_false(failing_calls_found(w->now, f));
        peer_reports(w, GATEWAY, n, STATUS_UNKNOWN);
    }
    struct calls_verdict verdict;
    assert_true(failing_calls_explain(w->core, w->now, f, &verdict));
    assert_string_equal(verdict.text, "3 of its last 4 calls failed, the last with UNKNOWN");
    assert_int_equal(f->failing.current.failed, 0);
}

static void a_stall_is_an_outage_until_the_next_success(void **state)
{
    struct world *w = *state;
    world_run(w, 6000);
    stall_report(w, 5000, 0);
    ASK(w, "outages");
    expect_row(w, 0, "outage_ms=5000 outage_ago_ms=0 outage_open=true");
    world_run(w, 2000);
    end_call(w, "f", STATUS_OK, "");
    world_run(w, 1000);
    stall_report(w, 7500, 500); /* Another gateway has had the success. */
    ASK(w, "outages");
    expect_row(w, 0, "outage_ms=7000 outage_ago_ms=1000 outage_open=false");
}

static void a_namespace_displaces_only_its_own_ids(void **state)
{
    struct world *w = *state;
    counted_calls_add(w->core, w->now, "quiet/f", (struct id128){2, 1});
    for (uint64_t n = 1; n <= UINT64_C(2) * COUNTED_CALLS_MAX; n++) {
        counted_calls_add(w->core, w->now, "busy/f", (struct id128){1, n});
    }
    assert_false(counted_calls_have(w->core, (struct id128){1, COUNTED_CALLS_MAX}));
    assert_true(counted_calls_have(w->core, (struct id128){1, COUNTED_CALLS_MAX + 2}));
    assert_true(counted_calls_have(w->core, (struct id128){2, 1}));
    world_run(w, COUNTED_CALLS_KEPT_US / 1000 + 100);
    assert_false(counted_calls_have(w->core, (struct id128){2, 1}));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WITH(setup_gateway, a_call_that_no_agent_has_recorded_counts),
        WITH(setup_gateway, a_call_counts_once_whoever_gives_its_node_up_first),
        WITH(setup_gateway, a_late_record_does_not_count_the_call_again),
        WITH(setup_gateway, a_call_that_was_sent_again_is_no_failure),
        WITH(setup_gateway, a_sum_counts_each_of_its_calls),
        WITH(setup_gateway, lost_calls_raise_the_alert_and_blame_no_revision),
        WITH(setup_gateway, a_stall_is_an_outage_until_the_next_success),
        WITH(setup_gateway, a_namespace_displaces_only_its_own_ids),
    };
    return cmocka_run_group_tests_name("gateway_reports", tests, nullptr, nullptr);
}
