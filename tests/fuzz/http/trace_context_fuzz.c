/* The first line is a traceparent, and each further line a tracestate header. */
#include "common/check.h"
#include "common/trace_context.h"

#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { LINES_MAX = 8 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes lines[LINES_MAX] = {};
    size_t count = 0;
    for (size_t at = 0; at < size && count < LINES_MAX; at += lines[count++].size + 1) {
        const uint8_t *end = memchr(data + at, '\n', size - at);
        lines[count] = bytes_of(data + at, end != nullptr ? (size_t)(end - data) - at : size - at);
    }
    struct trace_context room;
    const struct bytes made =
        trace_context_parse(lines[0], lines + 1, count > 0 ? count - 1 : 0, &room);
    char id[TRACE_ID_STRING_BYTES];
    trace_context_id(made, id);
    CHECK((id[0] != '\0') == (made.size > 0));
    CHECK(bytes_equal(trace_context_checked(made), made));
    CHECK((made.size > 0) == (trace_context_parse(lines[0], nullptr, 0, &room).size > 0));
    /* A context goes into HTTP headers and environment variables as it is. */
    const struct bytes passing[] = {made, trace_context_checked(bytes_of(data, size))};
    for (size_t k = 0; k < 2; k++) {
        CHECK(passing[k].size <= TRACE_CONTEXT_BYTES_MAX);
        for (size_t i = 0; i < passing[k].size; i++) {
            CHECK(passing[k].data[i] >= ' ' && passing[k].data[i] <= '~');
        }
    }
    return 0;
}
