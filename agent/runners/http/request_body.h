/* The body of an upload (common/runner/upload.h) on its way from input items to the server's
 * socket, in chunks if its head announces them. The credit bounds what waits here.
 *
 * Thread: the runner's only one. */
#ifndef AGENT_RUNNERS_HTTP_REQUEST_BODY_H
#define AGENT_RUNNERS_HTTP_REQUEST_BODY_H

#include "common/runner/runner_frames.h"

/* All zeros: the request is no upload. */
struct request_body {
    bool follows, chunked;
    bool asked; /* the first credit is sent, so the request cannot be repeated */
    bool ended; /* the last item has arrived */
    struct buffer pending;
    size_t written;
};

void request_body_init(struct request_body *b, const struct runner_frame *invoke);
void request_body_close(struct request_body *b);

/* Takes an ITEM. NOMEM. */
struct status request_body_add(struct request_body *b, const struct runner_frame *item);
/* Writes what waits. False: a part is left, and errno says why. */
bool request_body_write(struct request_body *b, int fd);
/* Call it before the socket of a failed request is closed. If the body is incomplete, the close
 * resets the connection, since some servers take an orderly end for the end of the body. */
void request_body_abort(const struct request_body *b, int fd);

#endif
