/* The same bytes as a function's response, as its WebSocket frames, and as a client's headers.
 *
 * What must hold: nothing is read beyond the bytes, and the cuts of the frames change nothing. */
#include "common/check.h"
#include "common/mem.h"
#include "common/runner/http_head.h"
#include "scheduler/web/proxy/function_affinity.h"
#include "scheduler/web/proxy/websocket_frames.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct websocket_frames whole = {}, cut = {};
    websocket_frames_feed(&whole, bytes_of(data, size));
    for (size_t at = 0; at < size; at++) {
        websocket_frames_feed(&cut, bytes_of(data + at, 1));
    }
    CHECK(whole.left == cut.left && whole.head_size == cut.head_size && whole.closed == cut.closed);
    CHECK(!http_head_lasts(bytes_of(data, size)) || size >= strlen("HTTP/1.1 101"));

    char *text = mem_must(mem_zalloc(size + 1, 1));
    for (size_t at = 0; at < size; at++) {
        text[at] = (char)data[at];
    }
    const struct http_header headers[] = {{"cookie", text}, {"x-forwarded-for", text}};
    const struct http_request r = {
        .method = "POST", .address = "192.0.2.1:1", .headers = headers, .headers_count = 2};
    CHECK(function_affinity_of(&r, "f", nullptr, true).session != 0);
    uint64_t tokens[AFFINITY_RELEASES_MAX];
    struct call call = {};
    function_affinity_releases(&r, tokens, &call);
    CHECK(call.release_tokens.size <= sizeof tokens);
    mem_free(text);
    return 0;
}
