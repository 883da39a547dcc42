/* What the gateway reads and writes for sessions: the affinity of a request, and the frame that
 * ends a WebSocket. */
#include "common/runner/http_head.h"
#include "scheduler/web/proxy/function_affinity.h"
#include "scheduler/web/proxy/websocket_frames.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define TEXT(literal) bytes_of(literal, sizeof(literal) - 1)

static struct function_affinity affinity_of(const char *address, const char *name,
                                            const char *value, bool behind_proxy)
{
    const struct http_header header = {name, value};
    const struct http_request r = {
        .method = "GET", .address = address, .headers = &header, .headers_count = 1};
    return function_affinity_of(&r, "f", "token", behind_proxy);
}

static void a_cookie_comes_back_for_its_function_only(void **)
{
    const struct id128 instance = {5, 6};
    char cookie[8 + AFFINITY_COOKIE_BYTES] = "other=; ";
    function_affinity_cookie(&(struct http_request){.secure = true}, "f", instance, cookie + 8);
    assert_non_null(strstr(cookie, "; Path=/; HttpOnly; SameSite=Lax; Secure"));
    assert_int_equal(id_compare(affinity_of("a:1", "cookie", cookie, false).instance, instance), 0);
    *strchr(cookie + 8, '=') = '_';
    assert_true(id_is_zero(affinity_of("a:1", "cookie", cookie, false).instance));
    function_affinity_cookie(&(struct http_request){}, "g", instance, cookie);
    assert_true(id_is_zero(affinity_of("a:1", "cookie", cookie, false).instance));
}

static void the_cookies_of_releases_come_back_as_their_tokens(void **)
{
    char cookie[AFFINITY_COOKIE_BYTES], both[2 * AFFINITY_COOKIE_BYTES];
    uint64_t tokens[AFFINITY_RELEASES_MAX];
    struct call call = {};
    function_affinity_release_cookie(&(struct http_request){}, UINT64_C(0x0123456789abcdef),
                                     cookie);
    (void)snprintf(both, sizeof both, "skep-release-0123=4; %s; skep-release-01234567", cookie);
    const struct http_header headers[] = {{"cookie", both}, {"sec-fetch-dest", "script"}};
    function_affinity_releases(
        &(struct http_request){.method = "GET", .headers = headers, .headers_count = 2}, tokens,
        &call);
    assert_int_equal(call.release_tokens.size, sizeof tokens[0]);
    assert_memory_equal(call.release_tokens.data, "\xef\xcd\xab\x89\x67\x45\x23\x01",
                        sizeof tokens[0]);
    assert_false(call.opens_page);
}

static void a_session_follows_the_address_of_the_client(void **)
{
    const char *header = "x-forwarded-for";
    const uint64_t session = affinity_of("192.0.2.1:1", header, "x", false).session;
    assert_int_equal(affinity_of("192.0.2.1:2", header, "y", false).session, session);
    assert_int_not_equal(affinity_of("192.0.2.2:1", header, "x", false).session, session);
    assert_int_equal(affinity_of("proxy:1", header, "forged, 192.0.2.1", true).session, session);
    assert_int_equal(affinity_of("192.0.2.1:1", "sec-fetch-dest", "document", false).session, 0);
    assert_int_equal(affinity_of("192.0.2.1:1", "accept", "text/html,*/*", false).session, 0);
}

static void the_close_frame_comes_only_between_frames(void **)
{
    static const uint8_t long_frame[4 + 300] = {0x82, 126, 300 >> 8, 300 & 0xff};
    struct websocket_frames f = {};
    assert_memory_equal(websocket_frames_restart(&f).data, "\x88\x02\x03\xf4", 4);
    for (size_t at = 0; at < sizeof long_frame; at++) {
        websocket_frames_feed(&f, bytes_of(long_frame + at, 1));
        assert_int_equal(websocket_frames_restart(&f).size, at + 1 == sizeof long_frame ? 4 : 0);
    }
    websocket_frames_feed(&f, TEXT("\x89\x00\x81\x7f\0\0\0\0\0\0\0\1x"));
    assert_int_equal(websocket_frames_restart(&f).size, 4);
    websocket_frames_feed(&f, TEXT("\x88\x00"));
    assert_int_equal(websocket_frames_restart(&f).size, 0);
}

static void only_websockets_and_event_streams_last(void **)
{
    assert_true(http_head_lasts(TEXT("HTTP/1.1 101 \r\n\r\n")));
    assert_true(http_head_lasts(TEXT("HTTP/1.0 200 \r\ncontent-TYPE:text/event-stream; a\r\n")));
    assert_false(http_head_lasts(TEXT("HTTP/1.1 200 \r\nContent-Type: text/html\r\n\r\n")));
    assert_false(http_head_lasts(TEXT("HTTP/1.1 200 \r\n\r\nContent-Type: text/event-stream\n")));
    assert_false(http_head_lasts(bytes_of(nullptr, 0)));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_cookie_comes_back_for_its_function_only),
        cmocka_unit_test(the_cookies_of_releases_come_back_as_their_tokens),
        cmocka_unit_test(a_session_follows_the_address_of_the_client),
        cmocka_unit_test(the_close_frame_comes_only_between_frames),
        cmocka_unit_test(only_websockets_and_event_streams_last),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
