/* Decodes a request on the instance's socket (docs/reference/http-api.md) into the ASKs that do its
 * work. A request to a base URL becomes one call. Its `listener` is a struct api_callee, and
 * that of any other request is NULL. Any process of the cell may have sent the request.
 * The agent and the leader check names and limits.
 *
 * Thread: any; no shared state. */
#ifndef AGENT_RUNNERS_HTTP_API_REQUEST_H
#define AGENT_RUNNERS_HTTP_API_REQUEST_H

#include "common/arena.h"
#include "common/http/item_format.h"
#include "common/runner/runner_ask.h"

/* These describe one connection, or the framing of a message. */
#define API_LOCAL_HEADERS                                                                          \
    "connection,content-length,keep-alive,proxy-connection,te,trailer,transfer-encoding,upgrade"

enum {
    API_BODY_BYTES_MAX = 8 << 20,
    /* A larger body of a request to a base URL is an upload. */
    API_WHOLE_BYTES_MAX = RUNNER_FRAME_BYTES_MAX - 4 * HTTP_HEAD_BYTES_MAX,
    API_BATCH_ITEMS_MAX = 256,
    API_BATCH_VALUES_MAX = 4096, /* in its JSON */
    API_NAME_BYTES = 128,
    API_SECRET_PATH_BYTES = 34, /* a slash, 32 digits and the NUL */
};

/* Where the requests to a base URL go. */
struct api_callee {
    char function[API_NAME_BYTES];
    char secret_path[API_SECRET_PATH_BYTES]; /* "/SECRET"; "": the URL has none */
};

enum api_route {
    API_CALL,
    API_SPAWN,
    API_PART_PUT,
    API_RESULT,
    API_OUTPUT,
    API_CANCEL,
    API_RELEASE,
    API_SPAWNS, /* batches from here on */
    API_OUTCOMES,
    API_RELEASES,
};

struct api_request {
    enum api_route route;
    struct runner_ask *asks; /* without ids; they borrow from the arena and the request's body */
    size_t count;            /* 1 unless it is a batch */
    bool takes_parts;
    enum item_format format; /* in which a call of the API streams */
};

static inline bool api_request_is_for_url(const struct http_request *r)
{
    return r->listener != nullptr;
}

/* Is it the handshake of a WebSocket? */
bool api_request_upgrades(const struct http_request *r);

/* For the Location of a redirect that answers a request to a base URL. The callee does not know the
 * secret path, so a target on its own host is moved below that path. Writes the new text with its
 * NUL, or nothing if the Location stays. NOMEM. */
struct status api_request_redirect(const struct http_request *r, const char *location,
                                   struct buffer *out);

/* NOT_FOUND for an unknown path or method, DENIED without a base URL's secret, INVALID, NOMEM. */
struct status api_request_decode(const struct http_request *r, struct arena *arena,
                                 struct api_request *out, struct errmsg *msg);

#endif
