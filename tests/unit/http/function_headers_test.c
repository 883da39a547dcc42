/* Which headers pass between a client and a web function. */
#include "scheduler/web/proxy/function_headers.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <string.h>

#include <cmocka.h>

#define OURS                                                                                       \
    "x-forwarded-for: 192.0.2.1\r\nx-forwarded-proto: https\r\nx-forwarded-host: f.test\r\n"
#define GET "GET /a?b=c HTTP/1.1\r\nhost: f.test\r\n"

static struct http_request request_of(const struct http_header *headers, size_t count)
{
    return (struct http_request){.method = "GET",
                                 .path = "/a",
                                 .query = "b=c",
                                 .host = "f.test",
                                 .address = "192.0.2.1:5000",
                                 .headers = headers,
                                 .headers_count = count,
                                 .version = 1,
                                 .secure = true};
}

static void text_expect(struct buffer *b, const char *wanted)
{
    assert_true(status_is_ok(buffer_put_u8(b, 0)));
    assert_string_equal((const char *)b->data, wanted);
    buffer_close(b);
}

static void request_expect(struct http_request r, struct function_header_rules rules,
                           const char *wanted)
{
    struct buffer out = {};
    assert_true(status_is_ok(function_request_write(&r, &rules, &out)));
    text_expect(&out, wanted);
}

static void the_clients_framing_is_replaced(void **)
{
    const struct http_header headers[] = {{"host", "other"},
                                          {"transfer-encoding", "chunked"},
                                          {"content_length", "99"},
                                          {"x-hop", "1"},
                                          {"connection", "X-Hop, Upgrade"},
                                          {"upgrade", "h2c"},
                                          {"expect", "100-continue"},
                                          {"te", "trailers"},
                                          {"text", "kept"},
                                          {"proxy", "evil"},
                                          {"skep-invocation", "forged"},
                                          {"skep_user", "forged"}};
    struct http_request r = request_of(headers, countof(headers));
    r.body = bytes_of("abc", 3);
    request_expect(r, (struct function_header_rules){},
                   GET "text: kept\r\n" OURS "content-length: 3\r\n\r\nabc");
}

static void forwarded_headers_are_kept_only_from_a_proxy(void **)
{
    const struct http_header headers[] = {{"x-forwarded-for", "a"}, {"x-forwarded-for", "b"},
                                          {"x_forwarded_for", "c"}, {"x-forwarded-proto", "http"},
                                          {"forwarded", "for=a"},   {"x-real-ip", "a"}};
    struct http_request r = request_of(headers, countof(headers));
    request_expect(r, (struct function_header_rules){}, GET OURS "\r\n");
    r.address = "[2001:db8::1]:5000";
    request_expect(r, (struct function_header_rules){.behind_proxy = true},
                   GET "x-forwarded-proto: http\r\nforwarded: for=a\r\nx-real-ip: a\r\n"
                       "x-forwarded-for: a, b, 2001:db8::1\r\nx-forwarded-host: f.test\r\n\r\n");
}

static void skeps_credentials_never_reach_the_function(void **)
{
    const struct http_header headers[] = {{"authorization",
                                           "Bearer skep_0123456789abcdef0123456789abcdef"
                                           "0123456789abcdef0123456789abcdef"},
                                          {"authorization", "Basic YTpi"},
                                          {"cookie", "login=1; a=2; login2=3;login =4"},
                                          {"cookie", "login=5"}};
    const struct http_request r = request_of(headers, countof(headers));
    request_expect(r, (struct function_header_rules){.own_cookie = "login"},
                   GET "authorization: Basic YTpi\r\ncookie: a=2; login2=3\r\n" OURS "\r\n");
}

#define DIGITS "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
#define TOKEN "skep_" DIGITS

static void a_token_passes_in_no_header(void **)
{
    const struct http_header headers[] = {
        {"x-api-key", "own"},
        {"x-api-key", TOKEN},
        {"x_api_key", "\"" TOKEN "\""},
        {"authorization", "Bearer own"},
        {"authorization", "token " TOKEN},
        {"authorization", "Basic bWU6c2tlcF8wMTIzNDU2Nzg5YWJjZGVmMDEyMzQ1Njc4OWFiY2RlZjAxMjM0"
                          "NTY3ODlhYmNkZWYwMTIzNDU2Nzg5YWJjZGVm"},
        {"x-auth", "bASIC\t c2tlcF8wMTIzNDU2Nzg5YWJjZGVmMDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3"
                   "ODlhYmNkZWYwMTIzNDU2Nzg5YWJjZGVmOg"},
        {"x-invitation", "skepinv_" DIGITS "-_"},
        {"x-join", "skep-join-v1." DIGITS},
        {"referer", "https://f.test/?key=" TOKEN},
        {"cookie", "a=" TOKEN "; b=2; c=" TOKEN},
        {"sec-websocket-protocol", "key." TOKEN ", chat, v2"},
        {"sec-websocket-protocol", TOKEN},
        {"x-metric", "skep_agent_" DIGITS},
        {"x-empty", ""}};
    const struct http_request r = request_of(headers, countof(headers));
    request_expect(r, (struct function_header_rules){},
                   GET "x-api-key: own\r\nauthorization: Bearer own\r\ncookie: b=2\r\n"
                       "sec-websocket-protocol: chat, v2\r\nx-metric: skep_agent_" DIGITS
                       "\r\nx-empty: \r\n" OURS "\r\n");
}

static void only_a_websocket_handshake_upgrades(void **)
{
    const struct http_header headers[] = {{"connection", "keep-alive, Upgrade"},
                                          {"upgrade", "WebSocket"}};
    struct http_request r = request_of(headers, countof(headers));
    request_expect(r, (struct function_header_rules){},
                   GET OURS "connection: upgrade\r\nupgrade: websocket\r\n\r\n");
    r.old = true;
    request_expect(r, (struct function_header_rules){}, GET OURS "\r\n");
}

static void response_expect(const char *text, struct function_header_rules rules,
                            const char *wanted)
{
    struct http_response p;
    struct http_header headers[HTTP_RESPONSE_HEADERS_MAX];
    struct buffer scratch = {}, out = {};
    struct errmsg msg;
    size_t count = 0;
    http_response_init(&p, false);
    assert_true(status_is_ok(http_response_feed(&p, bytes_of(text, strlen(text)), nullptr, &msg)));
    assert_true(status_is_ok(function_response_headers(&p, &rules, &scratch, headers, &count)));
    for (size_t i = 0; i < count; i++) {
        assert_true(
            status_is_ok(buffer_printf(&out, "%s: %s|", headers[i].name, headers[i].value)));
    }
    text_expect(&out, wanted);
    buffer_close(&scratch);
    http_response_close(&p);
}

static void the_functions_framing_is_dropped(void **)
{
    response_expect("HTTP/1.1 200 OK\r\nConnection: close, X-Hop\r\nX-Hop: 1\r\nDate: x\r\n"
                    "Keep-Alive: 5\r\nUpgrade: h2\r\nSkep-Node: n\r\nContent-Length: 0\r\n"
                    "ETag: e\r\n\r\n",
                    (struct function_header_rules){}, "etag: e|");
    response_expect("HTTP/1.1 101 X\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
                    (struct function_header_rules){}, "upgrade: websocket|");
}

static void a_redirect_keeps_the_link_only_on_its_host(void **)
{
    const struct function_header_rules rules = {.sandbox_port = 80, .query_link = "L"};
    response_expect("HTTP/1.1 302 X\r\nLocation: http://localhost:80/a#b?\r\nLocation: /c\r\n\r\n",
                    rules, "location: /a?skep-link=L#b?|location: /c|");
    response_expect("HTTP/1.1 302 X\r\nLocation: //a\r\nLocation: /\\a\r\nLocation: /\t/a\r\n"
                    "Location: http://a/\r\nLocation: /?a\r\n\r\n",
                    rules,
                    "location: //a|location: /\\a|location: /\t/a|location: http://a/|"
                    "location: /?a&skep-link=L|");
}

static void the_date_of_an_images_files_validates_nothing(void **state)
{
#define IMAGE_DATE "Wed, 02 Jan 1980 00:00:00 GMT"
    const struct http_header headers[] = {{"if-none-match", "e"},
                                          {"if-modified-since", IMAGE_DATE}};
    (void)state;
    request_expect(request_of(headers, 2), (struct function_header_rules){}, GET OURS "\r\n");
    request_expect(request_of(headers, 1), (struct function_header_rules){},
                   GET "if-none-match: e\r\n" OURS "\r\n");
    response_expect("HTTP/1.1 200 OK\r\nETag: e\r\nLast-Modified: " IMAGE_DATE "\r\nA: 1\r\n\r\n",
                    (struct function_header_rules){}, "a: 1|");
    response_expect("HTTP/1.1 200 OK\r\nETag: e\r\nLast-Modified: later\r\n\r\n",
                    (struct function_header_rules){}, "etag: e|last-modified: later|");
}

static void a_cookie_stays_on_the_functions_host(void **)
{
    static const char text[] = "HTTP/1.1 200 OK\r\n"
                               "Set-Cookie: domain=1; Path=/; DOMAIN = .test ;Secure\r\n"
                               "Set-Cookie: b=2; Domain=.Shop.test; Domain=myshop.test\r\n"
                               "Set-Cookie: login=3\r\nSet-Cookie: =login=4\r\n\r\n";
    response_expect(text, (struct function_header_rules){.own_cookie = "login"},
                    "set-cookie: domain=1; Path=/;Secure|set-cookie: b=2|");
}

static void a_long_connection_header_is_not_searched(void **)
{
    char list[4096] = {};
    for (size_t i = 0; i < sizeof list - 1; i++) {
        list[i] = i % 2 == 0 ? 'a' : ',';
    }
    const struct http_header headers[] = {{"connection", "b"}, {"connection", list},
                                          {"connection", "c"}, {"a", "1"},
                                          {"b", "2"},          {"c", "3"}};
    request_expect(request_of(headers, countof(headers)), (struct function_header_rules){},
                   GET "a: 1\r\n" OURS "\r\n");
}

static void a_function_on_a_port_gets_only_its_own_hidden_cookies(void **)
{
    const struct function_header_rules rules = {.cookie_suffix = ".skep-8501-a"};
    const struct http_header headers[] = {
        {"cookie",
         "id.skep-8502-b=1; id.skep-8501-a=2; csrf=3; skep-instance-0=4; id.skep-8501-b=5"},
        {"cookie", "__Host-skep-login=6; skep-release-0=7"}};
    request_expect(request_of(headers, countof(headers)), rules,
                   GET "cookie: id=2; csrf=3\r\n" OURS "\r\n");
}

static void another_ports_cookie_does_not_replace_a_hidden_one(void **)
{
    const struct function_header_rules rules = {.cookie_suffix = ".skep-8501-a"};
    const struct http_header header = {
        "cookie", "id=1; id.skep-8501-a=2; ID =3; idle=4; csrf.skep-8502-b=5; csrf=6; id=7"};
    request_expect(request_of(&header, 1), rules,
                   GET "cookie: id=2; idle=4; csrf=6\r\n" OURS "\r\n");
}

static void a_function_on_a_port_sets_only_its_own_hidden_cookies(void **)
{
    const struct function_header_rules rules = {.cookie_suffix = ".skep-8501-a"};
    response_expect("HTTP/1.1 200 X\r\nSet-Cookie: id=1; httponly\r\nSet-Cookie: csrf=HttpOnly\r\n"
                    "Set-Cookie: id.skep-8502-b=2\r\nSet-Cookie: =id.skep-8502-b=3\r\n"
                    "Set-Cookie: skep-instance-0=4\r\nClear-Site-Data: \"*\"\r\n"
                    "Strict-Transport-Security: max-age=0\r\n\r\n",
                    rules, "set-cookie: id.skep-8501-a=1; httponly|set-cookie: csrf=HttpOnly|");
    response_expect("HTTP/1.1 200 X\r\nSet-Cookie: id=\"\"; Max-Age=0\r\n\r\n", rules,
                    "set-cookie: id=\"\"; Max-Age=0|set-cookie: id.skep-8501-a=\"\"; Max-Age=0|");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_clients_framing_is_replaced),
        cmocka_unit_test(forwarded_headers_are_kept_only_from_a_proxy),
        cmocka_unit_test(skeps_credentials_never_reach_the_function),
        cmocka_unit_test(a_token_passes_in_no_header),
        cmocka_unit_test(only_a_websocket_handshake_upgrades),
        cmocka_unit_test(the_functions_framing_is_dropped),
        cmocka_unit_test(a_redirect_keeps_the_link_only_on_its_host),
        cmocka_unit_test(the_date_of_an_images_files_validates_nothing),
        cmocka_unit_test(a_cookie_stays_on_the_functions_host),
        cmocka_unit_test(a_function_on_a_port_gets_only_its_own_hidden_cookies),
        cmocka_unit_test(another_ports_cookie_does_not_replace_a_hidden_one),
        cmocka_unit_test(a_function_on_a_port_sets_only_its_own_hidden_cookies),
        cmocka_unit_test(a_long_connection_header_is_not_searched),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
