/* Parses one HTTP/1.1 or HTTP/1.0 response that arrives in pieces of any size. It needs no loop and
 * no TLS: the library is skep_http_response.
 *
 *     http_response_init -> http_response_feed* -> http_response_finish -> http_response_close
 *
 * Interim responses (1xx but 101), trailers, and bytes after the response's end are skipped.
 *
 * Thread: the owner's. */
#ifndef COMMON_HTTP_RESPONSE_H
#define COMMON_HTTP_RESPONSE_H

#include "common/buffer.h"
#include "common/http/header.h"

#include <llhttp.h>

enum {
    HTTP_RESPONSE_HEAD_BYTES_MAX = 32 << 10, /* with those of interim responses */
    HTTP_RESPONSE_HEADERS_MAX = 128,
};

/*     HEAD -> BODY -> DONE
 *       +---> TUNNEL --^        after status 101: every further byte counts as body */
enum http_response_state {
    HTTP_RESPONSE_HEAD,
    HTTP_RESPONSE_BODY,
    HTTP_RESPONSE_TUNNEL,
    HTTP_RESPONSE_DONE,
};

struct http_response {
    enum http_response_state state;
    /* Valid once the state has left HEAD. */
    unsigned status; /* 101, or 200 to 599 */
    int64_t length;  /* Content-Length; -1: there is none */
    bool keep_alive; /* the server accepts another request on its connection */
    const struct http_header *headers;
    size_t headers_count;

    llhttp_t parser;
    bool head_request, in_value;
    size_t head_bytes;
    struct buffer text;       /* names and values, each with a NUL, and then `headers` */
    struct buffer *body;      /* during a feed */
    enum status_code failure; /* of a callback, with its reason */
    const char *reason;
};

/* head_request: it answers a HEAD request, and so has no body. The struct may not move. */
void http_response_init(struct http_response *p, bool head_request);
/* Safe on zeroed memory and twice. */
void http_response_close(struct http_response *p);

/* Appends the body's bytes in `in`, without their framing, to `body`, which may be NULL. INVALID
 * with the cause, or NOMEM; only http_response_close may follow then. */
struct status http_response_feed(struct http_response *p, struct bytes in, struct buffer *body,
                                 struct errmsg *msg);
/* No more bytes come. That ends a tunnel, and a body with neither a length nor chunks. INVALID when
 * the response is incomplete. */
struct status http_response_finish(struct http_response *p, struct errmsg *msg);
/* Frees the headers, for an owner that keeps the parser for a long body. */
void http_response_head_drop(struct http_response *p);

#endif
