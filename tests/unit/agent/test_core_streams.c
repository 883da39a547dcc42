/* Items and credit between runners and schedulers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/agent/recording.h"

#include <string.h>

enum { FULL = ITEM_DATA_MAX + ITEM_OVERHEAD_BYTES };

static void invoke(struct recording *r, unsigned n)
{
    const struct message m = {.type = MESSAGE_INVOKE,
                              .term = 5,
                              .invoke = {.invocation = invocation_n(n),
                                         .attempt = 1,
                                         .instance = instance_n(1),
                                         .timeout_ms = 60000,
                                         .stream = STREAM_ALL}};
    agent_core_receive(r->core, r->now_us, 1, &m);
    recording_clear(r);
}

static int setup(void **state)
{
    (void)recording_setup_led(state);
    have_ready(*state, 1, 2);
    invoke(*state, 1);
    return 0;
}

static struct items items_of(unsigned n, uint64_t offset, size_t size)
{
    static const uint8_t data[ITEM_DATA_MAX + 1];
    static struct stream_item one;
    one = (struct stream_item){.data = bytes_of(data, size)};
    return (struct items){.invocation = invocation_n(n),
                          .attempt = 1,
                          .offset = offset,
                          .items = &one,
                          .items_count = 1};
}

static void item(struct recording *r, unsigned n, uint64_t offset, size_t size)
{
    const struct items m = items_of(n, offset, size);
    agent_core_item(r->core, r->now_us, &m);
}

static void credit(struct recording *r, uint64_t peer, uint64_t until)
{
    const struct message m = {
        .type = MESSAGE_CREDIT,
        .credit = {.invocation = invocation_n(1), .attempt = 1, .until = until}};
    agent_core_receive(r->core, r->now_us, peer, &m);
}

/* The handler has been canceled, and its claim of success does not count. */
static void expect_broken(struct recording *r, const char *result)
{
    recording_expect(r, "cancel v1.1 i1\n");
    result_of(r, 1, STATUS_OK, "");
    assert_non_null(strstr(r->text, result));
}

static void items_go_out_and_credit_comes_back(void **state)
{
    struct recording *r = *state;
    item(r, 1, 0, ITEM_DATA_MAX);
    item(r, 1, FULL, ITEM_DATA_MAX);
    recording_expect(r, "send 1 items v1 at 0 count=1\nsend 1 items v1 at 32896 count=1\n");
    credit(r, 1, 70000);
    credit(r, 1, 70000);
    recording_expect(r, "pass i1 credit v1 70000\n");
    item(r, 1, 2 * FULL, 0);
    result_of(r, 1, STATUS_OK, "end");
    recording_expect(r, "send 1 items v1 at 65792 count=1\nsend 1 result v1.1 OK end\n");
}

static void an_item_beyond_the_credit_breaks_the_stream(void **state)
{
    struct recording *r = *state;
    item(r, 1, 0, ITEM_DATA_MAX);
    item(r, 1, FULL, ITEM_DATA_MAX);
    recording_clear(r);
    item(r, 1, 2 * FULL, 0);
    expect_broken(r, "UNKNOWN the stream broke off");
}

static void a_gap_breaks_the_stream(void **state)
{
    item(*state, 1, 1, 1);
    expect_broken(*state, "UNKNOWN the stream broke off");
}

static void an_item_that_is_too_long_breaks_the_stream(void **state)
{
    item(*state, 1, 0, ITEM_DATA_MAX + 1);
    expect_broken(*state, "UNKNOWN the stream broke off");
}

static void a_plain_call_takes_no_item(void **state)
{
    struct recording *r = *state;
    receive_invoke(r, 1, 5, 2, 1, 60000);
    recording_clear(r);
    item(r, 2, 0, 1);
    result_of(r, 2, STATUS_OK, "");
    recording_expect(r, "cancel v2.1 i1\n"
                        "send 1 result v2.1 FAILED the runner sent an unexpected item\n");
}

static void a_result_waits_behind_its_own_items_only(void **state)
{
    struct recording *r = *state;
    invoke(r, 2);
    r->items_fail = true;
    item(r, 1, 0, 2);
    item(r, 1, 130, 2);
    result_of(r, 1, STATUS_OK, "");
    result_of(r, 2, STATUS_OK, "other");
    tick_at(r, r->now_us + 10000);
    recording_expect(r, "send 1 result v2.1 OK other\n");
    r->items_fail = false;
    agent_core_writable(r->core, r->now_us);
    recording_expect(r, "send 1 items v1 at 0 count=2\nsend 1 result v1.1 OK \n");
    assert_int_equal(agent_core_stats(r->core).results_held_bytes, 0);
}

static void the_kill_after_an_overrun_waits_for_a_held_result(void **state)
{
    struct recording *r = *state;
    tick_at(r, r->now_us + 59000000);
    receive_lead(r, 1, 5, 10000);
    invoke(r, 2);
    tick_at(r, r->now_us + 1000000);
    tick_at(r, r->now_us + 2000000);
    r->items_fail = true;
    item(r, 2, 0, 2);
    result_of(r, 2, STATUS_OK, "");
    assert_int_equal(agent_core_stats(r->core).overruns, 1);
    assert_int_equal(agent_core_stats(r->core).kills, 0);
    tick_at(r, r->now_us + 2000000);
    assert_int_equal(agent_core_stats(r->core).kills, 1);
    recording_clear(r);
}

static void a_stream_stays_with_the_former_leader(void **state)
{
    struct recording *r = *state;
    item(r, 1, 0, ITEM_DATA_MAX);
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 2)));
    receive_lead(r, 2, 6, 1000);
    recording_clear(r);
    credit(r, 2, 80000);
    credit(r, 1, 70000);
    item(r, 1, FULL, 1);
    recording_expect(r, "pass i1 credit v1 70000\nsend 1 items v1 at 32896 count=1\n");
}

static void reconnect(struct recording *r, uint64_t term)
{
    assert_true(status_is_ok(agent_core_peer_open(r->core, r->now_us, 2)));
    receive_lead(r, 2, term, 1000);
}

static void a_lost_connection_breaks_a_stream_that_has_begun(void **state)
{
    struct recording *r = *state;
    item(r, 1, 0, 1);
    reconnect(r, 5);
    recording_clear(r);
    agent_core_peer_close(r->core, r->now_us, 1);
    expect_broken(r, "send 2 result v1.1 UNKNOWN the stream broke off: the node lost");
}

static void a_stream_may_begin_on_the_leaders_next_connection(void **state)
{
    struct recording *r = *state;
    agent_core_peer_close(r->core, r->now_us, 1);
    item(r, 1, 0, 1);
    reconnect(r, 5);
    assert_non_null(strstr(r->text, "send 2 items v1 at 0 count=1\n"));
}

static void another_leader_gets_no_items(void **state)
{
    struct recording *r = *state;
    agent_core_peer_close(r->core, r->now_us, 1);
    item(r, 1, 0, 1);
    reconnect(r, 6);
    assert_null(strstr(r->text, "items"));
    assert_non_null(strstr(r->text, "cancel v1.1 i1\n"));
}

static void a_stream_of_the_former_agent_is_given_up(void **state)
{
    struct recording *r = *state;
    agent_core_stream_lost(r->core, r->now_us,
                           &(struct attempt_report){.invocation = invocation_n(1), .attempt = 1});
    expect_broken(r, "UNKNOWN the stream broke off: the agent restarted");
}

/* A handler that ignores the cancel gets its timeout once more, not the rest of the day. */
static void a_websocket_outlasts_the_timeout_until_it_is_canceled(void **state)
{
    static const char get[] = "GET / HTTP/1.1", head[] = "HTTP/1.1 101 ";
    struct recording *r = *state;
    struct stream_item one = {.data = bytes_of(head, strlen(head))};
    struct message m = {.type = MESSAGE_INVOKE,
                        .term = 5,
                        .invoke = {.invocation = invocation_n(2),
                                   .attempt = 1,
                                   .instance = instance_n(1),
                                   .timeout_ms = 5000,
                                   .payload = bytes_of(get, strlen(get)),
                                   .kind = ITEM_KIND_HTTP,
                                   .stream = STREAM_ALL}};
    agent_core_receive(r->core, r->now_us, 1, &m);
    agent_core_item(
        r->core, r->now_us,
        &(struct items){
            .invocation = invocation_n(2), .attempt = 1, .items = &one, .items_count = 1});
    tick_at(r, r->now_us + 9000000);
    assert_int_equal(agent_core_stats(r->core).timeouts, 0);
    m = (struct message){
        .type = MESSAGE_CANCEL,
        .term = 5,
        .cancel = {
            .invocation = invocation_n(2), .attempt = 1, .instance = instance_n(1), .reason = ""}};
    agent_core_receive(r->core, r->now_us, 1, &m);
    tick_at(r, r->now_us + 5000000);
    assert_int_equal(agent_core_stats(r->core).overruns, 1);
}

static void input_reaches_the_runner_and_earns_credit(void **state)
{
    struct recording *r = *state;
    item(r, 1, 0, 1);
    recording_clear(r);
    struct message m = {.type = MESSAGE_ITEMS, .items = items_of(1, 0, ITEM_DATA_MAX)};
    agent_core_receive(r->core, r->now_us, 1, &m);
    agent_core_credit(
        r->core, r->now_us,
        &(struct credit){.invocation = invocation_n(1), .attempt = 1, .until = UINT64_MAX});
    recording_expect(r, "pass i1 items v1 at 0 count=1\nsend 1 credit v1 98432\n");
    r->invoke_code = STATUS_LIMIT;
    m.items.offset = FULL;
    agent_core_receive(r->core, r->now_us, 1, &m);
    expect_broken(r, "the runner does not read its channel");
}

static void a_runner_cannot_answer_each_byte_with_a_credit(void **state)
{
    struct recording *r = *state;
    item(r, 1, 0, 1);
    agent_core_receive(
        r->core, r->now_us, 1,
        &(struct message){.type = MESSAGE_ITEMS, .items = items_of(1, 0, ITEM_DATA_MAX)});
    recording_clear(r);
    struct credit k = {.invocation = invocation_n(1), .attempt = 1};
    for (k.until = ITEM_WINDOW_BYTES; k.until <= ITEM_WINDOW_BYTES + FULL; k.until++) {
        agent_core_credit(r->core, r->now_us, &k);
    }
    recording_expect(r, "send 1 credit v1 81920\nsend 1 credit v1 98304\n");
}

static void refused_items_wait_for_the_connection_and_hold_up_no_result(void **state)
{
    static const uint8_t output[128 << 10];
    struct recording *r = *state;
    r->items_fail = true;
    item(r, 1, 0, 1);
    invoke(r, 2);
    agent_core_result(r->core, r->now_us,
                      &(struct result){.invocation = invocation_n(2),
                                       .attempt = 1,
                                       .message = "",
                                       .output = bytes_of(output, sizeof output)});
    assert_int_equal(agent_core_stats(r->core).results_held, 0);
    assert_true(agent_core_next_us(r->core) > r->now_us + 1000000); /* Nothing polls. */
    recording_clear(r);
    r->items_fail = false;
    agent_core_writable(r->core, r->now_us);
    recording_expect(r, "send 1 items v1 at 0 count=1\n");
}

/* The caller has consumed all, and offers that extra. Returns the offset at which items stop. */
static uint64_t window_fill(struct recording *r, uint64_t offset, uint32_t extra, uint64_t until)
{
    agent_core_receive(r->core, r->now_us, 1,
                       &(struct message){.type = MESSAGE_CREDIT,
                                         .credit = {.invocation = invocation_n(1),
                                                    .attempt = 1,
                                                    .until = offset + ITEM_WINDOW_BYTES,
                                                    .extra = extra}});
    for (; offset < until; offset += FULL) {
        recording_clear(r);
        item(r, 1, offset, ITEM_DATA_MAX);
        assert_non_null(strstr(r->text, "send 1 items"));
    }
    return offset;
}

static void a_runner_gets_no_more_extra_than_its_stream_has_earned(void **state)
{
    struct recording *r = *state;
    uint64_t offset = window_fill(r, 0, 0, ITEM_WINDOW_BYTES);
    offset = window_fill(r, offset, UINT32_MAX, 2 * offset + ITEM_WINDOW_BYTES);
    recording_clear(r);
    item(r, 1, offset, 1);
    expect_broken(r, "sent without credit");
}

static void empty_items(struct recording *r, unsigned from, unsigned to)
{
    for (unsigned k = from; k < to; k++) {
        item(r, 1, k * item_cost(0), 0);
    }
}

static void a_flood_of_items_shares_messages_and_delays_no_other_stream(void **state)
{
    struct recording *r = *state;
    invoke(r, 2);
    empty_items(r, 0, 16);
    recording_clear(r);
    empty_items(r, 16, 300);
    recording_expect(r, "send 1 items v1 at 2048 count=128\nsend 1 items v1 at 18432 count=128\n");
    item(r, 2, 0, 1);
    recording_expect(r, "send 1 items v2 at 0 count=1\n");
    tick_at(r, r->now_us + 5000);
    recording_expect(r, "send 1 items v1 at 34816 count=28\n");
    empty_items(r, 300, 320);
    recording_clear(r);
    result_of(r, 1, STATUS_OK, "");
    recording_expect(r, "send 1 items v1 at 40448 count=4\nsend 1 result v1.1 OK \n");
}

static void items_at_a_steady_rate_never_wait(void **state)
{
    struct recording *r = *state;
    for (unsigned k = 0; k < 500; k++, r->now_us += 1000) {
        empty_items(r, k, k + 1);
        assert_non_null(strstr(r->text, "count=1\n"));
        recording_clear(r);
    }
}

static void input_that_the_scheduler_has_dropped_breaks_the_stream(void **state)
{
    struct recording *r = *state;
    item(r, 1, 0, 1);
    recording_clear(r);
    struct message m = {.type = MESSAGE_ITEMS, .items = items_of(1, 0, 0)};
    m.items.items_count = 0;
    agent_core_receive(r->core, r->now_us, 1, &m);
    expect_broken(r, "input was lost");
}

/* Starts v2 as an upload, whose runner asks twice for the body. */
static void upload_ask(struct recording *r)
{
    const struct message m = {.type = MESSAGE_INVOKE,
                              .term = 5,
                              .invoke = {.invocation = invocation_n(2),
                                         .attempt = 1,
                                         .instance = instance_n(1),
                                         .kind = ITEM_KIND_HTTP,
                                         .stream = STREAM_ALL,
                                         .body_follows = true}};
    const struct credit k = {
        .invocation = invocation_n(2), .attempt = 1, .until = ITEM_WINDOW_BYTES};
    agent_core_receive(r->core, r->now_us, 1, &m);
    recording_clear(r);
    agent_core_credit(r->core, r->now_us, &k);
    agent_core_credit(r->core, r->now_us, &k);
    recording_expect(r, "send 1 credit v2 65536\n");
}

static void an_upload_begins_with_one_credit(void **state)
{
    struct recording *r = *state;
    upload_ask(r);
    agent_core_receive(r->core, r->now_us, 1,
                       &(struct message){.type = MESSAGE_ITEMS, .items = items_of(2, 0, 1)});
    recording_expect(r, "pass i1 items v2 at 0 count=1\n");
}

static void a_lost_connection_cancels_an_upload(void **state)
{
    struct recording *r = *state;
    upload_ask(r);
    agent_core_peer_close(r->core, r->now_us, 1);
    assert_non_null(strstr(r->text, "cancel v2.1 i1"));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, recording_teardown)
    const struct CMUnitTest tests[] = {
        TEST(items_go_out_and_credit_comes_back),
        TEST(an_item_beyond_the_credit_breaks_the_stream),
        TEST(a_gap_breaks_the_stream),
        TEST(an_item_that_is_too_long_breaks_the_stream),
        TEST(a_plain_call_takes_no_item),
        TEST(a_result_waits_behind_its_own_items_only),
        TEST(the_kill_after_an_overrun_waits_for_a_held_result),
        TEST(refused_items_wait_for_the_connection_and_hold_up_no_result),
        TEST(a_runner_gets_no_more_extra_than_its_stream_has_earned),
        TEST(a_flood_of_items_shares_messages_and_delays_no_other_stream),
        TEST(items_at_a_steady_rate_never_wait),
        TEST(a_stream_stays_with_the_former_leader),
        TEST(a_lost_connection_breaks_a_stream_that_has_begun),
        TEST(a_stream_may_begin_on_the_leaders_next_connection),
        TEST(another_leader_gets_no_items),
        TEST(a_stream_of_the_former_agent_is_given_up),
        TEST(a_websocket_outlasts_the_timeout_until_it_is_canceled),
        TEST(input_reaches_the_runner_and_earns_credit),
        TEST(input_that_the_scheduler_has_dropped_breaks_the_stream),
        TEST(a_runner_cannot_answer_each_byte_with_a_credit),
        TEST(an_upload_begins_with_one_credit),
        TEST(a_lost_connection_cancels_an_upload),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
