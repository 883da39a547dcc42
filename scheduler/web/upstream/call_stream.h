/* The caller's end of a call whose output arrives as items (common/runner/item_kind.h): it checks
 * their order, gives credit, and sends the input of an upload or after an HTTP upgrade.
 *
 * Thread: the loop's. */
#ifndef SCHEDULER_WEB_UPSTREAM_CALL_STREAM_H
#define SCHEDULER_WEB_UPSTREAM_CALL_STREAM_H

#include "common/runner/item_kind.h"
#include "scheduler/web/upstream/upstream.h"

/* All zeros is its beginning. */
struct call_stream {
    struct id128 invocation; /* zero until the leader has named it */
    struct item_flow output, input;
    struct stream_window output_window, input_window;
    uint32_t input_offer; /* the extra of the last credit */
};

/* Returns the windows to their budget. Before a response ends, give output_window to
 * http_stream_keep_window, since the client may not have read all. */
void call_stream_close(struct call_stream *s);

/* Takes any answer to the call: items, a credit, or the reply that ends it. The verdict is OK only
 * if nothing is missing so far. After another verdict, cancel the request. */
struct verdict call_stream_take(struct call_stream *s, const struct message *answer);
/* The client has taken all items so far. */
void call_stream_consumed(struct call_stream *s, struct upstream_request *r);
/* Sends as much of `data` as the credit allows, and returns how much that is. */
size_t call_stream_send(struct call_stream *s, struct upstream_request *r, struct bytes data);
/* Tells the function that no more input comes. False: there is no credit yet. */
bool call_stream_send_end(struct call_stream *s, struct upstream_request *r);

#endif
