/* HTTP on one connection, between plain bytes and the owner's callbacks: no socket, no TLS, and no
 * clock but shared->now_ms. For this folder, its tests, and owners without a libuv loop.
 *
 *     http_session_open -> (feed | tick | stop -> pump -> send `out` -> sent)* ->
 *     http_session_close
 *
 * The owner's callbacks come from feed, pump, sent, tick and close. What the owner answers calls
 * shared->wake, which asks for a pump. Only those five functions free an exchange, and never while
 * a callback runs.
 *
 * Thread: the loop's. */
#ifndef COMMON_HTTP_SESSION_H
#define COMMON_HTTP_SESSION_H

#include "common/http/http.h"
#include "common/stream_window.h"

#include <time.h>

enum {
    HTTP_UNSENT_BYTES_MAX = 128 << 10, /* wait for the wire: no more is made then */
    HTTP_KEPT_BYTES_MAX = 4 << 10,     /* an empty buffer that is larger is freed */
    HTTP_DISCARD_BYTES_MAX =
        64 << 10,                /* of a refused body are read, so that the connection stays */
    HTTP_SILENCE_MS = 15 * 1000, /* of an event stream, until a comment is sent */
    HTTP_RESET_MS = 1000,        /* of silence, until HTTP/2 resets a body that it refused */
    HTTP_CUT_MS = 300, /* after its last write, until HTTP/2 resets an incomplete answer */
    /* A refused body that keeps arriving is reset once it has exceeded both. */
    HTTP_DROP_BYTES_MAX = 16 << 20,
    HTTP_DROP_MS_MAX = 30 * 1000,
    HTTP_FIELDS_MAX = HTTP_ANSWER_HEADERS_MAX + 3,
    HTTP_HOLDERS = 1024,
    HTTP_UPLOAD_AHEAD_BYTES = 128 << 10, /* wait for the owner: the client is held back then */
};

struct http_session;

/* The bodies of the requests whose body_holder has one remainder. */
struct http_holder {
    uint64_t bytes;
    struct http_exchange *uploads; /* that hold a part of a body, the oldest first */
};

/* What all sessions of a server have in common. */
struct http_shared {
    struct http_config config; /* with the defaults filled in */
    struct http_stats stats;
    int64_t now_ms;
    bool stopping; /* the server: each answer is the last of its connection */
    void (*wake)(struct http_session *s);
    struct http_holder holders[HTTP_HOLDERS];
    struct window_budget windows; /* of HTTP/2 bodies, by their holders */
    time_t date_s;
    char date[32];
};

/* A request and its answer. The flags only rise, but `owned`:
 *
 *     the client's side:  (head) -> whole
 *     our side:           (nothing) -> answered -> ended
 *
 * `owned` and `ended` together mean that on_gone is due. */
struct http_exchange {
    struct http_request request; /* first: the owner's pointer is the exchange's */
    struct http_session *session;
    struct http_exchange *prev, *next;
    struct http_holder *holder;            /* of the body; fixed once on_head has returned */
    struct http_exchange *older, *younger; /* among its uploads; older is NULL outside */
    int64_t upload_ms;                     /* since when */
    bool owned;                            /* the owner has it */
    bool whole;                            /* the request has ended */
    bool delivered;                        /* on_request has come */
    bool answered;                         /* the answer's head is written */
    bool ended;                            /* nothing more is written */
    bool aborted; /* ended, and the client is told that the answer is not whole */
    bool cut;     /* ended, and the client is told so once it has what is queued */
    bool streamed, events, paced, sized;
    bool tunnel, paused;
    bool mid_event; /* the last write has not ended its event */
    bool undrained; /* on_drained is due when the queue is empty */
    uint64_t left;  /* of a sized stream's length */
    bool expects;   /* the client waits for "100 Continue" */
    bool discard;   /* answered, and the rest of the body is read all the same */
    struct buffer body;
    size_t body_at;              /* of an upload: the owner has consumed `body` up to here ... */
    uint64_t taken;              /* ... and so many bytes in all */
    size_t withheld;             /* HTTP/2: received, and not given back to the stream's window */
    struct stream_window window; /* HTTP/2: of the body */
    uint64_t received;           /* of the body, kept or not */
    uint64_t rate_received;      /* what the session had received at rate_ms */
    int64_t rate_ms, written_ms; /* since when the body's rate counts; a stream's last write */
    size_t queue_bytes_max;      /* of a stream */
    uint64_t turn;               /* of the session, at a stream's last write */
    int32_t id;                  /* HTTP/2: the stream */
    bool sent;                   /* HTTP/2: the answer's end is framed, at written_ms */
    struct buffer pending;       /* HTTP/2: the answer's body, until it is framed ... */
    size_t pending_at;           /* ... as it is up to here */
    uint64_t framed_to;          /* HTTP/2: the session's put_bytes behind its last DATA frame */
    size_t bytes;                /* of this allocation */
    char *text;                  /* behind the headers, for all texts of the request */
    struct http_header headers[];
};

/* The head of an answer, complete but for what frames it. */
struct http_head {
    unsigned status;
    struct http_header fields[HTTP_FIELDS_MAX];
    size_t count;
    char length[24];
};

/* A version of HTTP. Only feed and pump call the owner. */
struct http_protocol {
    unsigned version;
    bool (*open)(struct http_session *s);
    void (*close)(struct http_session *s);
    void (*feed)(struct http_session *s, struct bytes plain);
    void (*pump)(struct http_session *s);
    bool (*wants_input)(const struct http_session *s);
    void (*head_late)(struct http_session *s);
    void (*stop)(struct http_session *s);

    void (*proceed)(struct http_exchange *x); /* "100 Continue" */
    /* With x->streamed the body is empty, and write and end follow. */
    void (*answer)(struct http_exchange *x, const struct http_head *head, struct bytes body);
    void (*write)(struct http_exchange *x, struct bytes piece);
    void (*end)(struct http_exchange *x); /* well, or as x->cut says: then again at each tick */
    void (*abort)(struct http_exchange *x);
    size_t (*queued)(const struct http_exchange *x);
    bool (*drained)(const struct http_exchange *x); /* The kernel has all that was written. */
};

extern const struct http_protocol http_h1, http_h2;

struct http_session {
    struct http_shared *shared;
    const struct http_protocol *protocol; /* NULL before open and after close */
    void *state;                          /* the protocol's */
    const char *address;
    const void *listener; /* the owner may set it after open, for the requests; borrowed */
    bool secure, forwarded;
    char forward_note[HTTP_FORWARD_NOTE_BYTES];
    uint16_t side_port; /* as in struct http_request */
    struct http_exchange *exchanges;
    struct buffer out;    /* for the wire; the connection takes it */
    size_t unsent;        /* the connection says: taken, and not with the kernel yet */
    size_t pending_bytes; /* of all exchanges */
    struct http_kept_window *kept_windows;
    size_t heads_bytes;  /* their own memory */
    uint64_t received;   /* of all bodies, kept or not */
    int64_t received_ms; /* when that last grew */
    uint64_t put_bytes;  /* by http_session_put, in all */
    uint64_t turn;       /* counts pumps */
    uint64_t holder;     /* the body_holder of the last request that was answered */
    unsigned paced;      /* streams that the owner has */
    bool patient;        /* it has had a paced stream, whose client may read slowly */
    bool unframed;       /* an answer is incomplete that only the connection's end delimits */
    int64_t quiet_ms;    /* since when there is no exchange */
    int64_t head_ms;     /* since when a head is incomplete; -1: none is */
    bool served;         /* a whole head has come */
    bool stopping;
    bool gone_due; /* for one of the exchanges */
    bool over;     /* `out` is the last: the connection sends it and closes */
    bool broken;   /* the connection closes at once */
};

void http_shared_init(struct http_shared *shared, const struct http_config *config,
                      void (*wake)(struct http_session *s));

/* address is borrowed. NOMEM. */
struct status http_session_open(struct http_session *s, struct http_shared *shared,
                                const struct http_protocol *protocol, const char *address,
                                bool secure);
/* Requests that the owner has are gone. Safe on zeroed memory and twice. */
void http_session_close(struct http_session *s);
void http_session_feed(struct http_session *s, struct bytes plain);
/* Does what is due and fills `out`, until that and `unsent` reach HTTP_UNSENT_BYTES_MAX. */
void http_session_pump(struct http_session *s);
/* The connection has sent what it could, and has set `unsent`. */
void http_session_sent(struct http_session *s);
/* False while the client has sent more than can be worked on. */
bool http_session_wants_input(const struct http_session *s);
/* Judges heads, bodies and silences by shared->now_ms. */
void http_session_tick(struct http_session *s);
/* Ends tunnels and unpaced streams, and takes no further request; `over` follows the last
 * answer. */
void http_session_stop(struct http_session *s);

/* --- for the protocols --- */

/* Appends to `out`; without memory the session is broken. */
void http_session_put(struct http_session *s, const void *data, size_t size);
/* Empties the buffer, and frees it when it is large. */
void http_buffer_clear(struct buffer *b);

/* With room for so many headers and bytes of text. NULL: no memory, and the session is broken. */
struct http_exchange *http_exchange_new(struct http_session *s, size_t headers_count,
                                        size_t text_bytes);
/* on_gone first, if the owner has it. */
void http_exchange_free(struct http_exchange *x);
/* The head is there: method, host, headers, length and `whole` are set. target lies in x->text. */
void http_exchange_begin(struct http_exchange *x, char *target);
void http_exchange_body(struct http_exchange *x, struct bytes piece);
void http_exchange_finish(struct http_exchange *x);
/* The library's own answer, or the end of one that has begun. on_gone if the owner has it. */
void http_exchange_refuse(struct http_exchange *x, enum http_cause cause, unsigned status,
                          const char *format, ...) __attribute__((format(printf, 4, 5)));
/* Takes it from the owner, if that has it. */
void http_exchange_gone(struct http_exchange *x);
/* These two end the answer, well or not; on_gone follows in the next pump. */
void http_exchange_end(struct http_exchange *x);
void http_exchange_abort(struct http_exchange *x);

static inline bool http_upload_is_open(const struct http_exchange *x)
{
    return x->request.upload && x->owned && !x->ended;
}

/* Is more of the body kept for the owner? */
static inline bool http_exchange_takes_body(const struct http_exchange *x)
{
    return !x->answered || http_upload_is_open(x);
}

/* The connection holds nothing for its client any more. */
void http_session_windows_free(struct http_session *s);
/* Must the client wait for the owner? */
bool http_upload_is_full(const struct http_exchange *x);
/* At each tick of an open upload that is not whole: refuses it after upload_idle_ms. */
void http_upload_judge(struct http_exchange *x);

#endif
