/* The header that names a request's sender, and requests that try to bring their own. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/mem.h"
#include "common/runner/runner_protocol.h"
#include "proto/http_caller.h"

#include <string.h>

#define GET "GET / HTTP/1.1\r\nhost: a\r\n"
#define ADA "skep-caller: user/ada\r\n"

static struct invoke invoke_of(const char *user, const char *request, bool body_follows)
{
    return (struct invoke){.kind = ITEM_KIND_HTTP,
                           .user = user,
                           .payload = bytes_of(request, strlen(request)),
                           .body_follows = body_follows};
}

/* expected: NULL if the request is refused. */
static void expect(struct invoke v, const char *expected)
{
    struct buffer out = {};
    assert_int_equal(http_caller_write(&v, &out, nullptr).code,
                     expected != nullptr ? STATUS_OK : STATUS_INVALID);
    assert_true(status_is_ok(buffer_append(&out, "", 1)));
    assert_string_equal((const char *)out.data, expected != nullptr ? expected : "");
    buffer_close(&out);
}

static void no_spelling_of_the_header_passes(void **)
{
    static const char forged[] = GET "Skep-Caller: a\r\nskep_caller: b\r\nSKEP.CALLER:c\r\n"
                                     "Connection: skep-caller\r\nskep-callers: d\r\n\r\n";
    expect(invoke_of("user/ada", forged, false), GET "skep-callers: d\r\n" ADA "\r\n");
    expect(invoke_of("user/(public)", forged, false), GET "skep-callers: d\r\n\r\n");
    expect(invoke_of("", forged, false), GET "skep-callers: d\r\n\r\n");
}

static void a_payload_that_servers_read_differently_is_refused(void **)
{
    static const char *const requests[] = {
        "",
        GET,
        GET "a: b\nskep-caller: x\r\n\r\n",
        GET "a: b\rskep-caller: x\r\n\r\n",
        GET "skep-caller : x\r\n\r\n",
        GET " skep-caller: x\r\n\r\n",
        GET "\r\n" GET "skep-caller: x\r\n\r\n",
        GET "content-length: 1\r\n\r\nab",
        GET "content-length: 3\r\n\r\nab",
        GET "content-length: +2\r\n\r\nab",
        GET "content_length: 2\r\n\r\nab",
        GET "content-length: 0\r\ncontent-length: 2\r\n\r\nab",
        GET "transfer-encoding: chunked\r\n\r\n0\r\nskep-caller: x\r\n\r\n",
        "GET /\r\n\r\n",
        "CONNECT a:1 HTTP/1.1\r\n\r\n",
        "PRI * HTTP/2.0\r\n\r\n",
    };
    for (size_t k = 0; k < countof(requests); k++) {
        expect(invoke_of("user/ada", requests[k], false), nullptr);
    }
    expect(invoke_of("user/a\r\nb: c", GET "\r\n", false), nullptr);
}

static void only_a_websocket_upgrades(void **)
{
    expect(invoke_of("user/ada", GET "Connection: Upgrade\r\nUpgrade: h2c\r\n\r\n", false),
           GET ADA "\r\n");
    expect(invoke_of("user/ada", GET "connection: upgrade\r\nupgrade: websocket\r\n\r\n", false),
           GET "upgrade: websocket\r\n" ADA "connection: upgrade\r\n\r\n");
}

static void a_body_that_could_hide_a_request_ends_its_connection(void **)
{
    expect(invoke_of("user/ada", GET "content-length: 2\r\n\r\nab", false),
           GET "content-length: 2\r\n" ADA "\r\nab");
    expect(invoke_of("user/ada", GET "content-length: 14\r\n\r\nGET / HTTP/1.1", false),
           GET "content-length: 14\r\n" ADA "connection: close\r\n\r\nGET / HTTP/1.1");
    expect(invoke_of("user/ada", GET "content-length: 9\r\n\r\n", true),
           GET "content-length: 9\r\n" ADA "connection: close\r\n\r\n");
}

static void the_runner_frames_the_chunks_of_an_upload(void **)
{
    expect(invoke_of("user/ada", GET "Transfer-Encoding: Chunked\r\n\r\n", true),
           GET ADA "connection: close\r\ntransfer-encoding: chunked\r\n\r\n");
    expect(invoke_of("user/ada", GET "\r\n", true), nullptr);
    expect(invoke_of("user/ada", GET "transfer-encoding: gzip, chunked\r\n\r\n", true), nullptr);
    expect(invoke_of("user/ada", GET "transfer-encoding: chunked\r\n\r\n0\r\n", true), nullptr);
}

static void the_header_counts_towards_a_frame(void **)
{
    for (size_t over = 0; over <= 1; over++) {
        const size_t size = RUNNER_FRAME_BYTES_MAX - strlen(ADA) + over;
        uint8_t *request = memset(mem_must(mem_alloc(size)), 'a', size);
        struct buffer out = {};
        memcpy(request, GET "a:", sizeof GET "a:" - 1);
        memcpy(request + size - 4, (const uint8_t[]){'\r', '\n', '\r', '\n'}, 4);
        const struct invoke v = {.user = "user/ada", .payload = bytes_of(request, size)};
        assert_int_equal(http_caller_write(&v, &out, nullptr).code,
                         over ? STATUS_INVALID : STATUS_OK);
        buffer_close(&out);
        mem_free(request);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_spelling_of_the_header_passes),
        cmocka_unit_test(a_payload_that_servers_read_differently_is_refused),
        cmocka_unit_test(only_a_websocket_upgrades),
        cmocka_unit_test(a_body_that_could_hide_a_request_ends_its_connection),
        cmocka_unit_test(the_runner_frames_the_chunks_of_an_upload),
        cmocka_unit_test(the_header_counts_towards_a_frame),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
