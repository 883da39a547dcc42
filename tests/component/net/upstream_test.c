/* The upstream requests of skep-web, with the net fixture's server as their scheduler. */
#include "proto/codec.h"
#include "proto/version.h"
#include "scheduler/web/upstream/upstream.h"
#include "tests/component/net/net_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { WAIT_MS = 60000 };

static struct net_fixture net;
static struct test_certificate certificate;
static struct upstream *all;
static struct arena arena;

struct asker {
    struct upstream_request upstream;
    unsigned answers;
    enum status_code code;
    bool stranger;
};

static void say(const struct message *m)
{
    struct buffer bytes = {};
    assert_true(status_is_ok(message_encode(m, &bytes)));
    end_send(&net.server, bytes.data, bytes.size);
    buffer_close(&bytes);
}

static void reply(const struct asker *a, enum status_code code)
{
    say(&(struct message){
        .type = MESSAGE_REPLY, .request = a->upstream.request, .reply = {.code = code}});
}

/* The scheduler's next message, without the forward around it. */
static struct message hear(void)
{
    struct message m;
    const struct buffer *last = &net.server.last_message;
    unsigned before = net.server.messages;
    RUN_UNTIL(&net, net.server.messages > before);
    assert_true(
        status_is_ok(message_decode(bytes_of(last->data, last->size), &arena, &m, nullptr)));
    if (m.type == MESSAGE_FORWARD) {
        assert_string_equal(m.forward.credential, "token");
        assert_true(status_is_ok(message_decode(m.forward.message, &arena, &m, nullptr)));
    }
    return m;
}

static void greet(void)
{
    assert_int_equal(hear().type, MESSAGE_HELLO);
    say(&(struct message){
        .type = MESSAGE_HELLO,
        .hello = {.version_min = version_own.min, .version_max = version_own.max}});
}

static void on_answer(struct upstream_request *e, const struct message *m)
{
    struct asker *a = e->data;
    const struct verdict v = verdict_of(m, MESSAGE_REPLY);
    a->answers++;
    a->code = v.code;
    a->stranger = v.stranger;
}

static void start(struct asker *a, const char *credential, const struct message *m)
{
    *a = (struct asker){.upstream = {.credential = credential, .answered = on_answer, .data = a}};
    assert_true(status_is_ok(upstream_request_start(all, &a->upstream, m, nullptr)));
}

static struct message question_of(uint32_t wait_ms)
{
    return (struct message){.type = MESSAGE_OUTCOME_QUERY, .outcome_query = {.wait_ms = wait_ms}};
}

static int setup(void **)
{
    net_fixture_open(&net, nullptr);
    test_certificate_for(&certificate, &net.ca, "skep://test/web/w1");
    const struct tls_identity own = test_identity(&net.ca, &certificate);
    char *address = net.address;
    assert_true(status_is_ok(upstream_open(&all, &net.loop, &own, &address, 1, nullptr)));
    greet();
    RUN_UNTIL(&net, upstream_obstacle(all) == nullptr);
    return 0;
}

static int teardown(void **)
{
    upstream_close(all);
    RUN_UNTIL(&net, net.server.last == nullptr);
    net_fixture_close(&net);
    test_certificate_close(&certificate);
    arena_close(&arena);
    return 0;
}

static void a_wait_goes_on_with_what_is_left_of_it(void **)
{
    struct asker a;
    const struct message m = question_of(WAIT_MS);
    start(&a, "token", &m);
    uint64_t started_ms = uv_now(&net.loop);
    assert_int_equal(hear().outcome_query.wait_ms, WAIT_MS);
    RUN_UNTIL(&net, uv_now(&net.loop) >= started_ms + 10);
    link_close(net.server.last, false, "the leader is lost");
    greet();
    const struct message again = hear();
    assert_int_equal(again.request, a.upstream.request);
    assert_in_range(again.outcome_query.wait_ms, WAIT_MS - (uv_now(&net.loop) - started_ms),
                    WAIT_MS - 10);
    reply(&a, STATUS_OK);
    RUN_UNTIL(&net, a.answers == 1);
    assert_int_equal(a.code, STATUS_OK);
}

static void a_wait_that_is_over_asks_without_waiting(void **)
{
    struct asker a;
    const struct message m = question_of(1);
    start(&a, nullptr, &m);
    uint64_t started_ms = uv_now(&net.loop);
    assert_int_equal(hear().outcome_query.wait_ms, 1);
    RUN_UNTIL(&net, uv_now(&net.loop) >= started_ms + 2);
    reply(&a, STATUS_NOT_LEADER);
    const struct message again = hear();
    assert_int_equal(again.type, MESSAGE_OUTCOME_QUERY);
    assert_int_equal(again.outcome_query.wait_ms, 0);
    upstream_request_cancel(&a.upstream);
}

static void an_expired_certificate_ends_all_but_a_call_that_was_let_in(void **)
{
    struct asker waits, follows, calls, late;
    const struct message question = question_of(WAIT_MS), call = {.type = MESSAGE_CALL};
    unsigned before = net.server.messages;
    start(&waits, nullptr, &question);
    start(&follows, nullptr, &(struct message){.type = MESSAGE_LOGS, .logs = {.follow = true}});
    start(&calls, nullptr, &call);
    upstream_expire(all, "expired");
    assert_true(waits.stranger && follows.stranger);
    start(&late, nullptr, &call);
    assert_int_equal(late.answers, 0);
    RUN_UNTIL(&net, late.answers == 1 && net.server.messages >= before + 5);
    assert_true(late.stranger);
    reply(&calls, STATUS_OK);
    RUN_UNTIL(&net, calls.answers == 1);
    assert_int_equal(calls.code, STATUS_OK);
    assert_int_equal(net.server.messages, before + 5); /* three requests and two cancels */
}

static void check_answer(enum status_code code)
{
    struct message m;
    const struct buffer *last = &net.server.last_message;
    unsigned before = net.server.messages;
    RUN_UNTIL(&net, net.server.messages > before);
    assert_true(
        status_is_ok(message_decode(bytes_of(last->data, last->size), &arena, &m, nullptr)));
    assert_true(m.type == MESSAGE_FORWARD && m.forward.message.size == 0);
    say(&(struct message){.type = MESSAGE_REPLY, .request = m.request, .reply = {.code = code}});
}

static void a_connected_follower_is_no_leader(void **)
{
    upstream_watch_leader(all);
    check_answer(STATUS_NOT_LEADER);
    check_answer(STATUS_NOT_LEADER);
    assert_false(upstream_has_leader(all));
    check_answer(STATUS_OK);
    RUN_UNTIL(&net, upstream_has_leader(all));
}

/* The second request passes the first, which the scheduler would have heard earlier. */
static void a_request_waits_for_a_scheduler_of_its_version(void **)
{
    struct asker later = {.upstream = {.version_min = version_own.max, .answered = on_answer}};
    struct asker usual;
    const struct message m = question_of(WAIT_MS);
    later.upstream.data = &later;
    link_close(net.server.last, false, "it is replaced");
    assert_int_equal(hear().type, MESSAGE_HELLO);
    assert_false(upstream_leader_is_connected(all));
    say(&(struct message){
        .type = MESSAGE_HELLO,
        .hello = {.version_min = version_own.min, .version_max = version_own.min}});
    RUN_UNTIL(&net, upstream_leader_is_connected(all));
    assert_true(status_is_ok(upstream_request_start(all, &later.upstream, &m, nullptr)));
    assert_null(later.upstream.to);
    start(&usual, nullptr, &m);
    assert_int_equal(hear().request, usual.upstream.request);
    upstream_request_cancel(&usual.upstream);
    link_close(net.server.last, false, "it is upgraded");
    greet();
    assert_int_equal(hear().request, later.upstream.request);
    upstream_request_cancel(&later.upstream);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_connected_follower_is_no_leader, setup, teardown),
        cmocka_unit_test_setup_teardown(a_request_waits_for_a_scheduler_of_its_version, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_wait_goes_on_with_what_is_left_of_it, setup, teardown),
        cmocka_unit_test_setup_teardown(a_wait_that_is_over_asks_without_waiting, setup, teardown),
        cmocka_unit_test_setup_teardown(an_expired_certificate_ends_all_but_a_call_that_was_let_in,
                                        setup, teardown),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
