/* The trace context in the headers of a request.
 *
 * Thread: any; no shared state. */
#ifndef SCHEDULER_WEB_BASE_REQUEST_TRACE_H
#define SCHEDULER_WEB_BASE_REQUEST_TRACE_H

#include "common/http/http.h"
#include "common/trace_context.h"

/* Makes the context in *room. Returns none unless the request has exactly one valid traceparent. */
struct bytes request_trace(const struct http_request *r, struct trace_context *room);

#endif
