/* What takes minutes on a socket, with a session's own time: rates, silences, and the text of
 * events. tests/component/http has the rest. */
#include "common/http/session.h"
#include "common/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

static struct http_shared shared;
static struct http_session session;
static struct http_request *request;

static void on_request(void *, struct http_request *r)
{
    request = r;
}

static void on_wake(struct http_session *)
{
}

static int session_setup(void **)
{
    request = nullptr;
    http_shared_init(&shared, &(struct http_config){.on_request = on_request}, on_wake);
    return status_is_ok(http_session_open(&session, &shared, &http_h1, "test", false)) ? 0 : -1;
}

static int session_teardown(void **)
{
    http_session_close(&session);
    return 0;
}

static void feed(const char *text)
{
    http_session_feed(&session, bytes_of(text, strlen(text)));
}

static void pass_ms(int64_t ms)
{
    session.out.size = 0;
    shared.now_ms += ms;
    http_session_tick(&session);
    http_session_pump(&session);
}

static bool holds(const struct buffer *b, const char *text)
{
    return b->size > 0 && memmem(b->data, b->size, text, strlen(text)) != nullptr;
}

static void a_body_may_take_any_time_at_the_rate_and_not_a_byte_less(void **)
{
    static const uint8_t piece[10 << 10];
    feed("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9999999\r\n\r\n");
    for (int i = 0; i < 100; i++) {
        http_session_feed(&session, bytes_of(piece, sizeof piece));
        pass_ms(10 * 1000);
        assert_int_equal(session.out.size, 0);
    }
    http_session_feed(&session, bytes_of(piece, sizeof piece - 1));
    pass_ms(10 * 1000);
    assert_false(session.over);
    pass_ms(1);
    assert_true(session.over && holds(&session.out, "HTTP/1.1 408 "));
    assert_true(holds(&session.out, "content-type: text/plain\r\n"));
    assert_true(holds(&session.out, "\r\n\r\nthe body arrives too slowly"));
}

/* ---- HTTP/2 ---- */

enum { FRAME_DATA = 0, FRAME_HEADERS = 1, FRAME_RESET = 3, FRAME_BYTES = 16 << 10 };

static void frame_feed(uint8_t type, uint8_t stream, const void *payload, size_t size)
{
    const uint8_t end_headers = type == FRAME_HEADERS ? 4 : 0;
    const uint8_t head[] = {0,     (uint8_t)(size >> 8), (uint8_t)size, type, end_headers, 0, 0, 0,
                            stream};
    http_session_feed(&session, bytes_of(head, sizeof head));
    http_session_feed(&session, bytes_of(payload, size));
}

static bool stream_was_sent(uint8_t type)
{
    const uint8_t *out = session.out.data;
    for (size_t at = 0; at < session.out.size; at += 9 + (size_t)(out[at + 1] << 8 | out[at + 2])) {
        if (out[at + 3] == type) {
            return true;
        }
    }
    return false;
}

static void on_head(void *, struct http_request *r)
{
    request = r;
}

/* Streams 1 and 3 have begun a POST; `request` is the latter. */
static int uploads_setup(void **)
{
    static const uint8_t post[] = {0x83, 0x87, 0x84, 0x01, 1, 'a'};
    http_shared_init(&shared, &(struct http_config){.on_head = on_head, .on_request = on_request},
                     on_wake);
    assert_true(status_is_ok(http_session_open(&session, &shared, &http_h2, "test", true)));
    feed("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    frame_feed(4, 0, nullptr, 0);
    frame_feed(FRAME_HEADERS, 1, post, sizeof post);
    frame_feed(FRAME_HEADERS, 3, post, sizeof post);
    assert_int_equal(shared.stats.requests, 2);
    return 0;
}

/* Sends that much of a body in each of so many seconds. False: a stream was reset. */
static bool upload(uint8_t stream, size_t bytes, int seconds)
{
    static const uint8_t piece[FRAME_BYTES];
    for (int i = 0; i < seconds; i++) {
        for (size_t at = 0; at < bytes; at += sizeof piece) {
            frame_feed(FRAME_DATA, stream, piece,
                       bytes - at < sizeof piece ? bytes - at : sizeof piece);
            http_session_pump(&session);
        }
        pass_ms(1000);
        if (stream_was_sent(FRAME_RESET)) {
            return false;
        }
    }
    return true;
}

static void refuse(void)
{
    http_respond(request, &(struct http_answer){.status = 401});
    pass_ms(0);
    assert_true(stream_was_sent(FRAME_HEADERS));
}

static void a_body_may_wait_behind_another_while_the_connection_is_busy(void **)
{
    assert_true(upload(1, FRAME_BYTES, 60));
    assert_int_equal(shared.stats.requests, 2);
    pass_ms(10 * 1000 + 1);
    assert_int_equal(shared.stats.refusals_total[HTTP_CAUSE_SLOW], 2);
}

static void a_refused_body_is_dropped_until_it_stops(void **)
{
    refuse();
    assert_true(upload(3, FRAME_BYTES, 100));
    assert_int_equal(shared.stats.bodies_bytes, 0);
    pass_ms(1);
    assert_true(stream_was_sent(FRAME_RESET));
}

static void a_refused_body_may_not_trickle(void **)
{
    refuse();
    assert_true(upload(3, 1, 10));
    assert_false(upload(3, 1, 1));
}

static void a_refused_body_may_not_be_endless(void **)
{
    refuse();
    assert_true(upload(3, HTTP_DROP_BYTES_MAX / 32, 32));
    assert_false(upload(3, FRAME_BYTES, 1));
}

/* ---- Both versions ---- */

static void an_old_upload_gives_its_memory_to_a_new_one(void **)
{
    shared.config.limits.bodies_bytes_max = 5;
    feed("POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\n1234");
    for (int late = 0; late <= 1; late++) {
        static const char post[] = "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n12";
        struct http_session other;
        shared.now_ms = 10 * 1000 + late;
        assert_true(status_is_ok(http_session_open(&other, &shared, &http_h1, "test", false)));
        http_session_feed(&other, bytes_of(post, sizeof post - 1));
        assert_int_equal(holds(&other.out, "HTTP/1.1 503 "), !late);
        assert_int_equal(holds(&session.out, "HTTP/1.1 503 "), late);
        assert_int_equal(request != nullptr, late);
        http_session_close(&other);
    }
}

static void on_head_of_holder(void *, struct http_request *r)
{
    r->body_holder = (uint64_t)r->path[1];
}

/* Begins an upload of unknown length with so many bytes. False: it is refused. */
static bool upload_begin(struct http_session *s, char holder, int bytes)
{
    struct buffer text = {};
    assert_true(status_is_ok(http_session_open(s, &shared, &http_h1, "test", false)));
    assert_true(status_is_ok(buffer_printf(
        &text, "POST /%c HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n%*s",
        holder, (unsigned)bytes, bytes, "")));
    http_session_feed(s, bytes_of(text.data, text.size));
    buffer_close(&text);
    return !holds(&s->out, "HTTP/1.1 503 ");
}

static void a_holder_at_its_bound_stops_no_other(void **)
{
    struct http_session s[8];
    shared.config.on_head = on_head_of_holder;
    shared.config.limits.bodies_bytes_max = 100;
    assert_true(upload_begin(&s[0], 'a', 20));
    shared.now_ms = 10 * 1000 + 1;
    assert_true(upload_begin(&s[1], 'b', 90));
    assert_false(upload_begin(&s[2], 'b', 1));
    assert_false(holds(&s[0].out, "HTTP/1.1 503 ")); /* It is slow, but its holder is smaller. */
    assert_true(upload_begin(&s[3], 'c', 45));
    assert_false(upload_begin(&s[4], 'c', 1));
    assert_true(upload_begin(&s[5], 'd', 22));
    shared.now_ms *= 2;
    assert_true(upload_begin(&s[6], 'e', 50));
    for (size_t i = 0; i < 4; i++) {
        assert_int_equal(holds(&s[i].out, "HTTP/1.1 503 "), i == 1 || i == 2);
    }
    for (size_t i = 0; i < 7; i++) {
        http_session_close(&s[i]);
    }
    assert_true(upload_begin(&s[7], 'a', 100));
    http_session_close(&s[7]);
}

static void a_head_that_trickles_gains_no_time(void **)
{
    feed("GET / HTTP/1.1\r\n");
    for (int i = 0; i < 10; i++) {
        feed("A: b\r\n");
        pass_ms(1000);
    }
    assert_false(session.over);
    pass_ms(1);
    assert_true(session.over && holds(&session.out, "HTTP/1.1 408 "));
}

static void a_silent_event_stream_gets_comments_and_stays(void **)
{
    feed("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    http_stream_begin(request, &(struct http_answer){.status = 200, .type = "text/event-stream"},
                      0);
    for (int i = 0; i < 100; i++) {
        pass_ms(HTTP_SILENCE_MS - 1);
        assert_int_equal(session.out.size, 0);
        pass_ms(1);
        assert_true(holds(&session.out, "3\r\n:\n\n\r\n"));
    }
    assert_false(session.over);
}

static void the_cap_of_a_stream_counts_earlier_turns_only(void **)
{
    feed("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    http_stream_begin(request, &(struct http_answer){.status = 200}, 10);
    session.unsent = 10;
    pass_ms(0);
    for (int i = 0; i < 100; i++) {
        http_stream_write(request, bytes_of("piece", 5));
    }
    assert_false(session.broken);
    session.unsent = 11;
    pass_ms(0);
    http_stream_write(request, bytes_of("piece", 5));
    assert_true(session.broken);
    assert_int_equal(shared.stats.gone_total, 0);
    pass_ms(0);
    assert_int_equal(shared.stats.gone_total, 1);
}

static void an_event_is_appended_whole_or_not_at_all(void **)
{
    static const uint8_t data[200];
    struct buffer b = {};
    assert_true(status_is_ok(http_event_format(&b, "7\nforged", "name\r", bytes_of(nullptr, 0))));
    const char expected[] = "id: 7\nevent: name\ndata: \n\n";
    mem_fault(0, 1);
    assert_int_equal(http_event_format(&b, "8", nullptr, bytes_of(data, sizeof data)).code,
                     STATUS_NOMEM);
    assert_int_equal(mem_fault_clear(), 1);
    assert_true(bytes_equal(bytes_of(b.data, b.size), bytes_of(expected, sizeof expected - 1)));
    buffer_close(&b);
}

int main(void)
{
#define WITH_SESSION(test) cmocka_unit_test_setup_teardown(test, session_setup, session_teardown)
#define WITH_UPLOADS(test) cmocka_unit_test_setup_teardown(test, uploads_setup, session_teardown)
    const struct CMUnitTest tests[] = {
        WITH_UPLOADS(a_body_may_wait_behind_another_while_the_connection_is_busy),
        WITH_UPLOADS(a_refused_body_is_dropped_until_it_stops),
        WITH_UPLOADS(a_refused_body_may_not_trickle),
        WITH_UPLOADS(a_refused_body_may_not_be_endless),
        WITH_SESSION(a_body_may_take_any_time_at_the_rate_and_not_a_byte_less),
        WITH_SESSION(an_old_upload_gives_its_memory_to_a_new_one),
        WITH_SESSION(a_holder_at_its_bound_stops_no_other),
        WITH_SESSION(a_head_that_trickles_gains_no_time),
        WITH_SESSION(a_silent_event_stream_gets_comments_and_stays),
        WITH_SESSION(the_cap_of_a_stream_counts_earlier_turns_only),
        cmocka_unit_test(an_event_is_appended_whole_or_not_at_all),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
