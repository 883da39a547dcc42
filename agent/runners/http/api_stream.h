/* A request of the instance whose response streams: a call of the API that asks for items, or an
 * HTTP request to a base URL. The stream turns the ANSWERs of that call into the response, gives
 * credit as the client reads, and passes on an upload or the input of a WebSocket.
 *
 * Pure. Thread: the runner's only one. */
#ifndef AGENT_RUNNERS_HTTP_API_STREAM_H
#define AGENT_RUNNERS_HTTP_API_STREAM_H

#include "agent/runners/http/api_request.h"
#include "common/http/response.h"

struct api_stream {
    /* Set by the owner, before api_stream_init. */
    void *data;
    void (*tell)(void *data, struct runner_ask *ask); /* an item or a credit, without its id */

    struct http_request *http; /* NULL: the response has ended, or the client has left */
    struct item_writer writer; /* without a format for an HTTP request */
    struct http_response response;
    struct item_flow output, input;
    struct buffer unsent; /* input of a WebSocket, which waits for credit */
    bool is_committed;    /* an item or a credit has come, so the call is never repeated */
    bool has_begun, is_undrained, is_upload, is_tunnel, input_is_whole, input_has_ended;
};

void api_stream_init(struct api_stream *s, struct http_request *r, enum item_format format);
void api_stream_close(struct api_stream *s);

/* Takes any ANSWER. False: the request has been answered, and the call is no longer needed. */
bool api_stream_take(struct api_stream *s, const struct runner_answer *a);

/* The callbacks of struct http_handler. */
void api_stream_on_drained(struct api_stream *s);
void api_stream_on_upload(struct api_stream *s);
/* False: as for api_stream_take. */
bool api_stream_on_input(struct api_stream *s, struct bytes piece);
/* True: the callee of a WebSocket should get a moment to read the last input. */
bool api_stream_on_gone(struct api_stream *s);

#endif
