/* The router alone. The simulator runs it with the leader and the agents. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "common/runner/item_kind.h"
#include "common/silence.h"
#include "proto/nested.h"
#include "proto/routed.h"
#include "scheduler/router/router.h"

#include <stdio.h>
#include <string.h>

#define REQUEST_LINE "GET / HTTP/1.1\r\n"
#define STREAM_HEAD "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n"

enum { LINK = 1, BOOT = 7, INDEX = 10, OFFLINE_MS = 20000, TIMEOUT_MS = 60000, HOUR_MS = 3600000 };

enum { ROUTINE_BEAT = 99, OTHER_LINK = 2, OTHER_BOOT = 8 };

struct bench {
    struct router *router;
    struct router_time now;
    struct router_call *call;
    struct id128 invocation, instance; /* of the last invoke */
    struct stream_handover handover;
    uint64_t random, rights_index, offline_ms;
    unsigned retries;
    bool has_leader, agent_is_silent, agent_has_no_leader;
    size_t keys_asked; /* in the last permits_get */
    uint32_t depth;    /* of the last invoke */
    char text[1024];
};

static const struct digest token = {{1}};
static const struct identity node = {.role = ROLE_AGENT, .name = {"n1"}};
static struct route_instance place = {.instance = {1, 1}, .boot = BOOT, .key = 9};

static void note(struct bench *b, const char *word)
{
    const size_t used = strlen(b->text);
    (void)snprintf(b->text + used, sizeof b->text - used, "%s%s", used > 0 ? " " : "", word);
}

static void expect(struct bench *b, const char *words)
{
    assert_string_equal(b->text, words);
    b->text[0] = '\0';
}

static bool env_send(void *data, uint64_t, const char *, const struct message *m)
{
    struct bench *b = data;
    if (m->type == MESSAGE_REPLY && m->request == ROUTINE_BEAT) {
        return true;
    }
    if (m->type != MESSAGE_INVOKE) {
        note(b, message_type_name(m->type));
    } else if (m->invoke.resumes) {
        b->handover = m->invoke.streamed[0];
        note(b, "resume");
    } else {
        b->invocation = m->invoke.invocation;
        b->instance = m->invoke.instance;
        b->depth = m->invoke.depth;
        note(b, m->invoke.assigned ? "invoke" : "try");
    }
    return true;
}

static bool env_is_queued(void *, uint64_t)
{
    return false;
}

static void env_ask(void *data, void *, const struct call *call)
{
    assert_int_equal(call->payload.size, 0);
    note(data, "ask");
}

static void env_withdraw(void *data, void *)
{
    note(data, "withdraw");
}

static void env_relay(void *data, void *, const struct call *call, unsigned)
{
    assert_false(id_is_zero(call->claims));
    ((struct bench *)data)->call = nullptr;
    note(data, "relay");
}

static void env_deliver(void *data, void *, const struct message *m)
{
    struct bench *b = data;
    b->call = m->type == MESSAGE_CALL_REPLY ? nullptr : b->call;
    note(b, m->type == MESSAGE_CALL_REPLY ? status_name(status_from_wire(m->call_reply.code))
                                          : "delivered");
}

static bool env_permits_get(void *data, const struct message *m)
{
    ((struct bench *)data)->keys_asked = m->permits_get.keys_count;
    return m->permits_get.keys_count > 0;
}

static uint64_t env_random(void *data)
{
    return ++((struct bench *)data)->random;
}

static void pass(struct bench *b, uint64_t ms)
{
    for (uint64_t k = 0; k < ms / ROUTER_TICK_MS; k++) {
        b->now.mono_us += UINT64_C(1000) * ROUTER_TICK_MS;
        if (b->has_leader) {
            router_leader_receive(
                b->router, b->now,
                &(struct message){.type = MESSAGE_ROUTER_NEWS,
                                  .term = 1,
                                  .router_news = {b->rights_index, b->offline_ms, 1, true}});
        }
        if (!b->agent_is_silent) {
            router_link_receive(b->router, b->now, LINK,
                                &(struct message){.type = MESSAGE_HEARTBEAT,
                                                  .request = ROUTINE_BEAT,
                                                  .heartbeat = {.leased = !b->agent_has_no_leader,
                                                                .clock_us = b->now.mono_us}});
        }
        router_tick(b->router, b->now);
    }
}

static void route(struct bench *b, bool open)
{
    const struct route_update r = {.function = "f",
                                   .open = open,
                                   .slots = 1,
                                   .timeout_ms = TIMEOUT_MS,
                                   .instances = &place,
                                   .instances_count = 1};
    router_leader_receive(
        b->router, b->now,
        &(struct message){.type = MESSAGE_ROUTE_UPDATE, .term = 1, .route_update = r});
}

static void start(struct bench *b, uint32_t timeout_ms)
{
    const struct call call = {.function = "f",
                              .kind = ITEM_KIND_HTTP,
                              .stream = STREAM_ALL,
                              .timeout_ms = timeout_ms,
                              .payload =
                                  bytes_of(REQUEST_LINE "\r\n", strlen(REQUEST_LINE "\r\n"))};
    b->call = router_call_start(
        b->router, b->now,
        &(struct router_request){.token = token, .call = &call, .retries = b->retries, .owner = b});
}

static void grant(struct bench *b)
{
    struct invoke v = {.invocation = {2, ++b->random},
                       .attempt = 1,
                       .instance = place.instance,
                       .timeout_ms = TIMEOUT_MS,
                       .kind = ITEM_KIND_HTTP,
                       .assigned = true};
    struct permit p = {.index = b->rights_index, .valid_ms = HOUR_MS, .user = "user/ci"};
    router_call_answer(
        b->router, b->now, b->call,
        &(struct message){.type = MESSAGE_SLOT_GRANT,
                          .slot_grant = {.place = &place, .invoke = &v, .permit = &p}});
}

static void result(struct bench *b, enum status_code code)
{
    router_link_receive(
        b->router, b->now, LINK,
        &(struct message){.type = MESSAGE_RESULT,
                          .result = {.invocation = b->invocation, .code = code, .message = ""}});
}

static struct message items_of(const struct bench *b, uint64_t offset)
{
    static struct stream_item item;
    item.data = bytes_of(STREAM_HEAD, strlen(STREAM_HEAD));
    return (struct message){
        .type = MESSAGE_ITEMS,
        .items = {.invocation = b->invocation, .offset = offset, .items = &item, .items_count = 1}};
}

static void stream_open(struct bench *b)
{
    start(b, 0);
    const struct message head = items_of(b, 0);
    router_link_receive(b->router, b->now, LINK, &head);
    expect(b, "try delivered");
}

/* The token has made a call, and the route is open. */
static int setup(void **state)
{
    struct bench *b = *state = mem_must(mem_zalloc(1, sizeof *b));
    *b = (struct bench){.now = {.mono_us = HOUR_MS},
                        .rights_index = INDEX,
                        .offline_ms = OFFLINE_MS,
                        .has_leader = true};
    b->router =
        router_new(&(struct router_env){b, env_send, env_is_queued, env_ask, env_withdraw,
                                        env_relay, env_deliver, env_permits_get, env_random});
    pass(b, ROUTER_TICK_MS);
    router_link_open(b->router, b->now, LINK, &node, BOOT);
    start(b, 0);
    grant(b);
    result(b, STATUS_OK);
    route(b, true);
    expect(b, "ask invoke OK");
    return 0;
}

static int teardown(void **state)
{
    struct bench *b = *state;
    if (b->call != nullptr) {
        router_call_cancel(b->router, b->call);
    }
    router_free(b->router);
    mem_free(b);
    return 0;
}

static void a_refused_try_asks(void **state)
{
    start(*state, 0);
    result(*state, STATUS_LIMIT);
    grant(*state);
    result(*state, STATUS_OK);
    expect(*state, "try ask invoke OK");
}

static void a_closed_route_is_tried_once_the_leader_is_silent(void **state)
{
    struct bench *b = *state;
    route(b, false);
    start(b, 0);
    pass(b, 1000);
    expect(b, "ask");
    b->has_leader = false;
    pass(b, 600);
    expect(b, "try withdraw");
}

static void a_change_of_rights_ends_the_tries(void **state)
{
    struct bench *b = *state;
    b->rights_index++;
    pass(b, ROUTER_TICK_MS);
    b->has_leader = false;
    start(b, 0);
    pass(b, 5000);
    expect(b, "ask");
}

static void a_gateway_whose_permits_are_refused_is_not_healthy(void **state)
{
    struct bench *b = *state;
    b->has_leader = false;
    pass(b, 1000);
    assert_true(router_is_healthy_offline(b->router, b->now));
    start(b, 0);
    result(b, STATUS_CONFLICT);
    pass(b, 1000);
    expect(b, "try ask");
    assert_false(router_is_healthy_offline(b->router, b->now));
}

static void nothing_starts_and_streams_end_after_offline_for(void **state)
{
    struct bench *b = *state;
    b->has_leader = false;
    pass(b, OFFLINE_MS - 1000);
    assert_true(router_serves_offline(b->router, b->now));
    stream_open(b);
    pass(b, 1000);
    expect(b, "cancel UNKNOWN");
    assert_false(router_serves_offline(b->router, b->now));
    start(b, 0);
    expect(b, "ask");
}

/* The token loses its right, and the grace period passes. */
static void right_end(struct bench *b)
{
    struct permit denied = {.index = ++b->rights_index, .user = ""};
    pass(b, ROUTER_TICK_MS);
    router_permits_answer(b->router, b->now,
                          &(struct message){.type = MESSAGE_PERMITS, .permits = {&denied, 1}});
    pass(b, 6000);
}

static void a_denied_permit_ends_its_stream(void **state)
{
    struct bench *b = *state;
    stream_open(b);
    right_end(b);
    expect(b, "cancel DENIED");
}

static void plain_start(struct bench *b, bool body_follows)
{
    const struct call call = {.function = "f",
                              .kind = ITEM_KIND_HTTP,
                              .stream = STREAM_OFF,
                              .body_follows = body_follows,
                              .payload =
                                  bytes_of(REQUEST_LINE "\r\n", strlen(REQUEST_LINE "\r\n"))};
    b->call = router_call_start(
        b->router, b->now, &(struct router_request){.token = token, .call = &call, .owner = b});
    expect(b, "try");
}

static void a_denied_permit_ends_a_call_whose_input_follows(void **state)
{
    struct bench *b = *state;
    plain_start(b, true);
    right_end(b);
    expect(b, "cancel DENIED");
}

static void a_denied_permit_lets_a_plain_call_finish(void **state)
{
    struct bench *b = *state;
    plain_start(b, false);
    right_end(b);
    result(b, STATUS_OK);
    expect(b, "OK");
}

static void a_late_call_does_not_start(void **state)
{
    struct bench *b = *state;
    route(b, false);
    b->has_leader = false;
    start(b, 300);
    pass(b, 1000);
    expect(b, "ask withdraw TIMEOUT");
}

static void a_silent_agent_times_a_call_out_but_not_an_event_stream(void **state)
{
    struct bench *b = *state;
    start(b, 0);
    pass(b, TIMEOUT_MS + 7000);
    expect(b, "try cancel TIMEOUT");
    start(b, 0); /* Once a minute, a call passes the leader. */
    grant(b);
    result(b, STATUS_OK);
    expect(b, "ask invoke OK");
    stream_open(b);
    pass(b, UINT64_C(2) * TIMEOUT_MS);
    expect(b, "");
}

static void the_leader_relays_without_a_link(void **state)
{
    struct bench *b = *state;
    router_link_close(b->router, b->now, LINK, false);
    start(b, 0);
    grant(b);
    expect(b, "ask relay");
}

static void a_gap_fails_a_stream_and_its_later_items_are_canceled_again(void **state)
{
    struct bench *b = *state;
    stream_open(b);
    const struct message m = items_of(b, 1);
    router_link_receive(b->router, b->now, LINK, &m);
    expect(b, "cancel UNKNOWN");
    router_link_receive(b->router, b->now, LINK, &m);
    expect(b, "cancel");
}

static void input_waits_for_the_next_agent(void **state)
{
    struct bench *b = *state;
    const uint64_t cost = item_cost(strlen(STREAM_HEAD));
    stream_open(b);
    const struct message first = items_of(b, 0), second = items_of(b, cost);
    router_call_tell(b->router, b->call, &first);
    router_link_receive(b->router, b->now, LINK,
                        &(struct message){.type = MESSAGE_HEARTBEAT,
                                          .heartbeat = {.stopping = true, .leased = true}});
    router_call_tell(b->router, b->call, &second);
    router_link_close(b->router, b->now, LINK, false);
    pass(b, ROUTED_RESUME_MS - 1000);
    expect(b, "items reply");
    router_link_open(b->router, b->now, LINK + 1, &node, BOOT + 1);
    expect(b, "resume items credit");
    assert_int_equal(b->handover.input_offset, cost);
    assert_int_equal(b->handover.output_offset, cost);
    assert_true(b->handover.lasts);
    router_link_close(b->router, b->now, LINK + 1, false);
    expect(b, "UNKNOWN");
}

static void a_silent_link_keeps_its_stream_and_gets_no_call(void **state)
{
    struct bench *b = *state;
    stream_open(b);
    struct router_call *stream = b->call;
    const struct message next = items_of(b, item_cost(strlen(STREAM_HEAD)));
    b->agent_is_silent = true;
    pass(b, SILENCE_SHORT_MS);
    start(b, 0);
    grant(b);
    expect(b, "ask relay");
    pass(b, SILENCE_LONG_MS - SILENCE_SHORT_MS);
    router_link_receive(b->router, b->now, LINK, &next);
    start(b, 0);
    expect(b, "delivered try");
    router_call_cancel(b->router, stream);
}

static void only_a_repeatable_call_leaves_a_silent_link(void **state)
{
    struct bench *b = *state;
    b->agent_is_silent = true;
    start(b, 0);
    pass(b, 10000);
    result(b, STATUS_OK);
    b->retries = 1;
    start(b, 0);
    pass(b, SILENCE_SHORT_MS - ROUTER_TICK_MS);
    expect(b, "try OK try");
    pass(b, ROUTER_TICK_MS);
    expect(b, "cancel ask");
}

static void a_pause_of_the_gateway_is_no_silence(void **state)
{
    struct bench *b = *state;
    b->now.mono_us += UINT64_C(2000) * SILENCE_SHORT_MS;
    b->agent_is_silent = true;
    pass(b, ROUTER_TICK_MS);
    start(b, 0);
    expect(b, "try");
}

static void a_new_link_takes_the_calls_of_a_silent_link(void **state)
{
    struct bench *b = *state;
    start(b, 0);
    b->agent_is_silent = true;
    pass(b, SILENCE_SHORT_MS);
    router_link_open(b->router, b->now, LINK + 1, &node, BOOT);
    router_link_close(b->router, b->now, LINK, true);
    expect(b, "try resume");
}

static void a_closed_route_is_tried_once_its_agent_has_no_leader(void **state)
{
    struct bench *b = *state;
    route(b, false);
    pass(b, 61000); /* The token is due at the leader. */
    start(b, 0);
    b->agent_has_no_leader = true;
    pass(b, 500);
    expect(b, "ask");
    pass(b, 1000);
    result(b, STATUS_OK);
    start(b, 0);
    result(b, STATUS_OK);
    expect(b, "try withdraw OK try OK");
    b->agent_has_no_leader = false;
    pass(b, ROUTER_TICK_MS);
    start(b, 0);
    expect(b, "ask");
}

/* ---- Calls of functions ---- */

static const struct caller app = {.function = "app", .revision = {{5}}, .boot = BOOT, .depth = 2};

static void permits_answer(struct bench *b, bool asks)
{
    struct permit all[ROUTED_PERMITS_MAX];
    for (size_t k = 0; k < b->keys_asked; k++) {
        all[k] = (struct permit){INDEX, HOUR_MS, "function/app", asks};
    }
    router_permits_answer(
        b->router, b->now,
        &(struct message){.type = MESSAGE_PERMITS, .permits = {all, b->keys_asked}});
}

/* The leader says that app runs on the node and may call f, and judges that permit. */
static void caller_announce(struct bench *b, bool asks)
{
    struct text callee = {"f"};
    router_offer_nested(b->router, true);
    router_leader_receive(b->router, b->now,
                          &(struct message){.type = MESSAGE_ROUTE_UPDATE,
                                            .term = 1,
                                            .route_update = {.function = "app",
                                                             .instances = &place,
                                                             .instances_count = 1,
                                                             .calls = &callee,
                                                             .calls_count = 1,
                                                             .revision = app.revision}});
    pass(b, ROUTER_TICK_MS);
    permits_answer(b, asks);
}

static bool is_servable(struct bench *b, struct caller caller)
{
    return router_call_is_servable(
        b->router, b->now, &(struct call){.function = "f", .caller = &caller, .caller_count = 1});
}

/* Starts a call, expects its first step, and cancels it. */
static void child_expect(struct bench *b, struct caller caller, const char *words)
{
    const struct call call = {.function = "f", .caller = &caller, .caller_count = 1};
    b->call =
        router_call_start(b->router, b->now, &(struct router_request){.call = &call, .owner = b});
    if (strcmp(words, "ask invoke") == 0) {
        grant(b);
    }
    expect(b, words);
    router_call_cancel(b->router, b->call);
    b->call = nullptr;
    b->text[0] = '\0';
}

static void a_function_that_has_never_called_needs_no_leader(void **state)
{
    struct bench *b = *state;
    struct caller elsewhere = app, newer = app;
    elsewhere.boot++;
    newer.revision.v[0]++;
    caller_announce(b, false);
    b->has_leader = false;
    pass(b, 1000);
    assert_true(is_servable(b, app));
    child_expect(b, app, "try");
    assert_int_equal(b->depth, app.depth + 1);
    assert_false(is_servable(b, elsewhere));
    assert_false(is_servable(b, newer));
    child_expect(b, elsewhere, "ask");
}

static void the_leader_judges_sides_and_depths(void **state)
{
    struct bench *b = *state;
    struct caller sided = app, deep = app;
    sided.origin = bytes_of("x", 1);
    deep.depth = NESTED_DEPTH_MAX;
    caller_announce(b, false);
    child_expect(b, app, "ask invoke");
    child_expect(b, app, "try");
    child_expect(b, sided, "ask");
    child_expect(b, deep, "ask");
}

static void a_caller_in_a_release_asks(void **state)
{
    struct bench *b = *state;
    child_expect(b, app, "ask invoke");
    caller_announce(b, true);
    child_expect(b, app, "ask");
}

/* ---- Reports ---- */

/* The sums of the report that is due, which the leader takes or not. */
struct reported {
    uint64_t failed, sent_again, stall_ms;
    struct reported_failure last; /* without its texts */
};

static struct reported report(struct bench *b, bool taken)
{
    struct reported all = {.failed = 0};
    struct arena a = {};
    struct web_report m;
    if (!router_report_begin(b->router, b->now, &a, &m)) {
        return all;
    }
    for (size_t k = 0; k < m.failures_count; k++) {
        all.last = m.failures[k];
        *(all.last.code == STATUS_OK ? &all.sent_again : &all.failed) += all.last.count;
    }
    all.stall_ms = m.stalls_count > 0 ? m.stalls[0].duration_us / 1000 : 0;
    router_report_end(b->router, taken);
    arena_close(&a);
    return all;
}

static void a_call_that_dies_with_its_node_is_reported_until_a_leader_takes_it(void **state)
{
    struct bench *b = *state;
    start(b, 0);
    b->agent_is_silent = true;
    pass(b, 5000);
    const struct reported waiting = report(b, true);
    assert_int_equal(waiting.failed, 0);
    assert_int_equal(waiting.stall_ms, 5000);
    pass(b, 20000);
    router_link_close(b->router, b->now, LINK, true);
    expect(b, "try UNKNOWN");
    assert_int_equal(report(b, false).failed, 1);
    const struct reported lost = report(b, true);
    assert_int_equal(lost.failed, 1);
    assert_int_equal(lost.stall_ms, 25000);
    assert_int_equal(lost.last.duration_us, 25000000);
    assert_int_equal(id_compare(lost.last.invocation, b->invocation), 0);
    assert_true(lost.last.node_lost);
    assert_int_equal(report(b, true).failed, 0);
}

static void a_call_that_is_sent_again_is_reported_as_no_failure(void **state)
{
    struct bench *b = *state;
    b->retries = 1;
    start(b, 0);
    b->agent_is_silent = true;
    pass(b, 4000);
    const struct reported all = report(b, true);
    assert_int_equal(all.failed, 0);
    assert_int_equal(all.sent_again, 1);
    assert_in_range(all.stall_ms, SILENCE_SHORT_MS, 4000);
}

static void the_failure_of_a_handler_is_left_to_its_agent(void **state)
{
    start(*state, 0);
    result(*state, STATUS_FAILED);
    assert_int_equal(report(*state, true).failed, 0);
}

static void failures_beyond_the_limit_wait_for_a_leader_as_sums(void **state)
{
    enum { CALLS = 2 * ROUTER_NOTES_MAX };
    struct bench *b = *state;
    const struct message no_leader = {.type = MESSAGE_REPLY,
                                      .reply = {.code = STATUS_UNAVAILABLE, .message = "none"}};
    b->rights_index++;
    pass(b, ROUTER_TICK_MS);
    b->has_leader = false;
    pass(b, 1000);
    for (unsigned k = 0; k < CALLS; k++) {
        start(b, 0);
        router_call_answer(b->router, b->now, b->call, &no_leader);
        b->call = nullptr;
    }
    assert_int_equal(report(b, true).failed, 0);
    b->has_leader = true;
    pass(b, ROUTER_TICK_MS);
    uint64_t failed = 0;
    for (unsigned k = 0; k < ROUTER_NOTES_MAX / 1024 + 1; k++) {
        failed += report(b, true).failed;
    }
    assert_int_equal(failed, CALLS);
}

static void the_sums_of_a_namespace_are_bounded_and_displace_no_call_of_another(void **state)
{
    enum { FUNCTIONS = 400, DURATIONS = 80 };
    struct bench *b = *state;
    char name[32];
    struct router_failure failure = {.function = name, .code = STATUS_UNKNOWN, .text = ""};
    for (unsigned k = 0; k < FUNCTIONS * DURATIONS; k++) {
        (void)snprintf(name, sizeof name, "busy/f%u", k % FUNCTIONS);
        const unsigned step = k / FUNCTIONS;
        failure.invocation = (struct id128){1, k};
        failure.began_us = b->now.mono_us - ((8U + step % 8) << step / 8);
        router_note_failure(b->router, b->now, &failure);
    }
    failure.function = "quiet/f";
    failure.invocation = (struct id128){2, 1};
    router_note_failure(b->router, b->now, &failure);
    uint64_t failed = 0;
    struct reported all;
    for (unsigned k = 0; k < 2 * ROUTER_NOTES_MAX / 1024 + 1; k++) {
        all = report(b, true);
        failed += all.failed;
    }
    assert_int_equal(failed, FUNCTIONS * DURATIONS + 1);
    assert_int_equal(id_compare(all.last.invocation, failure.invocation), 0);
}

static void only_the_refusals_of_an_admitted_token_are_reported(void **state)
{
    struct bench *b = *state;
    const struct call call = {.function = "f", .kind = ITEM_KIND_HTTP};
    const struct router_request known = {.token = token, .call = &call};
    const struct router_request stranger = {.token = {{2}}, .call = &call};
    router_note_refusal(b->router, b->now, &stranger, "full");
    router_note_refusal(b->router, b->now, &known, "full");
    router_note_refusal(b->router, b->now, &known, "full");
    const struct reported all = report(b, true);
    assert_int_equal(all.failed, 2);
    assert_int_equal(all.last.count, 2);
}

/* ---- Sessions ---- */

static const struct route_instance other = {.instance = {1, 2}, .boot = OTHER_BOOT, .key = 5};

/* The second node stays connected. */
static void pass_with_other(struct bench *b, uint64_t ms)
{
    for (uint64_t k = 0; k < ms / ROUTER_TICK_MS; k++) {
        router_link_receive(b->router, b->now, OTHER_LINK,
                            &(struct message){.type = MESSAGE_HEARTBEAT,
                                              .request = ROUTINE_BEAT,
                                              .heartbeat.leased = true});
        pass(b, ROUTER_TICK_MS);
    }
}

static void route_with_affinity(struct bench *b)
{
    struct route_instance both[] = {place, other};
    const struct route_update r = {.function = "f",
                                   .open = true,
                                   .affinity = true,
                                   .slots = 1,
                                   .timeout_ms = TIMEOUT_MS,
                                   .instances = both,
                                   .instances_count = 2};
    router_link_open(b->router, b->now, OTHER_LINK,
                     &(struct identity){.role = ROLE_AGENT, .name = {"n2"}}, OTHER_BOOT);
    router_leader_receive(
        b->router, b->now,
        &(struct message){.type = MESSAGE_ROUTE_UPDATE, .term = 1, .route_update = r});
    b->offline_ms = HOUR_MS;
    pass_with_other(b, ROUTER_TICK_MS);
}

static void lose_the_leader(struct bench *b)
{
    b->has_leader = false;
    pass_with_other(b, 5000);
}

static void visit(struct bench *b, struct id128 cookie, uint64_t session)
{
    const struct call call = {.function = "f",
                              .kind = ITEM_KIND_HTTP,
                              .stream = STREAM_ALL,
                              .instance = cookie,
                              .session = session,
                              .payload =
                                  bytes_of(REQUEST_LINE "\r\n", strlen(REQUEST_LINE "\r\n"))};
    b->call = router_call_start(
        b->router, b->now, &(struct router_request){.token = token, .call = &call, .owner = b});
}

static void expect_instance(const struct bench *b, const struct route_instance *expected)
{
    assert_int_equal(id_compare(b->instance, expected->instance), 0);
}

static void expect_a_wait_and_then_a_move(struct bench *b)
{
    visit(b, place.instance, 1);
    pass_with_other(b, SILENCE_LONG_MS - 6000);
    expect(b, "ask");
    pass_with_other(b, 2000);
    expect(b, "try withdraw");
    expect_instance(b, &other);
}

static void a_session_leaves_a_dead_node_without_a_leader(void **state)
{
    struct bench *b = *state;
    route_with_affinity(b);
    router_link_close(b->router, b->now, LINK, false);
    lose_the_leader(b);
    expect_a_wait_and_then_a_move(b);
}

static void a_session_leaves_a_silent_node_without_a_leader(void **state)
{
    struct bench *b = *state;
    route_with_affinity(b);
    b->agent_is_silent = true;
    lose_the_leader(b);
    expect_a_wait_and_then_a_move(b);
}

static void a_page_with_the_cookie_of_a_lost_node_moves_at_once(void **state)
{
    struct bench *b = *state;
    route_with_affinity(b);
    router_link_close(b->router, b->now, LINK, false);
    lose_the_leader(b);
    pass_with_other(b, SILENCE_LONG_MS);
    visit(b, place.instance, 0);
    expect(b, "try");
    expect_instance(b, &other);
}

static void a_session_stays_with_a_node_that_returns(void **state)
{
    struct bench *b = *state;
    route_with_affinity(b);
    router_link_close(b->router, b->now, LINK, false);
    lose_the_leader(b);
    visit(b, place.instance, 1);
    router_link_open(b->router, b->now, LINK, &node, BOOT);
    pass_with_other(b, ROUTER_TICK_MS);
    expect(b, "ask try withdraw");
    expect_instance(b, &place);
}

static void a_session_leaves_a_dead_instance_but_not_a_full_one(void **state)
{
    struct bench *b = *state;
    route_with_affinity(b);
    lose_the_leader(b);
    visit(b, place.instance, 1);
    result(b, STATUS_LIMIT);
    pass_with_other(b, ROUTER_TICK_MS);
    expect(b, "try ask try withdraw");
    expect_instance(b, &place);
    result(b, STATUS_UNAVAILABLE);
    expect(b, "ask try withdraw");
    expect_instance(b, &other);
}

static void a_session_without_a_cookie_leaves_a_dead_instance(void **state)
{
    struct bench *b = *state;
    uint64_t session = 1;
    while (session_score(session, place.instance) < session_score(session, other.instance)) {
        session++;
    }
    route_with_affinity(b);
    lose_the_leader(b);
    visit(b, (struct id128){}, session);
    expect_instance(b, &place);
    result(b, STATUS_UNAVAILABLE);
    expect(b, "try ask try withdraw");
    expect_instance(b, &other);
}

static void the_leader_decides_for_a_node_that_the_gateway_has_lost(void **state)
{
    struct bench *b = *state;
    route_with_affinity(b);
    router_link_close(b->router, b->now, LINK, false);
    pass_with_other(b, SILENCE_LONG_MS + 1000);
    visit(b, place.instance, 1);
    pass_with_other(b, 1000);
    expect(b, "ask");
}

int main(void)
{
#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_refused_try_asks),
        TEST(a_function_that_has_never_called_needs_no_leader),
        TEST(the_leader_judges_sides_and_depths),
        TEST(a_caller_in_a_release_asks),
        TEST(a_closed_route_is_tried_once_the_leader_is_silent),
        TEST(a_change_of_rights_ends_the_tries),
        TEST(a_gateway_whose_permits_are_refused_is_not_healthy),
        TEST(nothing_starts_and_streams_end_after_offline_for),
        TEST(a_denied_permit_ends_its_stream),
        TEST(a_denied_permit_ends_a_call_whose_input_follows),
        TEST(a_denied_permit_lets_a_plain_call_finish),
        TEST(a_late_call_does_not_start),
        TEST(a_silent_agent_times_a_call_out_but_not_an_event_stream),
        TEST(the_leader_relays_without_a_link),
        TEST(a_gap_fails_a_stream_and_its_later_items_are_canceled_again),
        TEST(input_waits_for_the_next_agent),
        TEST(a_silent_link_keeps_its_stream_and_gets_no_call),
        TEST(only_a_repeatable_call_leaves_a_silent_link),
        TEST(a_pause_of_the_gateway_is_no_silence),
        TEST(a_new_link_takes_the_calls_of_a_silent_link),
        TEST(a_closed_route_is_tried_once_its_agent_has_no_leader),
        TEST(a_call_that_dies_with_its_node_is_reported_until_a_leader_takes_it),
        TEST(a_call_that_is_sent_again_is_reported_as_no_failure),
        TEST(the_failure_of_a_handler_is_left_to_its_agent),
        TEST(failures_beyond_the_limit_wait_for_a_leader_as_sums),
        TEST(the_sums_of_a_namespace_are_bounded_and_displace_no_call_of_another),
        TEST(only_the_refusals_of_an_admitted_token_are_reported),
        TEST(a_session_leaves_a_dead_node_without_a_leader),
        TEST(a_session_leaves_a_silent_node_without_a_leader),
        TEST(a_page_with_the_cookie_of_a_lost_node_moves_at_once),
        TEST(a_session_stays_with_a_node_that_returns),
        TEST(a_session_leaves_a_dead_instance_but_not_a_full_one),
        TEST(a_session_without_a_cookie_leaves_a_dead_instance),
        TEST(the_leader_decides_for_a_node_that_the_gateway_has_lost),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
