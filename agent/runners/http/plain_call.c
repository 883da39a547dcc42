#include "agent/runners/http/plain_call.h"

#include "common/dates.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

enum { BODY_QUOTED_BYTES_MAX = 512 };

static bool looks_like_json(struct bytes input)
{
    size_t at = 0;
    while (at < input.size && isspace(input.data[at])) {
        at++;
    }
    return at < input.size && (input.data[at] == '{' || input.data[at] == '[');
}

static struct status header_put(struct buffer *out, const char *name, struct bytes value)
{
    return value.size == 0 ? status_ok()
                           : buffer_printf(out, "%s: %.*s\r\n", name, (int)value.size,
                                           (const char *)value.data);
}

struct status plain_call_request(const struct runner_frame *invoke, struct buffer *out)
{
    const struct runner_trace origin = runner_trace_decode(invoke->trace);
    const struct bytes input = invoke->data, trace = origin.context;
    TRY(input.size == 0
            ? buffer_printf(out, "GET / HTTP/1.1\r\nhost: localhost\r\n")
            : buffer_printf(out,
                            "POST / HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/%s\r\n"
                            "content-length: %zu\r\n",
                            looks_like_json(input) ? "json" : "octet-stream", input.size));
    TRY(header_put(out, "traceparent", trace_context_parent(trace)));
    TRY(header_put(out, "tracestate", trace_context_state(trace)));
    if (origin.scheduled_ms != 0) {
        char date[DATE_STRING_BYTES];
        date_format(origin.scheduled_ms, date);
        TRY(header_put(out, "skep-scheduled-time", bytes_of(date, strlen(date))));
    }
    TRY(buffer_append(out, "\r\n", 2));
    return buffer_append(out, input.data, input.size);
}

bool plain_call_has_failed(const struct http_response *response)
{
    return response->state != HTTP_RESPONSE_HEAD && response->status / 100 != 2;
}

static bool is_json(const struct http_response *response)
{
    static const char type[] = "application/json";
    for (size_t i = 0; i < response->headers_count; i++) {
        const struct http_header *h = &response->headers[i];
        if (strcasecmp(h->name, "content-type") == 0) {
            return strncasecmp(h->value, type, sizeof type - 1) == 0 &&
                   strchr("; ", h->value[sizeof type - 1]) != nullptr;
        }
    }
    return false;
}

void plain_call_result(const struct http_response *response, uint64_t offset,
                       char text[PLAIN_CALL_TEXT_BYTES], struct runner_frame *result)
{
    const struct bytes body = result->data;
    const unsigned status = response->status;
    if (!plain_call_has_failed(response)) {
        const bool json = offset == 0 && body.size > 0 && is_json(response);
        result->arg = runner_result_arg(json ? ITEM_KIND_JSON : ITEM_KIND_BYTES, offset);
        return;
    }
    (void)snprintf(text, PLAIN_CALL_TEXT_BYTES,
                   "HTTP status %u; a call is POST / with its input, or GET / without. For other "
                   "requests, use the URL in `skep function show`\n%.*s",
                   status,
                   (int)(body.size < BODY_QUOTED_BYTES_MAX ? body.size : BODY_QUOTED_BYTES_MAX),
                   body.size > 0 ? (const char *)body.data : "");
    result->status = STATUS_FAILED;
    result->arg = status < 500 && status != 408 && status != 429 ? RUNNER_ARG_FINAL : 0;
    result->data = bytes_of(text, strlen(text));
}
