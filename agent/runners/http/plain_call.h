/* A call, spawn or schedule of a server: the input becomes the body of `POST /`, or without input
 * `GET /`. The body of a 2xx response is the output, and any other status fails the invocation.
 * clients/python/skep/_runner/web_http.py does the same for WSGI and ASGI.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_RUNNERS_HTTP_PLAIN_CALL_H
#define AGENT_RUNNERS_HTTP_PLAIN_CALL_H

#include "common/http/response.h"
#include "common/runner/runner_frames.h"

enum { PLAIN_CALL_TEXT_BYTES = 768 };

/* Appends the request, with the headers of the invocation's trace context. NOMEM. */
struct status plain_call_request(const struct runner_frame *invoke, struct buffer *out);

/* False until the response's head is complete. */
bool plain_call_has_failed(const struct http_response *response);

/* Completes a RESULT whose data is the rest of the body. offset: where its items ended. After a
 * failure, the result borrows its data from text. */
void plain_call_result(const struct http_response *response, uint64_t offset,
                       char text[PLAIN_CALL_TEXT_BYTES], struct runner_frame *result);

#endif
