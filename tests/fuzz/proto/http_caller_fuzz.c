/* An HTTP request as a function may write it, as a whole request and as the head of an upload. */
#include "common/check.h"
#include "common/runner/http_head.h"
#include "proto/http_caller.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Reads the head as a lenient server does, for which a line ends at CR or LF. */
static unsigned callers_count(struct bytes request)
{
    const uint8_t *end = memmem(request.data, request.size, "\r\n\r\n", 4);
    unsigned count = 0;
    CHECK(end != nullptr);
    for (const uint8_t *at = request.data; at < end; at++) {
        const char *line = (const char *)at + 1;
        count += (*at == '\r' || *at == '\n') &&
                 (http_head_line_has(line, (size_t)(end - at), "skep-caller:") ||
                  http_head_line_has(line, (size_t)(end - at), "skep_caller:"));
    }
    return count;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    for (unsigned way = 0; way < 4; way++) {
        struct invoke v = {.user = way % 2 == 0 ? "" : "function/a",
                           .body_follows = way >= 2,
                           .payload = bytes_of(data, size)};
        struct buffer once = {}, twice = {};
        if (status_is_ok(http_caller_write(&v, &once, nullptr))) {
            v.payload = bytes_of(once.data, once.size);
            CHECK(once.size <= size + HTTP_CALLER_BYTES_MAX);
            CHECK(callers_count(v.payload) == way % 2);
            CHECK(status_is_ok(http_caller_write(&v, &twice, nullptr)));
            CHECK(bytes_equal(v.payload, bytes_of(twice.data, twice.size)));
        }
        buffer_close(&once);
        buffer_close(&twice);
    }
    (void)http_head_is_alone(bytes_of(data, size));
    return 0;
}
