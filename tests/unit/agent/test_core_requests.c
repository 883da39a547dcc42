/* Requests that instances make of other functions. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/core/stopped_calls.h"
#include "common/silence.h"
#include "proto/nested.h"
#include "tests/unit/agent/recording.h"

#include <string.h>

static void lead(struct recording *r, uint64_t peer, uint64_t term)
{
    const struct message m = {.type = MESSAGE_LEAD, .term = term, .lead = {.leader = "s"}};
    agent_core_receive(r->core, r->now_us, peer, &m);
}

static int setup(void **state)
{
    (void)recording_setup_led(state);
    lead(*state, 1, 5);
    have_ready(*state, 1, 1);
    receive_invoke(*state, 1, 5, 1, 1, 60000);
    recording_clear(*state);
    return 0;
}

static void ask(struct recording *r, uint64_t id, enum runner_ask_kind kind)
{
    const struct attempt_report of = {
        .invocation = invocation_n(1), .attempt = 1, .instance = instance_n(1)};
    agent_core_ask(r->core, r->now_us, &of,
                   &(struct runner_ask){.id = id, .kind = kind, .function = "child"});
}

static void reply(struct recording *r, uint64_t peer, uint64_t number)
{
    const struct message m = {.type = MESSAGE_CALL_REPLY, .request = NESTED_REQUEST | number};
    agent_core_receive(r->core, r->now_us, peer, &m);
}

static void a_waiting_attempt_reserves_no_cpu(void **state)
{
    struct recording *r = *state;
    ask(r, 7, RUNNER_ASK_CALL);
    ask(r, 7, RUNNER_ASK_CHECK);
    assert_int_equal(agent_core_stats(r->core).cpu_millis_used, 0);
    reply(r, 1, 1);
    assert_int_equal(agent_core_stats(r->core).cpu_millis_used, 100);
    ask(r, 7, RUNNER_ASK_CHECK);
    recording_expect(r, "send 1 call\nanswer 7 OK\nanswer 7 UNKNOWN\n");
}

static void a_cancel_ends_open_and_later_requests(void **state)
{
    struct recording *r = *state;
    ask(r, 7, RUNNER_ASK_CALL);
    receive_cancel(r, 1, 5, 1);
    ask(r, 8, RUNNER_ASK_SPAWN);
    recording_expect(
        r,
        "send 1 call\ncancel v1.1 i1\nsend 1 call_cancel\nanswer 7 CANCELED\nanswer 8 CANCELED\n");
}

static void a_call_stays_with_the_former_leader(void **state)
{
    struct recording *r = *state;
    ask(r, 7, RUNNER_ASK_CALL);
    ask(r, 8, RUNNER_ASK_SPAWN);
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 2)));
    lead(r, 2, 6);
    assert_non_null(strstr(r->text, "send 2 child_change\nsend 1 call_cancel\nanswer 8 UNKNOWN\n"));
    recording_clear(r);
    reply(r, 2, 1);
    reply(r, 1, 1);
    recording_expect(r, "answer 7 OK\nsend 2 call_cancel\n");
}

static void open_requests_are_bounded(void **state)
{
    struct recording *r = *state;
    for (uint64_t id = 1; id <= NESTED_PARENT_REQUESTS_MAX; id++) {
        ask(r, id, RUNNER_ASK_CALL);
        recording_expect(r, "send 1 call\n");
    }
    ask(r, 0, RUNNER_ASK_CALL);
    recording_expect(r, "answer 0 LIMIT\n");
}

static void a_new_leader_hears_of_a_canceled_call_that_had_spawned(void **state)
{
    struct recording *r = *state;
    ask(r, 7, RUNNER_ASK_SPAWN);
    receive_cancel(r, 1, 5, 1);
    result_of(r, 1, STATUS_CANCELED, "");
    recording_clear(r);
    lead(r, 1, 6);
    assert_non_null(strstr(r->text, "node_register instances=1 attempts=0 stopped=1\n"));
}

static void a_call_that_has_lost_its_caller_keeps_its_children(void **state)
{
    struct recording *r = *state;
    const struct message m = {
        .type = MESSAGE_CANCEL,
        .term = 5,
        .cancel = {
            .invocation = invocation_n(1), .attempt = 1, .reason = "gone", .keeps_children = true}};
    ask(r, 7, RUNNER_ASK_SPAWN);
    agent_core_receive(r->core, r->now_us, 1, &m);
    result_of(r, 1, STATUS_CANCELED, "");
    assert_non_null(strstr(r->text, "result v1.1 UNKNOWN gone"));
    recording_clear(r);
    lead(r, 1, 6);
    assert_non_null(strstr(r->text, "node_register instances=1 attempts=0"));
    assert_null(strstr(r->text, "stopped=1"));
    struct message late = m;
    late.term = 6;
    agent_core_receive(r->core, r->now_us, 1, &late);
    assert_non_null(strstr(r->text, "UNKNOWN the attempt is not running"));
}

static void one_namespace_cannot_displace_the_stopped_calls_of_another(void **)
{
    static struct stopped_calls s;
    stopped_calls_add(&s, invocation_n(0), "shop/f");
    for (unsigned n = 1; n <= STOPPED_CALLS_MAX; n++) {
        stopped_calls_add(&s, invocation_n(n), "f");
    }
    assert_int_equal(s.count, STOPPED_CALLS_MAX);
    assert_int_equal(id_compare(s.calls[0].invocation, invocation_n(0)), 0);
    assert_int_equal(id_compare(s.calls[1].invocation, invocation_n(2)), 0);
}

static void instance_ask(struct recording *r, unsigned instance, uint64_t id,
                         enum runner_ask_kind kind)
{
    agent_core_ask(r->core, r->now_us, &(struct attempt_report){.instance = instance_n(instance)},
                   &(struct runner_ask){.id = id, .kind = kind, .function = "child"});
}

static void invoke_second(struct recording *r, unsigned invocation, uint32_t depth,
                          const char *origin)
{
    const struct message m = {.type = MESSAGE_INVOKE,
                              .term = 5,
                              .invoke = {.invocation = invocation_n(invocation),
                                         .attempt = 1,
                                         .instance = instance_n(2),
                                         .depth = depth,
                                         .origin = bytes_of(origin, strlen(origin))}};
    agent_core_receive(r->core, r->now_us, 1, &m);
}

static struct caller caller_of_second(struct recording *r)
{
    instance_ask(r, 2, 7, RUNNER_ASK_SPAWN);
    assert_true(id_is_zero(r->caller.invocation) && r->caller.detach);
    return r->caller;
}

static void a_request_without_a_parent_lends_no_cpu_and_ends_with_its_instance(void **state)
{
    struct recording *r = *state;
    instance_ask(r, 1, 7, RUNNER_ASK_CALL);
    instance_ask(r, 1, 8, RUNNER_ASK_PART_GET);
    instance_ask(r, 2, 9, RUNNER_ASK_CALL);
    recording_expect(r, "send 1 call\nanswer 8 INVALID\nanswer 9 CANCELED\n");
    assert_int_equal(agent_core_stats(r->core).cpu_millis_used, 100);
    result_of(r, 1, STATUS_OK, "");
    lead(r, 1, 6);
    instance_ask(r, 1, 7, RUNNER_ASK_CHECK);
    assert_true(strstr(r->text, "answer") == nullptr &&
                strstr(r->text, "child_change") == nullptr &&
                strstr(r->text, "call_cancel") == nullptr);
    agent_core_instance_ended(r->core, r->now_us, instance_n(1), STATUS_CRASHED, "");
    assert_non_null(strstr(r->text, "send 1 call_cancel\n"));
}

static void a_request_without_a_parent_is_as_deep_as_what_runs(void **state)
{
    struct recording *r = *state;
    have_ready(r, 2, 4);
    invoke_second(r, 2, 5, "");
    invoke_second(r, 3, 2, "");
    assert_int_equal(caller_of_second(r).depth, 5);
    result_of(r, 2, STATUS_OK, "");
    result_of(r, 3, STATUS_OK, "");
    assert_int_equal(caller_of_second(r).depth, 2);
    invoke_second(r, 4, 0, "");
    assert_int_equal(caller_of_second(r).depth, 0);
}

static void the_origin_is_returned_unless_it_is_in_doubt(void **state)
{
    struct recording *r = *state;
    const struct attempt_report of = {
        .invocation = invocation_n(4), .attempt = 1, .instance = instance_n(2)};
    have_ready(r, 2, 4);
    assert_int_equal(caller_of_second(r).origin.size, 0);
    invoke_second(r, 2, 0, "old");
    invoke_second(r, 3, 0, "old");
    assert_true(bytes_equal(caller_of_second(r).origin, bytes_of("old", 3)));
    result_of(r, 3, STATUS_OK, "");
    invoke_second(r, 4, 0, "new");
    assert_int_equal(caller_of_second(r).origin.size, 0);
    agent_core_ask(r->core, r->now_us, &of,
                   &(struct runner_ask){.id = 8, .kind = RUNNER_ASK_CALL, .function = "child"});
    assert_true(bytes_equal(r->caller.origin, bytes_of("new", 3)));
}

static void an_instance_has_its_own_bound(void **state)
{
    struct recording *r = *state;
    for (uint64_t id = 1; id <= NESTED_PARENT_REQUESTS_MAX; id++) {
        instance_ask(r, 1, id, RUNNER_ASK_CALL);
        recording_expect(r, "send 1 call\n");
    }
    instance_ask(r, 1, 0, RUNNER_ASK_CALL);
    ask(r, 0, RUNNER_ASK_CALL);
    instance_ask(r, 1, 1, RUNNER_ASK_DROP);
    instance_ask(r, 1, 0, RUNNER_ASK_CALL);
    recording_expect(r, "answer 0 LIMIT\nsend 1 call\nsend 1 call_cancel\nsend 1 call\n");
}

/* ---- Gateways and streams ---- */

enum { GATEWAY = 9, CHILD = 2 };

static void hear(struct recording *r, struct message m)
{
    agent_core_gateway_receive(r->core, r->now_us, GATEWAY, &m);
}

static void gateway_offer(struct recording *r)
{
    hear(r, (struct message){.type = MESSAGE_REPLY, .reply = {.takes_calls = true}});
}

static void stream_ask(struct recording *r, struct runner_ask ask)
{
    const struct attempt_report of = {.instance = instance_n(1)};
    memcpy(ask.function, "child", sizeof "child");
    ask.flags = RUNNER_ASK_STREAM;
    agent_core_ask(r->core, r->now_us, &of, &ask);
}

static void stream_open(struct recording *r)
{
    assert_true(status_is_ok(agent_core_gateway_open(r->core, GATEWAY)));
    gateway_offer(r);
    stream_ask(r, (struct runner_ask){.id = 7, .kind = RUNNER_ASK_CALL});
    recording_expect(r, "send 9 call\n");
}

static void item_hear(struct recording *r, uint64_t number)
{
    static const uint8_t data[ITEM_DATA_MAX];
    struct stream_item item = {.data = bytes_of(data, sizeof data)};
    hear(r, (struct message){.type = MESSAGE_ITEMS,
                             .request = NESTED_REQUEST | 1,
                             .items = {.invocation = invocation_n(CHILD),
                                       .offset = number * item_cost(sizeof data),
                                       .items = &item,
                                       .items_count = 1}});
}

static void a_job_calls_through_a_gateway_only_without_a_leader(void **state)
{
    struct recording *r = *state;
    stream_open(r);
    assert_string_not_equal(r->caller.function, "");
    ask(r, 8, RUNNER_ASK_CALL);
    recording_expect(r, "send 1 call\n");
    r->now_us += (uint64_t)AGENT_LEASE_MS_DEFAULT * 1000 + 1;
    gateway_offer(r);
    ask(r, 9, RUNNER_ASK_CALL);
    ask(r, 10, RUNNER_ASK_SPAWN);
    recording_expect(r, "send 9 call\nanswer 10 UNAVAILABLE\n");
}

static void a_gateway_that_declines_or_is_silent_is_passed_over(void **state)
{
    struct recording *r = *state;
    stream_open(r);
    hear(r, (struct message){.type = MESSAGE_CALL_REPLY,
                             .request = NESTED_REQUEST | 1,
                             .call_reply = {.code = STATUS_NOT_LEADER}});
    stream_ask(r, (struct runner_ask){.id = 8, .kind = RUNNER_ASK_CALL});
    gateway_offer(r);
    stream_ask(r, (struct runner_ask){.id = 9, .kind = RUNNER_ASK_CALL});
    r->now_us += (uint64_t)SILENCE_SHORT_MS * 1000;
    stream_ask(r, (struct runner_ask){.id = 10, .kind = RUNNER_ASK_CALL});
    agent_core_gateway_close(r->core, r->now_us, GATEWAY);
    recording_expect(
        r, "answer 7 NOT_LEADER\nsend 1 call\nsend 9 call\nsend 1 call\nanswer 9 UNKNOWN\n");
}

static void items_pass_within_the_credit(void **state)
{
    struct recording *r = *state;
    stream_open(r);
    item_hear(r, 0);
    item_hear(r, 1);
    stream_ask(r, (struct runner_ask){.id = 7, .kind = RUNNER_ASK_CREDIT, .delay_ms = 100000});
    item_hear(r, 2);
    recording_expect(r, "answer 7 item\nanswer 7 item\nsend 9 credit v2 100000\nanswer 7 item\n");
    item_hear(r, 3);
    item_hear(r, 4);
    recording_expect(r, "answer 7 item\nsend 9 call_cancel\nanswer 7 UNKNOWN\n");
}

static void a_success_with_a_missing_item_fails(void **state)
{
    struct recording *r = *state;
    stream_open(r);
    hear(r, (struct message){.type = MESSAGE_CALL_REPLY,
                             .request = NESTED_REQUEST | 1,
                             .call_reply = {.offset = 1}});
    recording_expect(r, "answer 7 UNKNOWN\n");
}

static void an_item_that_the_runner_does_not_take_ends_the_call(void **state)
{
    struct recording *r = *state;
    stream_open(r);
    r->answers_fail = true;
    item_hear(r, 0);
    recording_expect(r, "answer 7 item\nsend 9 call_cancel\nanswer 7 UNKNOWN\n");
}

static void input_needs_the_callees_credit(void **state)
{
    struct recording *r = *state;
    stream_open(r);
    stream_ask(r, (struct runner_ask){.id = 7, .kind = RUNNER_ASK_ITEM});
    recording_expect(r, "send 9 call_cancel\nanswer 7 UNKNOWN\n");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, recording_teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_waiting_attempt_reserves_no_cpu),
        TEST(a_job_calls_through_a_gateway_only_without_a_leader),
        TEST(a_gateway_that_declines_or_is_silent_is_passed_over),
        TEST(items_pass_within_the_credit),
        TEST(a_success_with_a_missing_item_fails),
        TEST(an_item_that_the_runner_does_not_take_ends_the_call),
        TEST(input_needs_the_callees_credit),
        TEST(a_cancel_ends_open_and_later_requests),
        TEST(a_call_stays_with_the_former_leader),
        TEST(open_requests_are_bounded),
        TEST(a_new_leader_hears_of_a_canceled_call_that_had_spawned),
        TEST(a_call_that_has_lost_its_caller_keeps_its_children),
        TEST(one_namespace_cannot_displace_the_stopped_calls_of_another),
        TEST(a_request_without_a_parent_lends_no_cpu_and_ends_with_its_instance),
        TEST(a_request_without_a_parent_is_as_deep_as_what_runs),
        TEST(the_origin_is_returned_unless_it_is_in_doubt),
        TEST(an_instance_has_its_own_bound),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
