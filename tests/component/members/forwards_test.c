/* The sessions that a leader keeps for the tokens that skep-web shows. */
#include "scheduler/server/base/server_internal.h"
#include "tests/component/members/server_fixture.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

static struct server_fixture fixture;
static struct test_certificate user_certificate, web_certificate;
static struct end web;
static struct buffer inner;
static struct message answer;
static const struct message whoami = {.type = MESSAGE_QUERY, .query = {.what = "whoami"}};

static void admin(const char *action, const char *name, struct pair *args, size_t count)
{
    struct message m = {
        .type = MESSAGE_ADMIN,
        .admin = {.action = action, .name = name, .args = args, .args_count = count}};
    server_fixture_ask(&fixture, &m, MESSAGE_REPLY, &answer);
    if (answer.reply.code != STATUS_OK) {
        fail_msg("%s: %s", action, answer.reply.message);
    }
}

static struct digest hash_of(const char *token)
{
    struct digest hash;
    const struct bytes text = bytes_of(token, strlen(token));
    assert_true(status_is_ok(digest_of(&text, 1, &hash)));
    return hash;
}

/* Its text is its name. */
static void token_put(const char *token)
{
    char text[DIGEST_STRING_BYTES];
    const struct digest hash = hash_of(token);
    digest_format(&hash, text);
    struct pair args[] = {{.key = "role", .value = "invoker"},
                          {.key = "in", .value = "default"},
                          {.key = "hash", .value = text},
                          {.key = "for_ms", .value = "3600000"}};
    admin("api_token.create", token, args, countof(args));
}

static struct session *carrier_find(void)
{
    struct session *p = fixture.server->sessions;
    while (p != nullptr && (p->who.role != ROLE_WEB || !p->hello)) {
        p = p->hh.next;
    }
    return p;
}

static bool has_session(const char *token)
{
    const struct digest hash = hash_of(token);
    struct session *p, *carrier = carrier_find();
    assert_non_null(carrier);
    HASH_FIND(by_token, carrier->carried, &hash, sizeof hash, p);
    return p != nullptr;
}

/* Valid until the next one. */
static struct message forward_of(const char *token, const struct message *m)
{
    inner.size = 0;
    assert_true(status_is_ok(message_encode(m, &inner)));
    return (struct message){
        .type = MESSAGE_FORWARD,
        .request = ++fixture.request,
        .forward = {.credential = token, .message = bytes_of(inner.data, inner.size)}};
}

static void answer_await(enum message_type type, uint64_t request)
{
    RUN_UNTIL(&fixture.net, server_fixture_last(&fixture, &web, type, &answer) != nullptr &&
                                answer.request == request);
}

static void token_use(const char *token)
{
    const struct message m = forward_of(token, &whoami);
    server_fixture_send(&web, &m);
    answer_await(MESSAGE_RECORDS, m.request);
    assert_int_equal(answer.records.code, STATUS_OK);
}

/* Lets the server's own timer prune once, and then no more. */
static void look(void)
{
    fixture.server->prune_us = 0;
    RUN_UNTIL(&fixture.net, fixture.server->prune_us != 0);
    fixture.server->prune_us = UINT64_MAX;
}

static int setup(void **)
{
    server_fixture_open(&fixture,
                        "raft: {ballast: 0B, free_min: 0B}\n"
                        "peers:\n  - {id: s2, address: \"127.0.0.1:7402\"}\n",
                        nullptr);
    fixture.server->prune_us = UINT64_MAX;
    test_certificate_for(&user_certificate, &fixture.net.ca, "skep://test/user/u");
    test_certificate_for(&web_certificate, &fixture.net.ca, "skep://test/web/w1");
    end_open(&fixture.net, &fixture.net.client, &fixture.net.ca, &user_certificate, nullptr);
    end_open(&fixture.net, &web, &fixture.net.ca, &web_certificate, nullptr);
    server_fixture_connect(&fixture, &fixture.net.client, "");
    server_fixture_connect(&fixture, &web, "");
    server_fixture_deploy(&fixture);
    RUN_UNTIL(&fixture.net, carrier_find() != nullptr);
    return 0;
}

static int teardown(void **)
{
    end_close(&web);
    buffer_close(&inner);
    test_certificate_close(&user_certificate);
    test_certificate_close(&web_certificate);
    return server_fixture_close(&fixture);
}

static void refused_for_memory(const char *token, unsigned delay, enum status_code code)
{
    const struct message m = forward_of(token, &whoami);
    struct session *carrier = carrier_find();
    arena_close(&fixture.server->decode);
    mem_fault(delay, 1);
    forwards_receive(fixture.server, carrier, &m);
    assert_int_equal(mem_fault_clear(), 1);
    answer_await(MESSAGE_REPLY, m.request);
    assert_int_equal(answer.reply.code, code);
    assert_false(has_session(token));
}

static void a_forward_without_memory_is_answered_and_the_link_stays(void **)
{
    token_put("poor");
    refused_for_memory("poor", 0, STATUS_LIMIT); /* The codec takes its arena for full. */
    refused_for_memory("poor", 1, STATUS_NOMEM); /* The session cannot be made. */
    token_use("poor");
    assert_true(has_session("poor"));
    assert_int_equal(web.closes, 0);
}

static void the_session_of_an_ended_token_goes_at_the_second_look(void **)
{
    token_put("ends");
    token_put("stays");
    token_use("ends");
    token_use("stays");
    admin("api_token.end", "ends", nullptr, 0);
    look();
    forwards_prune(fixture.server); /* It is not due. */
    assert_true(has_session("ends"));
    look();
    assert_false(has_session("ends"));
    assert_true(has_session("stays"));
    token_use("stays");
}

static void the_session_of_an_ended_token_stays_for_its_call(void **)
{
    token_put("calls");
    const struct message call =
        forward_of("calls", &(struct message){.type = MESSAGE_CALL,
                                              .call = {.function = "f", .timeout_ms = 600000}});
    server_fixture_send(&web, &call);
    token_use("calls"); /* The call has come, and waits for a node. */
    admin("api_token.end", "calls", nullptr, 0);
    look();
    look();
    assert_true(has_session("calls"));
    admin("function.delete", "f", nullptr, 0);
    answer_await(MESSAGE_CALL_REPLY, call.request);
    look();
    assert_false(has_session("calls"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_forward_without_memory_is_answered_and_the_link_stays),
        cmocka_unit_test(the_session_of_an_ended_token_goes_at_the_second_look),
        cmocka_unit_test(the_session_of_an_ended_token_stays_for_its_call),
    };
    return cmocka_run_group_tests(tests, setup, teardown);
}
