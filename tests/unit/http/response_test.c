/* The parser of functions' responses. Each case is fed whole and byte by byte. */
#include "common/http/response.h"

#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

#define OK "HTTP/1.1 200 OK\r\n"

/* "STATUS|name=value|...|BODY", or the error. */
static void describe(struct bytes in, bool head_request, size_t cut, struct buffer *out)
{
    struct http_response p;
    struct buffer body = {};
    struct errmsg msg;
    struct status s = status_ok();
    http_response_init(&p, head_request);
    for (size_t at = 0; at < in.size && status_is_ok(s); at += cut) {
        s = http_response_feed(&p, bytes_of(in.data + at, cut), &body, &msg);
    }
    s = status_is_ok(s) ? http_response_finish(&p, &msg) : s;
    if (status_is_ok(s)) {
        s = buffer_printf(out, "%u|", p.status);
        for (size_t i = 0; i < p.headers_count; i++) {
            s = buffer_printf(out, "%s=%s|", p.headers[i].name, p.headers[i].value);
        }
        s = buffer_append(out, body.data, body.size);
    } else {
        s = buffer_printf(out, "%s", msg.text);
    }
    assert_true(status_is_ok(s) && status_is_ok(buffer_put_u8(out, 0)));
    buffer_close(&body);
    http_response_close(&p);
}

static void expect(const char *text, bool head_request, const char *wanted)
{
    const size_t cuts[] = {strlen(text), 1};
    for (size_t i = 0; i < 2; i++) {
        struct buffer out = {};
        describe(bytes_of(text, strlen(text)), head_request, cuts[i], &out);
        if (strstr((const char *)out.data, wanted) == nullptr) {
            fail_msg("%.200s\ngives %.200s\nnot %s", text, out.data, wanted);
        }
        buffer_close(&out);
    }
}

static void each_framing_gives_the_body(void **)
{
    expect(OK "Content-Length: 2\r\n\r\nabEXTRA", false, "200|content-length=2|ab");
    expect(OK "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n1\r\nb\r\n0\r\nT: x\r\n\r\n", false,
           "200|transfer-encoding=chunked|ab");
    expect("HTTP/1.0 404 Gone\r\n\r\nab", false, "404|ab");
    expect("HTTP/1.1 101 X\r\nUpgrade: websocket\r\nConnection: upgrade\r\n\r\n\x81\x01z", false,
           "101|upgrade=websocket|connection=upgrade|\x81\x01z");
}

static void some_responses_have_no_body_whatever_their_length(void **)
{
    expect(OK "Content-Length: 9\r\n\r\n", true, "200|content-length=9|");
    expect("HTTP/1.1 304 X\r\nContent-Length: 9\r\n\r\n", false, "304|content-length=9|");
    expect("HTTP/1.1 100 Continue\r\nA: b\r\n\r\nHTTP/1.1 204 X\r\nC: d\r\n\r\n", false,
           "204|c=d|");
}

static void headers_keep_their_order_and_repetitions(void **)
{
    expect(OK "Set-Cookie: a=1\r\nEmpty:\r\nSet-Cookie:  b=2 \r\nLast: \r\n\r\n", false,
           "200|set-cookie=a=1|empty=|set-cookie=b=2|last=|");
}

static void an_incomplete_or_ambiguous_response_is_refused(void **)
{
    expect("", false, "is empty");
    expect(OK "A: b\r\n", false, "ends within its headers");
    expect(OK "Content-Length: 3\r\n\r\nab", false, "shorter than its Content-Length");
    expect(OK "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n", false, "before its last chunk");
    expect(OK "Content-Length: 1\r\nContent-Length: 2\r\n\r\nab", false, "malformed");
    expect(OK "Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", false,
           "malformed");
    expect(OK "Transfer-Encoding: gzip\r\n\r\n", false, "can only be chunked");
    expect(OK "A b: c\r\n\r\n", false, "malformed");
    expect("HTTP/1.1 600 X\r\n\r\n", false, "between 100 and 599");
    expect("{\"hello\": 1}", false, "malformed");
}

static void head_expect(size_t headers, size_t bytes, const char *wanted)
{
    struct buffer b = {};
    struct status s = buffer_printf(&b, OK);
    for (size_t i = 1; i < headers; i++) {
        s = buffer_printf(&b, "A: b\r\n");
    }
    s = status_is_ok(s) ? buffer_printf(&b, "Z: %0*d\r\n\r\n", (int)(bytes - b.size - 7), 0) : s;
    assert_true(status_is_ok(s) && status_is_ok(buffer_put_u8(&b, 0)));
    expect((const char *)b.data, false, wanted);
    buffer_close(&b);
}

static void a_head_may_reach_its_limits(void **)
{
    head_expect(HTTP_RESPONSE_HEADERS_MAX, HTTP_RESPONSE_HEAD_BYTES_MAX, "200|a=b|");
    head_expect(HTTP_RESPONSE_HEADERS_MAX + 1, 2000, "more than 128 headers");
    head_expect(1, HTTP_RESPONSE_HEAD_BYTES_MAX + 1, "more than 32 KiB");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_framing_gives_the_body),
        cmocka_unit_test(some_responses_have_no_body_whatever_their_length),
        cmocka_unit_test(headers_keep_their_order_and_repetitions),
        cmocka_unit_test(an_incomplete_or_ambiguous_response_is_refused),
        cmocka_unit_test(a_head_may_reach_its_limits),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
