/* An HTTP server on a libuv loop: HTTP/2 and HTTP/1.1 over TLS 1.3, chosen by ALPN, and plain
 * HTTP/1.1 for loopback. It knows no routes. The library is skep_http.
 *
 *     http_server_new -> http_server_certificate_put -> http_server_listen -> http_server_stop
 *
 * A request:
 *
 *     on_head -> on_request -> http_respond
 *                           -> http_stream_begin -> http_stream_write* -> http_stream_end
 *                                                                      -> http_stream_abort
 *
 * The owner has a request from on_head on, and may answer from then on: inside a callback, or in a
 * later turn of the loop. An answer before on_request refuses the body, and on_request does not
 * come; only an upload (below) goes on beside a streamed answer. Exactly one of four things ends
 * the owner's use: http_respond, http_stream_end, http_stream_abort, or on_gone.
 *
 * No callback comes from inside a function of this header, and none of the answering functions
 * fails: what goes wrong costs the client its request. What a turn of the loop writes to one
 * connection leaves in one system call. The process must ignore SIGPIPE.
 *
 * Thread: the loop's. */
#ifndef COMMON_HTTP_HTTP_H
#define COMMON_HTTP_HTTP_H

#include "common/buffer.h"
#include "common/http/header.h"

#include <uv.h>

enum {
    HTTP_HEAD_BYTES_MAX = 16 << 10,     /* a request's line and headers; more: 431, or 414 */
    HTTP_HEADERS_MAX = 100,             /* of a request; more: 431 */
    HTTP_ANSWER_HEADERS_MAX = 137,      /* of an answer, with those of http_config */
    HTTP_STREAMS_MAX = 128,             /* requests at once on a connection of HTTP/2 */
    HTTP_LISTENERS_MAX = 8,             /* of http_server_listen */
    HTTP_STREAM_QUEUE_BYTES = 64 << 10, /* the usual cap of a streamed answer */
    HTTP_ADDRESS_BYTES = 56,
};

/* A field that is 0 takes the default that stands beside it. Where a holder's bodies reach their
 * bound, its uploads and the largest holder's that have taken longer than rate_ms get the 503
 * first: slow clients cannot hold the memory. */
struct http_limits {
    size_t body_bytes_max; /* 16 MiB: one request's; more: 413 */
    /* 256 MiB: of all requests with one body_holder, less half of the others'; more: 503 */
    size_t bodies_bytes_max;
    /* 256 MiB: wait for clients; more: who has the most is let go, but paced streams first while
     * they have over half */
    size_t answers_bytes_max;
    size_t heads_bytes_max; /* 128 MiB: the heads of all open requests; more: the same */
    /* 10,000; one more takes the place of the longest idle one, or else of one that only sends the
     * rest of an answer, from the body_holder with the most of those */
    unsigned connections_max;
    unsigned half_open_max; /* 1,024 without a first whole head; one more ends the oldest */
    unsigned head_ms;       /* 10 s for the handshake, and as long for a head; then 408 */
    unsigned idle_ms;       /* 75 s between requests */
    unsigned rate_ms;       /* 10 s, in each of which a connection's bodies must move ... */
    unsigned rate_bytes;    /* ... 10 KiB, else 408; so must its answers, else it is closed */
    unsigned stop_ms;       /* 20 s that http_server_stop waits for requests */
};

struct http_refusal;
struct http_request;
struct stream_window;

/* The callbacks of one request. With a handler, those of http_config do not come for it. */
struct http_handler {
    void (*on_request)(struct http_request *r); /* as in http_config */
    void (*on_gone)(struct http_request *r);    /* as in http_config */
    /* Of a paced stream: the kernel has all that was written. */
    void (*on_drained)(struct http_request *r);
    /* Of a tunnel: bytes from the client. */
    void (*on_input)(struct http_request *r, struct bytes piece);
    /* Of an upload, in place of on_request: it has begun, grown or ended. */
    void (*on_upload)(struct http_request *r);
};

/* The texts live as long as the request. */
struct http_request {
    const char *method; /* "GET"; the library leaves out the body of an answer to "HEAD" */
    /* begins with '/'; visible ASCII, normalized (target.h), without the query */
    const char *path;
    const char *query;    /* behind the '?', not decoded; "" when there is none */
    const char *host;     /* of an absolute target, Host or :authority; "" only in HTTP/1.0 */
    const char *address;  /* the client's: "192.0.2.1:51234", "[2001:db8::1]:51234" */
    const void *listener; /* as in its session (session.h); usually NULL */
    const struct http_header *headers;
    size_t headers_count;
    unsigned version;         /* 1 or 2 */
    uint16_t side_port;       /* of http_server_side_open, if the request came there; otherwise 0 */
    bool old;                 /* HTTP/1.0 */
    bool secure;              /* it came over TLS */
    bool forwarded;           /* it came after http_forward_begin */
    const char *forward_note; /* of http_forward_begin; otherwise "" */
    int64_t length;           /* of the body, as announced; -1: not known before its end */
    struct bytes body;        /* whole, from on_request until the answer or http_body_drop */
    size_t body_bytes_max;    /* on_head may lower it for this request */
    uint64_t body_holder;     /* on_head may set it: a hash of whom the body's memory counts for */
    bool strict_transport;    /* on_head may set it: the answer tells browsers to use only HTTPS */
    struct http_header extra; /* the owner may set it: one more header of the answer */
    void *data;               /* the owner's; NULL at first */
    const struct http_handler *handler; /* the owner's; NULL at first */
    const struct http_refusal *refusal; /* only in on_gone: the library refuses the body */

    /* With a handler, on_head may set both. A body beyond body_bytes_max then becomes an upload. */
    uint64_t upload_bytes_max; /* more: 413 */
    uint64_t upload_idle_ms;   /* for a client that is too slow; then 408 */
    bool upload;               /* `body` stays empty */
};

/* The value of the first header of that name (in lower case), or NULL. */
const char *http_header_find(const struct http_request *r, const char *name);

/* Answers a WebSocket handshake without a body with 101, and goes on to read HTTP/1.1 from the
 * connection, which proxies now pass unchanged. Those requests are forwarded, and not secure.
 * Each has the note, which is copied. */
enum { HTTP_FORWARD_NOTE_BYTES = 64 }; /* with the NUL */
void http_forward_begin(struct http_request *r, const char *note);

/* Has on_request come, with the whole body? */
bool http_body_is_whole(const struct http_request *r);

/* Changes body_holder after on_head, also for what has come so far. False: the body is whole
 * and beyond that holder's share, and the owner must refuse the request. */
bool http_body_move(struct http_request *r, uint64_t holder);

/* Frees the body before the answer, which leaves room for other requests' bodies. */
void http_body_drop(struct http_request *r);

/* The owner takes an upload piece by piece. The client is held back while 128 KiB wait, plus a
 * stream's window in HTTP/2. What waits counts for body_holder. The rate of rate_bytes
 * applies as a mean over upload_idle_ms.
 *
 * This turns a whole body into an upload, without a callback. */
void http_upload_begin(struct http_request *r);
/* Answers "Expect: 100-continue", if that is still due. */
void http_upload_proceed(struct http_request *r);
/* What waits; borrowed until the next call for this request, or the callback's end. */
struct bytes http_upload_peek(const struct http_request *r);
void http_upload_consume(struct http_request *r, size_t size);
/* Has the owner consumed the last byte? */
bool http_upload_is_done(const struct http_request *r);

/* Everything is copied, and may be borrowed from the request. The library adds date, content-length
 * and what frames the answer. A header replaces that of http_config with its name; one whose value
 * has a control character is left out. */
struct http_answer {
    unsigned status;  /* 200 to 599; 101 begins a tunnel */
    const char *type; /* content-type; may be NULL */
    const struct http_header *headers;
    size_t headers_count;
    struct bytes body;
    /* It is another server's: it gets no header of http_config, and no comments in a silence. */
    bool relayed;
    /* Of a stream, and of a relayed answer to "HEAD": content-length is `length`. */
    bool sized;
    uint64_t length;
};

/* The whole answer. The request is not the owner's any more. */
void http_respond(struct http_request *r, const struct http_answer *answer);

/* An answer whose end is not known: the head, and answer->body as its first piece. A client for
 * which more than queue_bytes_max (0: the usual cap) of earlier turns still wait when more is
 * written is let go: writes are dropped, and on_gone follows. With the type "text/event-stream" the
 * library writes a comment into a silence of 15 s after a write that has ended an event. For
 * "HEAD", on_gone follows at once. */
void http_stream_begin(struct http_request *r, const struct http_answer *answer,
                       size_t queue_bytes_max);
void http_stream_write(struct http_request *r, struct bytes piece);
/* The same for a request with a handler, whose owner bounds what waits by on_drained. The library
 * neither lets a slow client go nor ends the stream at a stop before stop_ms: the owner needs a
 * time limit of its own.
 *
 * With status 101, for a whole HTTP/1.1 request, the connection becomes a tunnel: writes go out
 * unframed, on_input gets what the client sends, and the end closes the connection. A stop ends a
 * tunnel, because nothing else would. */
void http_stream_begin_paced(struct http_request *r, const struct http_answer *answer);
/* Stops or resumes reading from a tunnel's client. What is read already still reaches on_input. */
void http_tunnel_pause(struct http_request *r, bool paused);
/* How many bytes of the stream the client has not taken yet. */
size_t http_stream_queued(struct http_request *r);
/* Takes the growth of the window that has filled the stream. The connection returns it to its
 * budget, which must outlive the server, once the client has taken everything or has left. */
void http_stream_keep_window(struct http_request *r, struct stream_window *w);
/* What is queued is still sent. The request is not the owner's any more. */
void http_stream_end(struct http_request *r);
/* The same, but the client sees that the answer is incomplete: the last chunk or the rest of the
 * length is missing, HTTP/2 resets the stream, and HTTP/1.0 resets the connection. */
void http_stream_abort(struct http_request *r);

/* Appends one server-sent event, to be written to any number of streams. id and name are one line
 * each, or NULL; data may have many lines. NOMEM; unchanged then. */
struct status http_event_format(struct buffer *out, const char *id, const char *name,
                                struct bytes data);

/* "Not Found"; "" for a status without a name. */
const char *http_status_text(unsigned status);

/* Why the library itself refuses a request or ends a connection: the name, and a metric's label. */
#define HTTP_CAUSES(X)                                                                             \
    X(MALFORMED, "malformed") /* 400, 417, 501 */                                                  \
    X(HEAD_SIZE, "head_size") /* 414, 431 */                                                       \
    X(BODY_SIZE, "body_size") /* 413 */                                                            \
    X(SLOW, "slow")           /* 408, or a handshake that does not end */                          \
    X(MEMORY, "memory")       /* 503, or who holds the most is let go */                           \
    X(TLS, "tls")             /* no answer from here on */                                         \
    X(CROWD, "crowd")         /* connections_max, half_open_max */                                 \
    X(NOT_READING, "not_reading")

enum http_cause {
#define HTTP_CAUSE_ROW(name, label) HTTP_CAUSE_##name,
    HTTP_CAUSES(HTTP_CAUSE_ROW)
#undef HTTP_CAUSE_ROW
        HTTP_CAUSE_MAX_
};

const char *http_cause_name(enum http_cause cause);

struct http_refusal {
    enum http_cause cause;
    unsigned status;  /* of the answer */
    const char *text; /* one line of ASCII that names the cause, without quotes or backslashes */
};

struct http_certificate;

struct http_config {
    struct http_limits limits;
    const struct http_header *headers; /* of every answer; borrowed for the server's life */
    size_t headers_count;
    void *data; /* the first argument of the callbacks */

    /* The head is there and no body is gathered yet: the place to refuse. Else the library answers
     * "Expect: 100-continue" and gathers the body. May be NULL. */
    void (*on_head)(void *data, struct http_request *r);
    /* The body is whole, or there is none. */
    void (*on_request)(void *data, struct http_request *r);
    /* The request ends without the owner: the client left or was let go, the library refused the
     * body, or the server stops. r may be read, but not answered, until this returns. May be NULL
     * for an owner that answers inside the callbacks and keeps nothing in r->data. */
    void (*on_gone)(void *data, struct http_request *r);
    /* Appends the body of an answer that the library makes, and returns its content-type, a
     * constant. NULL, as the function or as its result: the line as text/plain. */
    const char *(*refusal_format)(void *data, const struct http_refusal *refusal,
                                  struct buffer *body);
    /* Chooses a certificate (certificate.h) by the name in a client's handshake, which may be any
     * text. NULL, as the function or as its result: the server's own. */
    const struct http_certificate *(*certificate_find)(void *data, const char *name);
    /* Whether certificate_find cannot know that name's certificate yet. The handshake then waits
     * for http_server_resume_handshakes, within limits.head_ms. May be NULL. */
    bool (*certificate_is_pending)(void *data, const char *name);
};

struct http_stats {
    /* Since the start. */
    uint64_t connections_total;
    uint64_t requests_total[2]; /* whole heads, by version - 1 */
    uint64_t answers_total[4];  /* 2xx, 3xx, 4xx, 5xx, the library's own among them */
    uint64_t gone_total;        /* requests that ended without the owner */
    uint64_t refusals_total[HTTP_CAUSE_MAX_];
    uint64_t received_bytes_total, sent_bytes_total; /* on the wire */
    /* At this moment. */
    uint64_t connections, half_open;
    uint64_t requests, streams; /* that the owner has; the streamed answers among them */
    uint64_t bodies_bytes, answers_bytes, heads_bytes;
};

struct http_server;

/* config is copied. NOMEM. */
struct status http_server_new(uv_loop_t *loop, const struct http_config *config,
                              struct http_server **out);

/* The certificate (its chain behind it) and its key for connections from now on; those that are
 * open stay. Any certificate will do: it needs no identity of Skep. Clients are asked for none.
 * INVALID with the reason; the one before stays then. */
struct status http_server_certificate_put(struct http_server *s, const char *chain_pem,
                                          const char *key_pem, struct errmsg *msg);

/* The Unix time at which that certificate expires; 0 without a certificate. */
int64_t http_server_certificate_expiry_s(const struct http_server *s);
void http_server_resume_handshakes(struct http_server *s);
/* For exercises. While the server is cut, clients see a machine that is off: connections time out,
 * and open ones are silent until the cut's end closes them. End the cut before http_server_stop. */
void http_server_cut(struct http_server *s, bool is_cut);
/* Borrowed until the next http_server_certificate_put; NULL before the first. */
const struct http_certificate *http_server_certificate(const struct http_server *s);

enum http_transport {
    HTTP_TLS,          /* needs a certificate first */
    HTTP_PLAIN,        /* HTTP/1.1; INVALID unless the address is of loopback */
    HTTP_PLAIN_PUBLIC, /* HTTP/1.1 on any address, for a server that takes no credentials */
};

/* address: "HOST:PORT" or "[IPV6]:PORT"; a name is resolved here, which blocks. Port 0 takes a free
 * one; *port, which may be NULL, receives it. INVALID, LIMIT, or what the system says. */
struct status http_server_listen(struct http_server *s, const char *address,
                                 enum http_transport transport, uint16_t *port, struct errmsg *msg);

/* Writes the IP address of the first listener with TLS; "" if there is none. */
void http_server_address(const struct http_server *s, char out[HTTP_ADDRESS_BYTES]);
/* Listens with TLS on another port of that address. UNAVAILABLE after http_server_stop, or what the
 * system says. */
struct status http_server_side_open(struct http_server *s, uint16_t port, struct errmsg *msg);
/* Closes that listener, if there is any. Its connections stay open. */
void http_server_side_close(struct http_server *s, uint16_t port);

/* The limits in force, with the defaults filled in. Borrowed for the server's life. */
const struct http_limits *http_server_limits(const struct http_server *s);

/* Borrowed for the server's life, and always up to date. */
const struct http_stats *http_server_stats(const struct http_server *s);

/* Closes the listeners and idle connections, says GOAWAY, and ends tunnels and unpaced streams
 * (on_gone). Requests that have begun are read and answered as ever, for at most stop_ms; then they
 * are gone. done, which may be NULL, comes from the loop with config.data, and the server is freed
 * behind it. It is the only way to free a server. A second call ends the wait. */
void http_server_stop(struct http_server *s, void (*done)(void *data));

#endif
