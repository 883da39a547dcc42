/* Paced streams and tunnels of a session: when they are drained, and how they end. */
#include "common/http/session.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

#define GET "GET / HTTP/1.1\r\nHost: a\r\n\r\n"

enum { FRAME_DATA = 0, FRAME_RESET = 3, FLAG_END_STREAM = 1 };

static struct http_shared shared;
static struct http_session session;
static struct http_request *request;
static unsigned drained, gone;
static struct buffer input;

static void on_drained(struct http_request *)
{
    drained++;
}

static void on_gone(struct http_request *)
{
    gone++;
}

static void on_input(struct http_request *, struct bytes piece)
{
    assert_true(status_is_ok(buffer_append(&input, piece.data, piece.size)));
}

static void on_request(void *, struct http_request *r)
{
    static const struct http_handler handler = {
        .on_gone = on_gone, .on_drained = on_drained, .on_input = on_input};
    request = r;
    r->handler = &handler;
}

static void on_wake(struct http_session *)
{
}

static void open_with(const struct http_protocol *protocol, struct bytes first)
{
    static const struct http_header header = {"cache-control", "no-store"};
    drained = gone = 0;
    http_shared_init(
        &shared,
        &(struct http_config){.on_request = on_request, .headers = &header, .headers_count = 1},
        on_wake);
    assert_true(status_is_ok(http_session_open(&session, &shared, protocol, "test", false)));
    http_session_feed(&session, first);
}

static void h1_open(const char *text)
{
    open_with(&http_h1, bytes_of(text, strlen(text)));
}

/* With the default window of 65,535 bytes, and GET / on stream 1. */
static void h2_open(void)
{
    static const char text[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
                               "\0\0\0\4\0\0\0\0\0"
                               "\0\0\6\1\5\0\0\0\1\x82\x87\x84\1\1a";
    open_with(&http_h2, bytes_of(text, sizeof text - 1));
}

static int teardown(void **)
{
    http_session_close(&session);
    buffer_close(&input);
    return 0;
}

/* The connection takes `out`, and the kernel all but `unsent` bytes. */
static void send_all_but(size_t unsent)
{
    http_session_pump(&session);
    session.out.size = 0;
    session.unsent = unsent;
    http_session_sent(&session);
}

static bool wrote(const char *text)
{
    http_session_pump(&session);
    return memmem(session.out.data, session.out.size, text, strlen(text)) != nullptr;
}

static bool wrote_frame(uint8_t type, uint8_t flags)
{
    http_session_pump(&session);
    const uint8_t *out = session.out.data;
    for (size_t at = 0; at < session.out.size; at += 9 + (size_t)(out[at + 1] << 8 | out[at + 2])) {
        if (out[at + 3] == type && (out[at + 4] & flags) == flags) {
            return true;
        }
    }
    return false;
}

static void begin(struct http_answer answer)
{
    answer.body = bytes_of("ab", 2);
    http_stream_begin_paced(request, &answer);
}

static void a_stream_is_drained_once_the_kernel_has_its_last_byte(void **state)
{
    for (int version = 1; version <= 2; version++) {
        version == 1 ? h1_open(GET) : h2_open();
        begin((struct http_answer){.status = 200});
        send_all_but(1);
        assert_int_equal(drained, 0);
        send_all_but(0);
        send_all_but(0);
        assert_int_equal(drained, 1);
        (void)teardown(state);
    }
}

static void a_closed_window_of_http2_holds_the_stream(void **)
{
    static const uint8_t piece[65534];
    h2_open();
    begin((struct http_answer){.status = 200});
    http_stream_write(request, bytes_of(piece, sizeof piece));
    send_all_but(0);
    assert_int_equal(drained + gone, 0);
    http_session_feed(&session, bytes_of("\0\0\4\x08\0\0\0\0\0\0\0\0\1"
                                         "\0\0\4\x08\0\0\0\0\1\0\0\0\1",
                                         26));
    send_all_but(0);
    assert_int_equal(drained, 1);
}

static void an_aborted_stream_delivers_its_bytes_and_no_end(void **state)
{
    h1_open(GET);
    begin((struct http_answer){.status = 200});
    http_stream_abort(request);
    assert_true(wrote("2\r\nab\r\n") && !wrote("\n0\r\n") && session.over);
    (void)teardown(state);

    h1_open("GET / HTTP/1.0\r\n\r\n");
    begin((struct http_answer){.status = 200});
    http_stream_abort(request);
    assert_true(wrote("\r\n\r\nab") && session.over && session.unframed);
    (void)teardown(state);

    h2_open();
    begin((struct http_answer){.status = 200});
    http_stream_abort(request);
    assert_true(wrote_frame(FRAME_DATA, 0) && !wrote_frame(FRAME_RESET, 0));
    shared.now_ms += HTTP_CUT_MS;
    http_session_tick(&session);
    assert_true(wrote_frame(FRAME_RESET, 0));
    assert_false(wrote_frame(FRAME_DATA, FLAG_END_STREAM));
}

static void a_sized_stream_is_complete_only_at_its_length(void **state)
{
    for (uint64_t length = 2; length <= 3; length++) {
        h1_open(GET);
        begin((struct http_answer){.status = 200, .sized = true, .length = length});
        http_stream_end(request);
        assert_true(wrote(length == 2 ? "content-length: 2\r\n" : "content-length: 3\r\n"));
        assert_true(wrote("\r\n\r\nab") && !wrote("chunked"));
        assert_int_equal(session.over, length == 3);
        (void)teardown(state);
    }
}

static void a_relayed_stream_gets_nothing_added_and_outlasts_a_stop(void **)
{
    h1_open(GET);
    begin((struct http_answer){.status = 200, .type = "text/event-stream", .relayed = true});
    assert_false(wrote("no-store"));
    send_all_but(0);
    shared.now_ms += HTTP_SILENCE_MS;
    http_session_tick(&session);
    http_session_stop(&session);
    http_session_pump(&session);
    assert_true(session.out.size == 0 && gone == 0 && !session.over);
}

static void a_tunnel_passes_bytes_both_ways_and_can_pause(void **)
{
    h1_open("GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\nearly");
    begin((struct http_answer){.status = 101});
    assert_true(wrote("HTTP/1.1 101 ") && wrote("connection: upgrade\r\n\r\nab"));
    http_session_feed(&session, bytes_of(" late", 5));
    assert_true(bytes_equal(bytes_of(input.data, input.size), bytes_of("early late", 10)));
    http_tunnel_pause(request, true);
    assert_false(http_session_wants_input(&session));
    http_tunnel_pause(request, false);
    assert_true(http_session_wants_input(&session));
    http_stream_end(request);
    assert_true(!wrote("\r\n0\r\n") && session.over);
}

static void a_stop_ends_a_tunnel(void **)
{
    h1_open("GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n");
    begin((struct http_answer){.status = 101});
    http_session_stop(&session);
    assert_true(wrote("\r\n\r\nab") && gone == 1 && session.over);
}

int main(void)
{
#define TEST(test) cmocka_unit_test_teardown(test, teardown)
    const struct CMUnitTest tests[] = {
        TEST(a_stream_is_drained_once_the_kernel_has_its_last_byte),
        TEST(a_closed_window_of_http2_holds_the_stream),
        TEST(an_aborted_stream_delivers_its_bytes_and_no_end),
        TEST(a_sized_stream_is_complete_only_at_its_length),
        TEST(a_relayed_stream_gets_nothing_added_and_outlasts_a_stop),
        TEST(a_tunnel_passes_bytes_both_ways_and_can_pause),
        TEST(a_stop_ends_a_tunnel),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
