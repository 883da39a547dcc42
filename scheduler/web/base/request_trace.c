#include "scheduler/web/base/request_trace.h"

#include <string.h>

struct bytes request_trace(const struct http_request *r, struct trace_context *room)
{
    struct bytes parent = {}, states[HTTP_HEADERS_MAX];
    size_t parents_count = 0, states_count = 0;
    for (size_t i = 0; i < r->headers_count; i++) {
        const struct http_header *h = &r->headers[i];
        if (h->name[0] != 't') {
            continue;
        }
        if (strcmp(h->name, "traceparent") == 0) {
            parent = bytes_of(h->value, strlen(h->value));
            parents_count++;
        } else if (strcmp(h->name, "tracestate") == 0 && states_count < HTTP_HEADERS_MAX) {
            states[states_count++] = bytes_of(h->value, strlen(h->value));
        }
    }
    return parents_count == 1 ? trace_context_parse(parent, states, states_count, room)
                              : bytes_of(nullptr, 0);
}
