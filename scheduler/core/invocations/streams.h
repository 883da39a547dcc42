/* Calls whose output reaches the caller in items (common/runner/item_kind.h). The scheduler keeps
 * no item: it checks the order and the credit, and passes the message on.
 *
 *     agent -> items -> caller -> credit -> agent -> ... -> result -> call_reply
 *
 * After an HTTP upgrade, items and credit also go the opposite ways. A stream goes on when this
 * scheduler loses leadership (former_calls.h). Once an item is out, the call is never run again.
 * The same holds for an upload (common/runner/upload.h) once its runner has asked for the body. */
#ifndef SCHEDULER_CORE_INVOCATIONS_STREAMS_H
#define SCHEDULER_CORE_INVOCATIONS_STREAMS_H

#include "proto/items.h"
#include "scheduler/core/core.h"

struct attempt;

/* Open calls that take items, under the rule of common/share.h. */
enum { STREAMS_MAX = 8192 };

/* A call's part of all this. All zeros: a plain call. */
struct stream_state {
    enum stream_mode mode;
    enum item_kind kind;  /* of the call's payload */
    uint32_t http_status; /* of the response to an HTTP request; 0: not known yet */
    bool lasts;           /* the function's timeout does not apply: connections.h */
    struct item_flow output, input;
    struct stream_window output_window, input_window;
    bool overflows;                /* as in Call */
    bool body_follows, body_asked; /* of an upload */
    uint64_t body_us;              /* when its last item was passed on; 0: not yet */
    /* since when its caller may not call (open_work.h); 0: the caller may */
    uint64_t denied_us;
    uint64_t link_until_ms; /* when the link of a visit to a sandbox expires; 0: it is no visit */
};

/* Where the items of a running call come from and go to. Valid until the next event. */
struct stream_route {
    struct stream_state *stream;
    struct attempt *call; /* NULL for a call of a former leader */
    uint32_t attempt;
    uint64_t caller, request, agent;
    const char *function;
};

/* Whether the call counts against STREAMS_MAX, and ends with its caller's right. */
static inline bool stream_counts(const struct stream_state *s)
{
    return s->mode != STREAM_OFF || s->body_follows;
}

static inline bool stream_takes_items(const struct stream_state *s)
{
    return s->mode != STREAM_OFF || s->overflows;
}

static inline bool stream_has_begun(const struct stream_state *s)
{
    return s->output.offset > 0;
}

/* Whether the handler may be waiting for its caller's upload. */
static inline bool stream_awaits_body(const struct stream_state *s)
{
    return s->body_asked && s->body_us == 0;
}

/* Whether the call must not run again. Only then may its caller send input. */
static inline bool stream_is_committed(const struct stream_state *s)
{
    return stream_has_begun(s) || s->body_asked;
}

/* Returns the windows to their budget. */
static inline void stream_close(struct stream_state *s)
{
    stream_window_close(&s->output_window);
    stream_window_close(&s->input_window);
}

/* Takes items or credit, from the call's agent or from its caller; ignores those of others. */
void streams_receive(struct core *c, struct core_time now, uint64_t peer, const struct message *m);
/* Follows the head of a streamed HTTP response, whose status is set. */
void streams_head_note(struct core *c, struct core_time now, struct attempt *a, bool lasts);
/* Returns the peer that has made the call which the items or the credit name; 0: it is over. */
uint64_t streams_caller(const struct core *c, const struct message *m);
/* Makes a reply fit the items before it. reply->offset is the agent's. A success with missing items
 * becomes an error, and no error invites the caller to try again once an item is out. */
void streams_conclude(struct core *c, const struct stream_state *s, const char *function,
                      struct call_reply *reply);

#endif
