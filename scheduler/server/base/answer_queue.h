/* Encoded answers that wait for a slow connection. A WebSocket's input waits in the same way, in
 * skep-web and in the scheduler.
 *
 * An answer waits in a lane, first in, first out. On each connection the namespaces take turns, and
 * so do the lanes of one namespace. The memory is divided as common/share.h says.
 *
 * Thread: the loop's. It does no I/O. */
#ifndef SCHEDULER_SERVER_BASE_ANSWER_QUEUE_H
#define SCHEDULER_SERVER_BASE_ANSWER_QUEUE_H

#include "common/buffer.h"
#include "common/status.h"
#include "proto/message.h"

enum {
    ANSWER_QUEUE_TURN_BYTES = 1 << 20, /* a turn ends with the answer that reaches this */
    /* A lane is congested from this part of its bound on. The rest is for the calls that run. */
    ANSWER_QUEUE_CONGESTED_PART = 16,
};

/* Names a lane. No handle is 0. */
struct answer_queue_lane {
    uint64_t connection, session; /* skep-web's connection has a session for each token */
    enum message_type type;
    const char *function; /* only its namespace counts; "": none */
};

struct answer_queue_node;
struct queued_answer;

/* Empty when all but bytes_max is zero. */
struct answer_queue {
    uint64_t bytes_max; /* of a lone lane; all together stay below twice as much */
    uint64_t bytes;
    struct answer_queue_node *nodes, *connections;
    struct queued_answer *by_request;
};

struct answer_queue_sink {
    void *data;
    /* overtaken: other messages have had more of the connection than its waiting answers. */
    bool (*ready)(void *data, uint64_t connection, bool overtaken);
    /* False: the answer was not taken, and stays. Must not call the answer queue. */
    bool (*send)(void *data, uint64_t connection, struct bytes answer);
};

/* Copies the answer to the end of the lane. LIMIT, NOMEM. */
NODISCARD struct status answer_queue_put(struct answer_queue *q,
                                         const struct answer_queue_lane *lane, uint64_t request,
                                         struct bytes answer);
/* Sends answers, in turns, while their connections are ready. */
void answer_queue_drain(struct answer_queue *q, const struct answer_queue_sink *sink);
/* Notes bytes that went to the connection without waiting here. */
void answer_queue_overtaken(struct answer_queue *q, uint64_t connection, uint64_t bytes);
/* Frees the answers to a request. */
void answer_queue_cancel(struct answer_queue *q, uint64_t session, uint64_t request);
/* Frees the answers of a session. */
void answer_queue_forget(struct answer_queue *q, uint64_t connection, uint64_t session);

uint64_t answer_queue_lane_bytes(const struct answer_queue *q,
                                 const struct answer_queue_lane *lane);
/* Whether no work should start whose answer would go into the lane. */
bool answer_queue_congested(const struct answer_queue *q, const struct answer_queue_lane *lane);
/* Whether an answer waits for the connection; with a session other than 0, an answer of it. */
bool answer_queue_waits(const struct answer_queue *q, uint64_t connection, uint64_t session);

#endif
