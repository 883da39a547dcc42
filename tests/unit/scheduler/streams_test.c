/* Items and credit between agents and callers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/invocations/streams.h"
#include "tests/unit/scheduler/world.h"

#include <string.h>

enum { AGENT_1 = 101, AGENT_2 = 102, FULL = ITEM_DATA_MAX + ITEM_OVERHEAD_BYTES };

#define GAP                                                                                        \
    "u1 call_reply 7 UNKNOWN the stream broke off: an item was lost, or sent without credit\n"

static void call(struct world *w, uint64_t request, const char *function, enum stream_mode mode)
{
    const struct message m = {
        .type = MESSAGE_CALL,
        .request = request,
        .call = {
            .function = function, .timeout_ms = 60000, .kind = ITEM_KIND_HTTP, .stream = mode}};
    core_receive(w->core, w->now, 1, &m);
}

/* Call 7 of user 1 runs as v1 in instance i1. */
static int setup(void **state)
{
    (void)world_setup_led(state);
    struct world *w = *state;
    agent_close(w, 1);
    agent_open(w, 1);
    agent_register(w, 1, &(struct node_register){.answers_former = true});
    call(w, 7, "f", STREAM_ALL);
    agent_ready(w, 1, 1);
    forget_lines(w);
    return 0;
}

static void item(struct world *w, uint64_t peer, uint64_t offset, size_t size)
{
    static const uint8_t data[ITEM_DATA_MAX];
    struct stream_item one = {.data = bytes_of(data, size)};
    const struct message m = {.type = MESSAGE_ITEMS,
                              .items = {.invocation = invocation_n(w, 1),
                                        .attempt = peer > 100,
                                        .offset = offset,
                                        .items = &one,
                                        .items_count = 1}};
    core_receive(w->core, w->now, peer, &m);
}

static void credit(struct world *w, uint64_t peer, uint64_t until)
{
    const struct message m = {
        .type = MESSAGE_CREDIT,
        .credit = {.invocation = invocation_n(w, 1), .attempt = peer > 100, .until = until}};
    core_receive(w->core, w->now, peer, &m);
}

static void succeed(struct world *w, uint64_t offset)
{
    const struct message m = {.type = MESSAGE_RESULT,
                              .result = {.invocation = invocation_n(w, 1),
                                         .attempt = 1,
                                         .instance = instance_n(w, 1),
                                         .message = "",
                                         .output = bytes_of("end", 3),
                                         .offset = offset}};
    core_receive(w->core, w->now, AGENT_1, &m);
}

static void items_reach_the_caller_and_credit_the_agent(void **state)
{
    struct world *w = *state;
    item(w, AGENT_1, 0, ITEM_DATA_MAX);
    credit(w, 1, 90000);
    item(w, AGENT_1, FULL, 0);
    succeed(w, FULL + item_cost(0));
    expect(w, "u1 items 7 at 0\na1 credit 0 90000\nu1 items 7 at 32896\nu1 call_reply 7 OK end\n");
    assert_int_equal(core_stats(w->core).streams_open, 0);
}

static void credit_reaches_at_most_a_window_beyond_the_items(void **state)
{
    struct world *w = *state;
    credit(w, 1, UINT64_MAX);
    item(w, AGENT_1, 0, ITEM_DATA_MAX);
    credit(w, 1, UINT64_MAX);
    expect(w, "u1 items 7 at 0\na1 credit 0 98432\n");
}

static void a_caller_cannot_answer_each_byte_with_a_credit(void **state)
{
    struct world *w = *state;
    item(w, AGENT_1, 0, ITEM_DATA_MAX);
    for (uint64_t until = ITEM_WINDOW_BYTES; until <= ITEM_WINDOW_BYTES + FULL; until++) {
        credit(w, 1, until);
    }
    expect(w, "u1 items 7 at 0\na1 credit 0 81920\na1 credit 0 98304\n");
}

static void an_item_beyond_the_credit_ends_the_call(void **state)
{
    struct world *w = *state;
    item(w, AGENT_1, 0, ITEM_DATA_MAX);
    item(w, AGENT_1, FULL, ITEM_DATA_MAX);
    forget_lines(w);
    item(w, AGENT_1, 2 * FULL, 0);
    expect(w, "a1 cancel v1.1 i1 the stream broke off\n" GAP);
}

static void a_gap_ends_the_call(void **state)
{
    struct world *w = *state;
    item(w, AGENT_1, 1, 0);
    item(w, AGENT_1, 0, 0);
    expect(w, "a1 cancel v1.1 i1 the stream broke off\n" GAP);
}

static void a_success_without_its_last_items_is_an_error(void **state)
{
    struct world *w = *state;
    item(w, AGENT_1, 0, 0);
    succeed(w, 2 * item_cost(0));
    expect(w, "u1 items 7 at 0\n" GAP);
    assert_int_equal(core_stats(w->core).calls_unknown, 1);
    assert_int_equal(core_stats(w->core).streams_broken, 1);
}

static void a_call_is_not_run_again_after_an_item(void **state)
{
    struct world *w = *state;
    item(w, AGENT_1, 0, 0);
    agent_result(w, 1, 1, 1, 1, STATUS_UNAVAILABLE, "refused");
    expect(w, "u1 items 7 at 0\nu1 call_reply 7 UNKNOWN refused\n");
}

static void others_send_neither_items_nor_credit(void **state)
{
    struct world *w = *state;
    agent_up(w, 2);
    item(w, AGENT_1, 0, ITEM_DATA_MAX);
    forget_lines(w);
    item(w, AGENT_2, FULL, 0);
    item(w, 2, 0, 0);
    credit(w, 2, 90000);
    expect(w, "");
}

static void a_former_leader_goes_on_with_a_stream(void **state)
{
    struct world *w = *state;
    item(w, AGENT_1, 0, ITEM_DATA_MAX);
    world_follow(w, "127.0.0.1:2");
    forget_lines(w);
    credit(w, 1, 90000);
    item(w, AGENT_1, FULL, 0);
    succeed(w, FULL + item_cost(0));
    expect(w, "a1 credit 0 90000\nu1 items 7 at 32896\nu1 call_reply 7 OK end\n");
}

static void a_former_leader_sends_no_caller_on_after_an_item(void **state)
{
    struct world *w = *state;
    item(w, AGENT_1, 0, 0);
    world_follow(w, "127.0.0.1:2");
    forget_lines(w);
    agent_result(w, 1, 1, 1, 1, STATUS_CONFLICT, "");
    expect(w, "u1 call_reply 7 UNKNOWN this scheduler is no longer the leader\n");
}

static void a_former_leader_notices_a_gap(void **state)
{
    struct world *w = *state;
    world_follow(w, "127.0.0.1:2");
    forget_lines(w);
    item(w, AGENT_1, 1, 0);
    assert_non_null(strstr(w->text, "a1 cancel v1.1 i1"));
    assert_non_null(strstr(w->text, GAP));
}

static void input_follows_the_first_item(void **state)
{
    struct world *w = *state;
    item(w, AGENT_1, 0, 0);
    item(w, 1, 0, ITEM_DATA_MAX);
    credit(w, AGENT_1, UINT64_MAX);
    expect(w, "u1 items 7 at 0\na1 items 0 at 0\nu1 credit 7 98432\n");
    w->full = true;
    item(w, 1, FULL, 100);
    expect(w, "a1 items 0 at 32896\n"); /* It waits in the server's fair queue. */
}

static void input_before_the_first_item_ends_the_call(void **state)
{
    struct world *w = *state;
    item(w, 1, 0, 0);
    assert_non_null(strstr(w->text, "u1 call_reply 7 UNKNOWN the stream broke off: input"));
}

static void a_namespace_has_a_bound_of_streams(void **state)
{
    struct world *w = *state;
    const struct command other = {.type = COMMAND_NAMESPACE_PUT,
                                  .by = "",
                                  .command_namespace_put = {.name = "b", .owner = "ann"}};
    w->spec.queue_max = 2 * STREAMS_MAX;
    world_deploy(w, "g", 1);
    for (uint64_t n = 1; n < STREAMS_MAX; n++) {
        call(w, 100 + n, "g", STREAM_ALL);
    }
    forget_lines(w);
    call(w, 8, "g", STREAM_ALL);
    expect(w, "u1 call_reply 8 LIMIT namespace default has reached its limit of open streams and "
              "HTTP requests (8192); try again\n");
    call(w, 9, "g", STREAM_EXPLICIT);
    call(w, 10, "g", STREAM_OFF);
    expect(w, "");
    assert_int_equal(core_stats(w->core).streams_open, STREAMS_MAX);
    assert_int_equal(world_apply(w, &other).code, STATUS_OK);
    world_deploy(w, "b/g", 2);
    call(w, 11, "b/g", STREAM_ALL);
    assert_int_equal(core_stats(w->core).streams_open, STREAMS_MAX + 1);
    user_close(w, 1);
    forget_lines(w);
    assert_int_equal(core_stats(w->core).streams_open, 0);
}

static void upload(struct world *w, enum stream_mode mode)
{
    const struct message m = {
        .type = MESSAGE_CALL,
        .request = 7,
        .call = {.function = "f", .kind = ITEM_KIND_HTTP, .stream = mode, .body_follows = true}};
    core_receive(w->core, w->now, 1, &m);
}

/* With all but one of the streams open, a plain call whose input follows takes the last. */
static void a_call_whose_input_follows_counts_as_a_stream(void **state)
{
    struct world *w = *state;
    struct message large = {.type = MESSAGE_CALL,
                            .request = 8,
                            .call = {.function = "g", .overflows = true, .body_follows = true}};
    w->spec.queue_max = 2 * STREAMS_MAX;
    world_deploy(w, "g", 1);
    for (uint64_t n = 2; n < STREAMS_MAX; n++) {
        call(w, 100 + n, "g", STREAM_ALL);
    }
    core_receive(w->core, w->now, 1, &large);
    forget_lines(w);
    assert_int_equal(core_stats(w->core).streams_open, STREAMS_MAX);
    large.request = 9;
    for (int i = 0; i < 2; i++) {
        large.call.stream = i == 1 ? STREAM_EXPLICIT : STREAM_OFF;
        core_receive(w->core, w->now, 1, &large);
        expect(w, "u1 call_reply 9 LIMIT namespace default has reached its limit of open streams "
                  "and HTTP requests (8192); try again\n");
    }
    user_close(w, 1);
    forget_lines(w);
    assert_int_equal(core_stats(w->core).streams_open, 0);
}

/* As setup, for an upload that has waited for the instance. */
static int setup_upload(void **state)
{
    (void)world_setup_led(state);
    struct world *w = *state;
    agent_close(w, 1);
    agent_open(w, 1);
    agent_register(w, 1, &(struct node_register){.answers_former = true});
    upload(w, STREAM_ALL);
    agent_ready(w, 1, 1);
    forget_lines(w);
    return 0;
}

static void a_body_follows_the_first_credit_also_through_a_former_leader(void **state)
{
    struct world *w = *state;
    credit(w, AGENT_1, ITEM_WINDOW_BYTES);
    credit(w, AGENT_1, ITEM_WINDOW_BYTES);
    item(w, 1, 0, ITEM_DATA_MAX);
    expect(w, "u1 credit 7 65536\na1 items 0 at 0\n");
    world_follow(w, "127.0.0.1:2");
    forget_lines(w);
    credit(w, AGENT_1, 90000);
    item(w, 1, FULL, 0);
    agent_result(w, 1, 1, 1, 1, STATUS_CONFLICT, "");
    expect(w, "u1 credit 7 90000\na1 items 0 at 32896\n"
              "u1 call_reply 7 UNKNOWN this scheduler is no longer the leader\n");
}

static void a_body_before_the_first_credit_ends_the_call(void **state)
{
    struct world *w = *state;
    credit(w, 1, ITEM_WINDOW_BYTES);
    item(w, 1, 0, 1);
    assert_non_null(strstr(w->text, "u1 call_reply 7 UNKNOWN the stream broke off: input"));
}

static void an_upload_is_queued_again_before_the_first_credit(void **state)
{
    struct world *w = *state;
    agent_result(w, 1, 1, 1, 1, STATUS_LIMIT, "refused");
    assert_null(strstr(w->text, "call_reply"));
}

static void an_upload_is_not_run_again_after_the_first_credit(void **state)
{
    struct world *w = *state;
    credit(w, AGENT_1, ITEM_WINDOW_BYTES);
    agent_result(w, 1, 1, 1, 1, STATUS_LIMIT, "refused");
    expect(w, "u1 credit 7 65536\nu1 call_reply 7 UNKNOWN refused\n");
}

static void only_an_upload_that_streams_has_a_first_credit(void **state)
{
    struct world *w = *state;
    credit(w, AGENT_1, ITEM_WINDOW_BYTES);
    upload(w, STREAM_OFF);
    expect(w, "u1 call_reply 7 INVALID body_follows needs an HTTP request that streams\n");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, world_teardown)
#define UPLOAD(name) cmocka_unit_test_setup_teardown(name, setup_upload, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(items_reach_the_caller_and_credit_the_agent),
        TEST(credit_reaches_at_most_a_window_beyond_the_items),
        TEST(a_caller_cannot_answer_each_byte_with_a_credit),
        TEST(an_item_beyond_the_credit_ends_the_call),
        TEST(a_gap_ends_the_call),
        TEST(a_success_without_its_last_items_is_an_error),
        TEST(a_call_is_not_run_again_after_an_item),
        TEST(others_send_neither_items_nor_credit),
        TEST(a_former_leader_goes_on_with_a_stream),
        TEST(a_former_leader_sends_no_caller_on_after_an_item),
        TEST(a_former_leader_notices_a_gap),
        TEST(input_follows_the_first_item),
        TEST(input_before_the_first_item_ends_the_call),
        TEST(a_namespace_has_a_bound_of_streams),
        TEST(a_call_whose_input_follows_counts_as_a_stream),
        UPLOAD(a_body_follows_the_first_credit_also_through_a_former_leader),
        UPLOAD(a_body_before_the_first_credit_ends_the_call),
        UPLOAD(an_upload_is_queued_again_before_the_first_credit),
        UPLOAD(an_upload_is_not_run_again_after_the_first_credit),
        TEST(only_an_upload_that_streams_has_a_first_credit),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
