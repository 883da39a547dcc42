/* Passes a large request body from its client to the function (common/runner/upload.h). The body
 * waits in the HTTP server, which stops reading from the client while the function gives no credit.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_PROXY_FUNCTION_UPLOAD_H
#define SCHEDULER_WEB_PROXY_FUNCTION_UPLOAD_H

#include "scheduler/web/proxy/function_headers.h"
#include "scheduler/web/upstream/call_stream.h"

/* All zeros: the request is no upload, or its call has not started. */
struct function_upload {
    bool started;  /* the call is under way */
    bool asked;    /* the function has asked for the body */
    bool complete; /* the last byte is sent */
    bool ended;    /* so is ITEM_KIND_END */
};

/* Lets the request become an upload if its body turns out to be large. idle_ms: how long the
 * client may send nothing. */
void function_upload_allow(struct http_request *r, uint64_t idle_ms);

/* Writes the call's payload into the empty buffer: the whole request if it fits, whose body is then
 * dropped, and otherwise the head of an upload. NOMEM. */
struct status function_upload_prepare(struct function_upload *u, struct http_request *r,
                                      const struct function_header_rules *rules,
                                      struct buffer *out);

/* Sends what has arrived and the credit allows, and returns the number of bytes. r: NULL once the
 * request has ended. */
size_t function_upload_send(struct function_upload *u, struct http_request *r,
                            struct call_stream *stream, struct upstream_request *call);

/* For a request that has ended: whether the function reads a body whose rest will never come. */
static inline bool function_upload_is_cut(const struct function_upload *u)
{
    return u->asked && !u->complete;
}

/* Whether the call has failed because the function's runner takes no uploads. The verdict
 * then becomes that of a request which is too large. */
bool function_upload_is_refused(const struct function_upload *u, struct verdict *v);

#endif
