/* Requests and streams on a connection to the leader that sends nothing. The test stands in for
 * common/net/link.c and for the injector. */
#include "scheduler/web/upstream/upstream.h"

#include "common/injector/injector.h"
#include "common/net/link.h"
#include "common/runner/item_kind.h"
#include "proto/codec.h"
#include "proto/version.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { UPLOADS = 8 };

static struct link {
    struct link_events events;
    void *data;
    uint64_t queued;
    void (*on_sent)(void *data);
    void *sent_data;
    unsigned items[2]; /* messages sent, by the number of their invocation */
} leader;

void injector_take(struct injector *, const struct drill *, struct drill_state *)
{
    fail_msg("nobody has ordered a fault");
}

struct status link_hub_open(struct link_hub **out, struct uv_loop_s *, const struct tls_identity *,
                            const struct link_limits *limits, const struct link_events *events,
                            struct errmsg *)
{
    assert_int_equal(limits->send_queue_bytes, 0);
    *out = nullptr;
    leader = (struct link){.events = *events};
    return status_ok();
}

void link_hub_close(struct link_hub *, void (*cb)(void *data), void *data)
{
    leader.events.on_close(leader.events.data, &leader, status_of(STATUS_CANCELED), "closed");
    cb(data);
}

struct status link_hub_dial(struct link_hub *, const char *, const struct identity *, uint64_t tag,
                            struct errmsg *)
{
    assert_int_equal(tag, 0);
    return status_ok();
}

void link_hub_undial(struct link_hub *, const char *address, uint64_t)
{
    fail_msg("%s is undialled", address);
}

const struct identity *link_hub_own(const struct link_hub *)
{
    static const struct identity own;
    return &own;
}

const struct identity *link_peer(const struct link *)
{
    static const struct identity peer;
    return &peer;
}

struct status link_hub_renew(struct link_hub *, const struct tls_identity *, struct errmsg *msg)
{
    return status_fail(msg, STATUS_UNSUPPORTED, "the test has no certificate");
}

struct status link_send(struct link *l, const struct bytes *parts, size_t count)
{
    assert_int_equal(count, 1);
    if (l->queued + parts->size > LINK_SEND_QUEUE_BYTES_MAX) {
        return status_of(STATUS_LIMIT);
    }
    l->queued += parts->size;
    struct arena arena = {};
    struct message m;
    assert_true(status_is_ok(message_decode(*parts, &arena, &m, nullptr)));
    if (m.type == MESSAGE_ITEMS) {
        assert_int_equal(m.items.offset, l->items[m.items.invocation.low]++);
    }
    arena_close(&arena);
    return status_ok();
}

struct status link_send_piece(struct link *l, struct bytes piece, bool)
{
    l->queued += piece.size;
    return status_ok();
}

void link_on_sent(struct link *l, void (*fn)(void *data), void *data)
{
    l->on_sent = fn;
    l->sent_data = data;
}

size_t link_backlog_bytes(struct link *)
{
    return LINK_BACKLOG_BYTES_MAX;
}

bool link_is_open(const struct link *l)
{
    return l == &leader;
}

void link_close(struct link *, bool, const char *reason)
{
    fail_msg("%s", reason);
}

uint64_t link_tag(const struct link *l)
{
    assert_ptr_equal(l, &leader);
    return 0;
}

uint64_t link_queued_bytes(const struct link *l)
{
    return l->queued;
}

/* This gateway has no router, which would call these. */
struct status link_hub_listen(struct link_hub *, const char *address, uint16_t *port_out,
                              struct errmsg *msg)
{
    *port_out = 0;
    return status_fail(msg, STATUS_UNSUPPORTED, "the test cannot listen on %s", address);
}

void link_hub_unlisten(struct link_hub *)
{
}

const char *link_address(const struct link *)
{
    return "";
}

void link_own_host(const struct link *, char out[LINK_HOST_BYTES])
{
    out[0] = '\0';
}

void link_set_data(struct link *l, void *data)
{
    l->data = data;
}

void *link_data(const struct link *l)
{
    return l->data;
}

static struct upstream *connected(uv_loop_t *loop)
{
    static char address[] = "127.0.0.1:1";
    struct upstream *u;
    struct errmsg msg;
    struct buffer encoded = {};
    const struct message hello = {
        .type = MESSAGE_HELLO,
        .hello = {.version_min = version_own.min, .version_max = version_own.max}};
    assert_true(status_is_ok(upstream_open(&u, loop, nullptr, (char *[]){address}, 1, &msg)));
    assert_true(status_is_ok(message_encode(&hello, &encoded)));
    leader.events.on_open(leader.events.data, &leader);
    leader.events.on_message(leader.events.data, &leader, bytes_of(encoded.data, encoded.size));
    buffer_close(&encoded);
    return u;
}

static void call(struct upstream *u, struct upstream_request *r, struct bytes payload)
{
    struct errmsg msg;
    const struct message m = {.type = MESSAGE_CALL, .call = {.function = "f", .payload = payload}};
    assert_true(status_is_ok(upstream_request_start(u, r, &m, &msg)));
}

static void a_backlog_of_requests_breaks_no_stream(void **)
{
    static const uint8_t data[ITEM_DATA_MAX];
    struct upstream_request stream = {}, uploads[UPLOADS] = {};
    uv_loop_t loop;
    assert_int_equal(uv_loop_init(&loop), 0);
    struct upstream *u = connected(&loop);
    call(u, &stream, bytes_of(nullptr, 0));

    leader.queued = LINK_SEND_QUEUE_BYTES_MAX - 4 * sizeof data;
    for (size_t i = 0; i < UPLOADS; i++) {
        call(u, &uploads[i], bytes_of(data, sizeof data));
    }
    struct stream_item item = {.data = bytes_of(data, sizeof data)};
    upstream_request_tell(&stream, &(struct message){.type = MESSAGE_ITEMS,
                                                     .items = {.items = &item, .items_count = 1}});
    const bool goes_on = stream.to != nullptr;

    upstream_request_cancel(&stream);
    for (size_t i = 0; i < UPLOADS; i++) {
        upstream_request_cancel(&uploads[i]);
    }
    upstream_close(u);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&loop), 0);
    assert_true(goes_on);
}

/* Tunnel n is of invocation n, and its offsets count its messages. */
static void input_send(struct upstream_request *tunnels, unsigned n, unsigned count)
{
    static const uint8_t data[ITEM_DATA_MAX];
    struct stream_item item = {.data = bytes_of(data, sizeof data)};
    struct message m = {.type = MESSAGE_ITEMS,
                        .items = {.invocation = {.low = n}, .items = &item, .items_count = 1}};
    for (; m.items.offset < count; m.items.offset++) {
        upstream_request_tell(&tunnels[n], &m);
    }
    assert_non_null(tunnels[n].to);
}

static void input_waits_for_a_slow_link_and_namespaces_take_turns(void **)
{
    enum { FLOOD = LINK_SEND_QUEUE_BYTES_MAX / ITEM_DATA_MAX + 1 };
    struct upstream_request tunnels[2] = {}, upload = {};
    uv_loop_t loop;
    struct errmsg msg;
    assert_int_equal(uv_loop_init(&loop), 0);
    struct upstream *u = connected(&loop);
    for (unsigned n = 0; n < 2; n++) {
        const struct message m = {
            .type = MESSAGE_CALL,
            .call = {.function = n == 0 ? "a/f" : "b/f", .kind = ITEM_KIND_HTTP}};
        assert_true(status_is_ok(upstream_request_start(u, &tunnels[n], &m, &msg)));
    }
    input_send(tunnels, 0, FLOOD);
    input_send(tunnels, 1, 2);
    assert_int_equal(leader.items[1], 0);

    /* A request passes the flood. The items get their turns, however busy the link stays. */
    const unsigned before = leader.items[0];
    call(u, &upload, bytes_of(nullptr, 0));
    assert_non_null(upload.to);
    leader.on_sent(leader.sent_data);
    assert_true(leader.items[0] > before);

    leader.queued = 0;
    leader.on_sent(leader.sent_data);
    assert_int_equal(leader.items[1], 2);
    assert_true(leader.items[0] < FLOOD);

    const unsigned sent = leader.items[0];
    upstream_request_cancel(&tunnels[0]);
    leader.queued = 0;
    leader.on_sent(leader.sent_data);
    assert_int_equal(leader.items[0], sent);

    upstream_request_cancel(&tunnels[1]);
    upstream_request_cancel(&upload);
    upstream_close(u);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&loop), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_backlog_of_requests_breaks_no_stream),
        cmocka_unit_test(input_waits_for_a_slow_link_and_namespaces_take_turns),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
