/* What a gateway may do at an agent, and what the leader hears of it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "proto/routed.h"
#include "tests/unit/agent/recording.h"

#include <stdio.h>
#include <string.h>

enum { LEADER = 1, GATEWAY = 9, TERM = 5, INDEX = 3, OFFSET = 1000 };

static int setup(void **state)
{
    (void)recording_setup_led(state);
    struct recording *r = *state;
    receive_lead(r, LEADER, TERM, 1000);
    have_ready(r, 1, 2);
    assert_true(status_is_ok(agent_core_gateway_open(r->core, GATEWAY)));
    return 0;
}

static void hear(struct recording *r, struct message m)
{
    agent_core_gateway_receive(r->core, r->now_us, GATEWAY, &m);
}

static struct message try_of(unsigned n)
{
    return (struct message){.type = MESSAGE_INVOKE,
                            .invoke = {.invocation = invocation_n(n),
                                       .attempt = 1,
                                       .instance = instance_n(1),
                                       .timeout_ms = 60000,
                                       .stream = STREAM_ALL,
                                       .slots = 1,
                                       .key = RECORDING_KEY,
                                       .index = INDEX,
                                       .user = "user/ci"}};
}

static void item_of(struct recording *r, unsigned n, uint64_t offset)
{
    struct stream_item one = {.data = bytes_of("x", 1)};
    agent_core_item(r->core, r->now_us,
                    &(struct items){.invocation = invocation_n(n),
                                    .attempt = 1,
                                    .offset = offset,
                                    .items = &one,
                                    .items_count = 1});
}

static void a_gateway_is_no_scheduler(void **state)
{
    struct recording *r = *state;
    struct message durable = try_of(1);
    durable.invoke.durable = true;
    hear(r, (struct message){.type = MESSAGE_LEAD,
                             .term = TERM + 1,
                             .lead = {.leader = "w1", .lease_ms = 1000}});
    hear(r, (struct message){.type = MESSAGE_STOP,
                             .term = TERM,
                             .stop = {.instance = instance_n(1), .kill = true, .reason = ""}});
    recording_expect(r, "");
    hear(r, durable);
    assert_non_null(strstr(r->text, "CONFLICT a gateway can send only calls"));
    receive_invoke(r, LEADER, TERM, 2, 1, 1000);
    recording_clear(r);
    hear(r,
         (struct message){.type = MESSAGE_CANCEL,
                          .cancel = {.invocation = invocation_n(2), .attempt = 1, .reason = ""}});
    recording_expect(r, "");
}

static void a_try_needs_the_key_a_current_permit_and_a_slot(void **state)
{
    struct recording *r = *state;
    struct message guess = try_of(1);
    guess.invoke.key++;
    hear(r, guess);
    recording_expect(r, "send 9 result v1.1 UNAVAILABLE the instance is not on this node\n");
    hear(r, try_of(1));
    hear(r, try_of(2));
    recording_expect(r, "invoke v1.1 i1 60000\nsend 9 result v2.1 LIMIT the instance is at its "
                        "concurrency limit\n");
    agent_core_receive(r->core, r->now_us, LEADER,
                       &(struct message){.type = MESSAGE_GATEWAY_LIST,
                                         .term = TERM,
                                         .gateway_list.rights_index = INDEX + 1});
    hear(r, try_of(3));
    recording_expect(r, "send 9 result v3.1 CONFLICT the caller's permit is out of date\n");
}

static void beat_for(struct recording *r, unsigned seconds, uint64_t *sequence)
{
    for (unsigned k = 0; k < 2 * seconds; k++) {
        r->now_us += SECOND_US / 2;
        agent_core_heartbeat(r->core, r->now_us, &(struct heartbeat){});
        heartbeat_answer(r, LEADER, ++*sequence, STATUS_OK);
    }
}

static void a_gateway_that_misses_a_change_of_rights_loses_its_earlier_streams(void **state)
{
    struct recording *r = *state;
    uint64_t sequence = 0;
    struct message later = try_of(2);
    later.invoke.slots = 2;
    later.invoke.index++;
    hear(r, try_of(1));
    item_of(r, 1, 0);
    agent_core_receive(r->core, r->now_us, LEADER,
                       &(struct message){.type = MESSAGE_GATEWAY_LIST,
                                         .term = TERM,
                                         .gateway_list.rights_index = INDEX + 1});
    beat_for(r, 6, &sequence);
    hear(r, later);
    item_of(r, 2, 0);
    assert_null(strstr(r->text, "cancel"));
    beat_for(r, 3, &sequence);
    assert_non_null(strstr(r->text, "cancel v1.1"));
    assert_null(strstr(r->text, "cancel v2.1"));
}

static void calls_share_a_message_of_records(void **state)
{
    struct recording *r = *state;
    r->now_us += SECOND_US / 2;
    for (unsigned n = 1; n <= 3; n++) {
        hear(r, try_of(n));
        result_of(r, n, STATUS_OK, "");
    }
    assert_null(strstr(r->text, "call_records"));
    recording_clear(r);
    tick_at(r, agent_core_next_us(r->core));
    recording_expect(r, "send 1 call_records\n");
}

static void call_lasts(struct recording *r, unsigned n, uint64_t us)
{
    char user[32];
    (void)snprintf(user, sizeof user, "user/u%u", n);
    struct message m = try_of(n);
    m.invoke.user = user;
    hear(r, m);
    r->now_us += us;
    result_of(r, n, STATUS_OK, "");
    recording_clear(r);
}

static void the_sums_of_many_users_leave_durations_apart(void **state)
{
    enum { USERS = 5000 };
    struct recording *r = *state;
    r->now_us += 2 * SECOND_US; /* Without a lease, no record is sent. */
    for (unsigned n = 1; n <= USERS; n++) {
        call_lasts(r, n, 10);
    }
    call_lasts(r, USERS + 1, 1000);
    call_lasts(r, USERS + 2, 100000);
    tick_at(r, r->now_us + 10000);
    receive_lead(r, LEADER, TERM + 1, 1000);
    assert_int_equal(r->ended_sums, 3);
}

static void a_call_whose_gateway_stays_away_is_canceled(void **state)
{
    struct recording *r = *state;
    hear(r, try_of(1));
    agent_core_gateway_close(r->core, r->now_us, GATEWAY);
    const uint64_t due_us = r->now_us + UINT64_C(1000) * ROUTED_RESUME_MS;
    tick_at(r, due_us - SECOND_US);
    assert_null(strstr(r->text, "cancel"));
    tick_at(r, due_us);
    assert_non_null(strstr(r->text, "cancel v1.1 i1"));
}

static void a_stream_is_handed_over_only_when_nothing_is_on_its_way(void **state)
{
    struct recording *r = *state;
    hear(r, try_of(1));
    item_of(r, 1, 0);
    assert_int_equal(agent_core_exit(r->core, r->now_us), AGENT_EXIT_NOTIFY);
    agent_core_heartbeat(r->core, r->now_us, &(struct heartbeat){});
    assert_false(agent_core_stream_is_settled(r->core, invocation_n(1), 1));
    hear(r, (struct message){.type = MESSAGE_REPLY, .request = 1});
    assert_true(agent_core_stream_is_settled(r->core, invocation_n(1), 1));
    r->items_fail = true;
    item_of(r, 1, item_cost(1));
    assert_false(agent_core_stream_is_settled(r->core, invocation_n(1), 1));
}

static void adopt_and_resume(struct recording *r, uint64_t output_offset)
{
    const struct attempt_report adopted = {
        .invocation = invocation_n(1), .attempt = 1, .instance = instance_n(1), .routed = true};
    struct stream_handover h = {.output_offset = output_offset,
                                .output_until = output_offset + ITEM_WINDOW_BYTES,
                                .timeout_ms = 60000};
    struct message m = try_of(1);
    m.invoke.resumes = true;
    m.invoke.streamed = &h;
    m.invoke.streamed_count = 1;
    assert_true(status_is_ok(agent_core_adopt_attempt(r->core, r->now_us, &adopted, 60000, false)));
    item_of(r, 1, OFFSET);
    hear(r, m);
    tick_at(r, r->now_us);
}

static void an_adopted_stream_continues_where_its_gateway_is(void **state)
{
    struct recording *r = *state;
    adopt_and_resume(r, OFFSET);
    assert_non_null(strstr(r->text, "send 9 items"));
    assert_null(strstr(r->text, "cancel"));
}

static void and_fails_anywhere_else(void **state)
{
    struct recording *r = *state;
    adopt_and_resume(r, UINT64_C(1) << 62);
    assert_non_null(strstr(r->text, "cancel v1.1 i1"));
    assert_null(strstr(r->text, "credit"));
}

static void a_registration_describes_the_calls_that_have_no_record(void **state)
{
    struct recording *r = *state;
    const struct attempt_report adopted = {
        .invocation = invocation_n(2), .attempt = 1, .instance = instance_n(1), .routed = true};
    hear(r, try_of(1));
    hear(r, (struct message){.type = MESSAGE_CANCEL,
                             .cancel = {.invocation = invocation_n(1), .attempt = 1}});
    assert_true(status_is_ok(agent_core_adopt_attempt(r->core, r->now_us, &adopted, 60000, true)));
    receive_lead(r, LEADER, TERM + 1, 1000);
    assert_non_null(strstr(r->text, "attempts=2 [canceled call] [connection]"));
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, recording_teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_gateway_is_no_scheduler),
        TEST(a_try_needs_the_key_a_current_permit_and_a_slot),
        TEST(a_gateway_that_misses_a_change_of_rights_loses_its_earlier_streams),
        TEST(calls_share_a_message_of_records),
        TEST(the_sums_of_many_users_leave_durations_apart),
        TEST(a_call_whose_gateway_stays_away_is_canceled),
        TEST(a_stream_is_handed_over_only_when_nothing_is_on_its_way),
        TEST(an_adopted_stream_continues_where_its_gateway_is),
        TEST(and_fails_anywhere_else),
        TEST(a_registration_describes_the_calls_that_have_no_record),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
