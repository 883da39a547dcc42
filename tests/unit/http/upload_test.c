/* A large request body on its way from a client to a function: what is sent when, what holds the
 * client back, and how it ends. The test stands in for upstream.c and exchange.c. */
#include "proto/http_caller.h"
#include "scheduler/web/base/problem.h"
#include "scheduler/web/proxy/function_proxy.h"

#include "common/http/session.h"
#include "common/runner/upload.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum {
    LARGE = PAYLOAD_BYTES_MAX + 1,
    PIECE = 16 << 10,
    IDLE_MS = 30 * 1000,
    H2_WINDOW = 256 << 10
};
enum { FRAME_DATA = 0, FRAME_WINDOW_UPDATE = 8 };

static uv_loop_t loop;
static struct front front;
static struct http_shared shared;
static struct http_session session;
static struct {
    const char *credential;
    struct upstream_request *call; /* NULL: none is under way */
    enum message_type type;
    bool body_follows, ended;
    char head[512];
    struct item_flow input, output; /* at the function */
    size_t fed, got;                /* of the body: from the client; at the function */
    unsigned status;                /* of a problem */
} t;

static uint8_t byte_at(size_t at)
{
    return (uint8_t)(at % 251);
}

bool upstream_permits(const struct upstream *, const char *, const char *)
{
    return false;
}

struct status upstream_request_start(struct upstream *, struct upstream_request *r,
                                     const struct message *m, struct errmsg *)
{
    t.call = r;
    t.type = m->type;
    if (m->type == MESSAGE_CALL) {
        t.body_follows = m->call.body_follows;
        (void)snprintf(t.head, sizeof t.head, "%.*s", (int)m->call.payload.size,
                       (const char *)m->call.payload.data);
    }
    return status_ok();
}

void upstream_request_cancel(struct upstream_request *)
{
    t.call = nullptr;
}

struct window_request upstream_request_window(const struct upstream_request *r)
{
    static struct window_budget budget;
    assert_non_null(r->upstream);
    return (struct window_request){.budget = &budget};
}

void upstream_request_tell(struct upstream_request *r, const struct message *m)
{
    assert_ptr_equal(r, t.call);
    if (m->type == MESSAGE_ITEMS) {
        const struct stream_item *item = m->items.items;
        assert_false(t.ended);
        assert_int_equal(m->items.invocation.low, 7);
        assert_true(item_flow_take(&t.input, m->items.offset, item->data.size));
        for (size_t i = 0; i < item->data.size; i++) {
            assert_true(item->data.data[i] == byte_at(t.got++));
        }
        t.ended = item->kind == ITEM_KIND_END;
    }
}

struct verdict verdict_of(const struct message *answer, enum message_type expected)
{
    const uint32_t code = expected == MESSAGE_CALL_REPLY ? answer->call_reply.code : STATUS_OK;
    return (struct verdict){.code = (enum status_code)code, .text = "", .leader = ""};
}

unsigned problem_status(const struct problem *p)
{
    return p->status != 0 ? p->status : 500;
}

void problem_respond(struct http_request *r, const struct problem *p)
{
    t.status = problem_status(p);
    http_respond(r, &(struct http_answer){.status = t.status});
}

static void on_head(void *data, struct http_request *r)
{
    const struct function_target target = {
        .function = "site", .credential = t.credential, .idle_ms = IDLE_MS};
    function_proxy_serve(data, r, &target);
}

static void on_wake(struct http_session *)
{
}

static void on_request(void *, struct http_request *r)
{
    fail_msg("%s has no handler", r->path);
}

static int setup(void **)
{
    const struct http_config config = {
        .on_head = on_head, .on_request = on_request, .data = &front};
    memset(&t, 0, sizeof t);
    front = (struct front){.loop = &loop};
    assert_int_equal(uv_loop_init(&loop), 0);
    assert_true(status_is_ok(http_server_new(&loop, &config, &front.http)));
    http_shared_init(&shared, &config, on_wake);
    assert_true(status_is_ok(http_session_open(&session, &shared, &http_h1, "test", false)));
    return 0;
}

static int teardown(void **)
{
    http_session_close(&session);
    assert_int_equal(shared.stats.bodies_bytes, 0);
    function_proxy_close(&front);
    http_server_stop(front.http, nullptr);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    return uv_loop_close(&loop);
}

static void feed(const char *text)
{
    http_session_feed(&session, bytes_of(text, strlen(text)));
}

static void put(size_t length, const char *header)
{
    char text[128];
    (void)snprintf(text, sizeof text, "PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: %zu\r\n%s\r\n",
                   length, header);
    feed(text);
}

static void body_feed(size_t size)
{
    uint8_t data[PIECE];
    for (size_t i = 0; i < size; i++) {
        data[i] = byte_at(t.fed++);
    }
    http_session_feed(&session, bytes_of(data, size));
}

/* Sends the body up to that size, as far as the server reads. */
static void body_until(size_t size)
{
    while (t.fed < size && http_session_wants_input(&session)) {
        body_feed(size - t.fed < PIECE ? size - t.fed : PIECE);
    }
}

/* The function has consumed all that it got. The first of these asks for the body. */
static void credit(void)
{
    const uint64_t until = t.input.offset + ITEM_WINDOW_BYTES;
    (void)item_flow_credit(&t.input, until);
    assert_non_null(t.call);
    t.call->answered(t.call, &(struct message){.type = MESSAGE_CREDIT,
                                               .credit = {.invocation.low = 7, .until = until}});
}

static void transfer(size_t size)
{
    for (size_t turns = 0; !t.ended; turns++) {
        assert_true(turns < size / PIECE);
        body_until(size);
        credit();
    }
    assert_int_equal(t.got, size);
}

static void respond(const char *text)
{
    struct stream_item one = {.kind = ITEM_KIND_HTTP, .data = bytes_of(text, strlen(text))};
    const struct message m = {
        .type = MESSAGE_ITEMS,
        .items = {.invocation.low = 7, .offset = t.output.offset, .items = &one, .items_count = 1}};
    t.output.offset += item_cost(one.data.size);
    t.call->answered(t.call, &m);
}

static bool wrote(const char *text)
{
    http_session_pump(&session);
    return session.out.size > 0 &&
           memmem(session.out.data, session.out.size, text, strlen(text)) != nullptr;
}

static void pass(int64_t ms)
{
    shared.now_ms += ms;
    http_session_tick(&session);
}

static void a_body_waits_for_the_first_credit_and_holds_its_client_back(void **)
{
    put(LARGE, "");
    assert_true(t.body_follows);
    assert_non_null(strstr(t.head, "content-length: 4194305\r\n\r\n"));
    assert_int_equal(t.call->retries, 0);
    body_until(LARGE);
    assert_int_equal(t.fed, HTTP_UPLOAD_AHEAD_BYTES);
    assert_int_equal(session.exchanges->holder->bytes, t.fed);
    pass(10 * IDLE_MS);
    assert_int_equal(t.got, 0);
    transfer(LARGE);
}

static void a_body_that_fits_stays_in_the_payload(void **)
{
    put(PAYLOAD_BYTES_MAX - HTTP_CALLER_BYTES_MAX - 200, "");
    body_until(PAYLOAD_BYTES_MAX - HTTP_CALLER_BYTES_MAX - 200);
    assert_int_equal(t.call->retries, 1);
    assert_false(t.body_follows);
}

static void a_body_that_fits_only_without_its_head_follows_it(void **)
{
    put(PAYLOAD_BYTES_MAX, "");
    transfer(PAYLOAD_BYTES_MAX);
    assert_non_null(strstr(t.head, "content-length: 4194304\r\n\r\n"));
}

static void chunks_follow_once_they_have_outgrown_a_payload(void **)
{
    feed("POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n400001\r\n");
    body_until(LARGE - 1);
    assert_null(t.call);
    body_until(LARGE);
    assert_non_null(strstr(t.head, UPLOAD_CHUNKED_HEADER "\r\n"));
    while (t.got < LARGE) {
        credit();
    }
    credit();
    assert_false(t.ended);
    feed("\r\n0\r\n\r\n");
    assert_true(t.ended);
}

static void an_upload_has_at_most_1_gib(void **state)
{
    put(UPLOAD_BYTES_MAX, "");
    assert_true(t.body_follows);
    (void)teardown(state);
    (void)setup(state);
    put((size_t)UPLOAD_BYTES_MAX + 1, "");
    assert_true(wrote("HTTP/1.1 413") && t.call == nullptr);
}

static void chunks_beyond_the_limit_cancel_the_call(void **)
{
    feed("POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nfffffff\r\n");
    session.exchanges->request.upload_bytes_max = LARGE;
    body_until(LARGE);
    while (t.got < LARGE) {
        credit();
    }
    body_feed(1);
    assert_true(wrote("HTTP/1.1 413") && t.call == nullptr && !t.ended);
}

static void the_client_continues_when_the_function_asks(void **)
{
    put(LARGE, "Expect: 100-continue\r\n");
    pass(10 * IDLE_MS);
    assert_false(wrote("HTTP/1.1"));
    credit();
    assert_true(wrote("HTTP/1.1 100 Continue"));
}

static void a_token_is_judged_before_the_call_starts(void **)
{
    t.credential = "token";
    put(LARGE, "");
    body_until(LARGE);
    assert_int_equal(t.type, MESSAGE_QUERY);
    assert_int_equal(t.fed, HTTP_UPLOAD_AHEAD_BYTES);
    t.call->answered(t.call, &(struct message){.type = MESSAGE_RECORDS});
    transfer(LARGE);
}

static void a_client_that_trickles_cancels_the_call(void **)
{
    put(LARGE, "");
    credit();
    pass(0);
    body_feed(1);
    pass(IDLE_MS / 2);
    body_feed(1);
    pass(IDLE_MS / 2);
    assert_non_null(t.call);
    pass(1);
    assert_true(wrote("HTTP/1.1 408") && t.call == nullptr && !t.ended);
}

static void a_client_that_leaves_cancels_the_call(void **)
{
    put(LARGE, "");
    credit();
    body_feed(1);
    http_session_close(&session);
    assert_true(t.call == nullptr && !t.ended);
}

static void the_body_goes_on_beside_a_response(void **)
{
    put(LARGE, "Expect: 100-continue\r\n");
    respond("HTTP/1.1 200 OK\r\n\r\nearly");
    assert_true(wrote("100 Continue\r\n\r\nHTTP/1.1 200") && wrote("early"));
    transfer(LARGE);
}

static void a_function_that_reads_on_after_its_response_is_canceled(void **)
{
    put(LARGE, "");
    body_until(LARGE);
    respond("HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n");
    assert_true(wrote("HTTP/1.1 403") && wrote("connection: close"));
    assert_int_equal(shared.stats.bodies_bytes, 0);
    credit();
    assert_true(t.call == nullptr && t.input.offset == 0);
}

static void a_response_that_ends_amid_the_body_cancels_the_call(void **)
{
    put(LARGE, "");
    credit();
    respond("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
    assert_true(t.call == nullptr && !t.ended);
}

static void a_runner_without_uploads_gives_413(void **)
{
    put(LARGE, "");
    t.call->answered(t.call, &(struct message){.type = MESSAGE_CALL_REPLY,
                                               .call_reply.code = STATUS_UNSUPPORTED});
    assert_int_equal(t.status, 413);
}

static void a_handshake_is_no_upload(void **)
{
    feed("GET / HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: websocket\r\n"
         "Content-Length: 5000000\r\n\r\n");
    assert_true(wrote("HTTP/1.1 413") && t.call == nullptr);
}

static void an_upload_needs_a_share_of_the_memory(void **)
{
    shared.config.limits.bodies_bytes_max = HTTP_UPLOAD_AHEAD_BYTES - 1;
    put(LARGE, "");
    assert_true(wrote("HTTP/1.1 503") && t.call == nullptr);
}

/* Sends DATA on stream 1 within *window, and adds the server's updates to it. */
static void h2_body_until(size_t size, size_t *window)
{
    for (;;) {
        http_session_pump(&session);
        const uint8_t *out = session.out.data;
        for (size_t at = 0; at < session.out.size;
             at += 9 + (size_t)(out[at + 1] << 8 | out[at + 2])) {
            if (out[at + 3] == FRAME_WINDOW_UPDATE && out[at + 8] == 1) {
                *window += (size_t)(out[at + 10] << 16 | out[at + 11] << 8 | out[at + 12]);
            }
        }
        session.out.size = 0;
        if (t.fed == size || *window < PIECE) {
            return;
        }
        const uint8_t header[9] = {0, PIECE >> 8, 0, FRAME_DATA, t.fed + PIECE == size, 0, 0, 0, 1};
        http_session_feed(&session, bytes_of(header, sizeof header));
        body_feed(PIECE);
        *window -= PIECE;
    }
}

static void http2_holds_back_the_stream_and_not_the_connection(void **)
{
    /* The preface, SETTINGS, its acknowledgment, and POST / with a length of 5 MiB. */
    static const char start[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
                                "\0\0\0\4\0\0\0\0\0"
                                "\0\0\0\4\1\0\0\0\0"
                                "\0\0\x10\1\4\0\0\0\1\x83\x87\x84\1\1a\x0f\x0d\7"
                                "5242880";
    enum { SIZE = 5 << 20 };
    size_t window = H2_WINDOW, ahead = 0;
    http_session_close(&session);
    assert_true(status_is_ok(http_session_open(&session, &shared, &http_h2, "test", false)));
    http_session_feed(&session, bytes_of(start, sizeof start - 1));
    h2_body_until(SIZE, &window);
    assert_true(t.fed <= HTTP_UPLOAD_AHEAD_BYTES + H2_WINDOW);
    assert_true(http_session_wants_input(&session));
    for (size_t turns = 0; !t.ended; turns++) {
        assert_true(turns < SIZE / PIECE);
        credit();
        h2_body_until(SIZE, &window);
        /* The window grows by what the function has taken, and so does what waits for it. */
        assert_true(t.fed - t.got <= HTTP_UPLOAD_AHEAD_BYTES + H2_WINDOW + t.got);
        ahead = t.fed - t.got > ahead ? t.fed - t.got : ahead;
    }
    assert_true(ahead > 4 * H2_WINDOW);
    assert_int_equal(t.got, SIZE);
}

int main(void)
{
#define TEST(test) cmocka_unit_test_setup_teardown(test, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_body_waits_for_the_first_credit_and_holds_its_client_back),
        TEST(a_body_that_fits_stays_in_the_payload),
        TEST(a_body_that_fits_only_without_its_head_follows_it),
        TEST(chunks_follow_once_they_have_outgrown_a_payload),
        TEST(an_upload_has_at_most_1_gib),
        TEST(chunks_beyond_the_limit_cancel_the_call),
        TEST(the_client_continues_when_the_function_asks),
        TEST(a_token_is_judged_before_the_call_starts),
        TEST(a_client_that_trickles_cancels_the_call),
        TEST(a_client_that_leaves_cancels_the_call),
        TEST(the_body_goes_on_beside_a_response),
        TEST(a_function_that_reads_on_after_its_response_is_canceled),
        TEST(a_response_that_ends_amid_the_body_cancels_the_call),
        TEST(a_runner_without_uploads_gives_413),
        TEST(a_handshake_is_no_upload),
        TEST(an_upload_needs_a_share_of_the_memory),
        TEST(http2_holds_back_the_stream_and_not_the_connection),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
